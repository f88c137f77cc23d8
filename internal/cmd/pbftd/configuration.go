package pbftd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/identity"
)

// loadConfig reads a configuration and checks its data directory, so that the config command reports the same errors as
// starting a replica would. It does not require this program to contain the application.
func loadConfig(file string) (*config.Config, error) {
	cfg, err := config.Load(file)
	if errors.Is(err, fs.ErrNotExist) && file == defaultConfig {
		dir, _ := os.Getwd() // on failure, the message just omits the directory
		err = fmt.Errorf("%w (in %s): name a file by -c, or start with --all, which makes one", err, dir)
	}
	if err != nil {
		return nil, cli.BadConfig(err)
	}
	if _, err := cfg.LocateData(0); err != nil {
		return nil, cli.BadConfig(fmt.Errorf("%s: %w", file, err))
	}
	return cfg, nil
}

// makeConfig writes the configuration of a local cluster if file is the default one and does not exist. It returns the
// full path of the new file, or "" if it wrote none.
func (p *program) makeConfig(file string) (made string, err error) {
	if file != defaultConfig {
		return "", nil
	}
	dir, _ := os.Getwd()
	err = identity.WriteNew(file, localConfig(p.apps[0]), 0o644)
	if errors.Is(err, fs.ErrExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("there is no %s, and none can be made in %s: %w: name a file by -c", file, dir, err)
	}
	return filepath.Join(dir, file), nil
}

func (p *program) configCommand() *cobra.Command {
	return &cobra.Command{
		Use:   "config [FILE]",
		Short: "Check a configuration and print what takes effect",
		Long: `config checks FILE (default: ` + defaultConfig + `) and prints the configuration that takes
effect as YAML: every default, the cluster id, how many replicas may be faulty,
and the digest of what all replicas must agree on. The output is a valid
configuration file. Exit codes: 0 valid, 2 not.`,
		Args: cli.Args(0, 1, "one file"),
		RunE: func(_ *cobra.Command, args []string) error {
			file := defaultConfig
			if len(args) > 0 {
				file = args[0]
			}
			return p.printConfig(file)
		},
	}
}

func (p *program) printConfig(file string) error {
	cfg, err := loadConfig(file)
	if err != nil {
		return err
	}
	out, err := cfg.YAML()
	if err != nil {
		return err
	}
	var b strings.Builder
	for _, note := range cfg.Notes {
		fmt.Fprintf(&b, "# note: %s\n", note)
	}
	if _, err := p.apps.Find(cfg.StateMachine); err != nil {
		p.names.Notef(p.stderr, "warning: %s: %v", file, err)
	}
	if err := cfg.CheckAddresses(false); err != nil {
		fmt.Fprintf(&b, "# refused without --insecure: %v\n", err)
	}
	_, err = fmt.Fprintf(p.stdout, "%s%s", &b, out)
	return err
}
