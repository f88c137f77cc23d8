package command

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/internal/cli"
)

// serveAndHold runs the replicas, and returns only after a signal, even if they have ended by themselves.
//
// The policies that start a container with its host also restart it after every exit, whatever the code. Staying idle
// is the only way in which a removed or halted replica can avoid that loop.
func (p *program) serveAndHold(o *options) error {
	p.signals = sync.OnceValue(p.signals)
	err := p.serveBeside(o, nil)
	if o.host.signalled {
		return err
	}

	signals := p.signals()
	cli.Briefly(func() {
		if err != nil {
			fmt.Fprint(p.stderr, p.names.Describe(err))
		}
		p.names.Notef(p.stderr, "the replica has ended, and --hold keeps this process idle; "+
			"restart it once you have fixed the cause, or stop it if the replica has left its cluster")
	})

	for s := range signals {
		if s == syscall.SIGINT || s == syscall.SIGTERM || s == syscall.SIGQUIT {
			break
		}
	}
	return err
}

// fallbackDataDir returns the image's own data directory if data_dir was written for another machine, and otherwise "".
// The image cannot simply set PBFT_DATA_DIR, which would hide the data of those who mount a volume at their data_dir.
func fallbackDataDir(cfg *config.Config) string {
	dir := filepath.Clean(cfg.DataDir)
	if !filepath.IsAbs(dir) || exists(dir) || platform.CheckWritable(filepath.Dir(dir)) == nil {
		return ""
	}
	return os.Getenv("PBFT_DATA_DIR_FALLBACK")
}
