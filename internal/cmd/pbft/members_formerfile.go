package pbft

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cmd/configfile"
)

func sameReplicaKeys(a, b *config.Config) bool {
	return slices.EqualFunc(a.Nodes, b.Nodes, func(x, y config.Node) bool { return x.Key == y.Key })
}

// keepFormerFile copies the configuration file before its first update, because audits rest on the founding file. It
// also does so if the replicas' keys are about to change, because no other file may verify older receipts and backups.
func (p *program) keepFormerFile(file, next *config.Config) error {
	name := p.options.config
	earlier, kept := configfile.Former(name)
	if len(earlier) == 0 {
		if err := p.keepCopy(name+".original", "from which audits start"); err != nil {
			return err
		}
	}
	if sameReplicaKeys(file, next) {
		return nil
	}
	return p.keepCopy(kept, "which verifies older receipts")
}

// keepCopy copies the configuration file to kept, unless that exists already.
func (p *program) keepCopy(kept, purpose string) error {
	name := p.options.config
	if err := configfile.Copy(name, kept); errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return fmt.Errorf("%s was not updated, because no copy of it could be kept: %w", name, err)
	}
	p.names.Notef(p.stderr, "kept the previous file as %s, %s", kept, purpose)
	return nil
}
