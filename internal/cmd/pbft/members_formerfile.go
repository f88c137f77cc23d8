package pbft

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cmd/configfile"
)

func sameReplicaKeys(a, b *config.Config) bool {
	return slices.EqualFunc(a.Nodes, b.Nodes, func(x, y config.Node) bool { return x.Key == y.Key })
}

// keepFormerFile copies the configuration file if its replicas' keys are about to change, because it may be the only
// file that verifies older receipts and backups.
func (p *program) keepFormerFile(file, next *config.Config) error {
	if sameReplicaKeys(file, next) {
		return nil
	}
	name := p.options.config
	_, kept := configfile.Former(name)
	if err := configfile.Copy(name, kept); err != nil {
		return fmt.Errorf("%s was not updated, because no copy of its keys could be kept: %w", name, err)
	}
	p.names.Notef(p.stderr, "kept the previous file as %s, which verifies older receipts", kept)
	return nil
}
