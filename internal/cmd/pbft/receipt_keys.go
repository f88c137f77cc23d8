package pbft

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/pbft-go/pbft/config"
)

func sameReplicaKeys(a, b *config.Config) bool {
	return slices.EqualFunc(a.Nodes, b.Nodes, func(x, y config.Node) bool { return x.Key == y.Key })
}

func formerFile(name string, serial int) string { return fmt.Sprintf("%s.old-%d", name, serial) }

// formerFiles returns the copies that keepFormerFile has made of a configuration file, oldest first.
func formerFiles(name string) (names []string) {
	for {
		next := formerFile(name, len(names)+1)
		if _, err := os.Lstat(next); err != nil {
			return names
		}
		names = append(names, next)
	}
}

// keepFormerFile copies the configuration file if its replicas' keys are about to change, because it may be the only
// file that verifies older receipts and backups.
func (p *program) keepFormerFile(file, next *config.Config) error {
	if sameReplicaKeys(file, next) {
		return nil
	}
	name := p.options.config
	kept := formerFile(name, len(formerFiles(name))+1)
	if err := copyToNewFile(name, kept); err != nil {
		return fmt.Errorf("%s was not updated, because no copy of its keys could be kept: %w", name, err)
	}
	p.names.Notef(p.stderr, "kept the previous file as %s, which verifies older receipts", kept)
	return nil
}

func copyToNewFile(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	copyOwner(f, info)
	_, err = f.Write(text)
	return errors.Join(err, f.Sync(), f.Close())
}
