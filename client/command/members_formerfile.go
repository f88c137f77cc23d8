package command

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
)

func sameReplicaKeys(a, b *config.Config) bool {
	return slices.EqualFunc(a.Nodes, b.Nodes, func(x, y config.Node) bool { return x.Key == y.Key })
}

// keepFormerFile copies the configuration file before its first update, because audits rest on the founding file. It
// also does so if the replicas' keys are about to change, because no other file may verify older receipts and backups.
func (p *program) keepFormerFile(file, next *config.Config) error {
	name := p.options.config
	kept, err := cli.KeepOriginal(name)
	if err == nil && kept != "" {
		p.names.Notef(p.stderr, "kept the previous file as %s, because audits need the oldest file that you have", kept)
	}
	if err == nil && !sameReplicaKeys(file, next) {
		_, kept = cli.FormerVersions(name)
		if err = cli.CopyFile(name, kept); err == nil {
			p.names.Notef(p.stderr, "kept the previous file as %s, which verifies older receipts", kept)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("%s was not updated, because no copy of it could be kept: %w", name, err)
	}
	return nil
}
