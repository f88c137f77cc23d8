package command

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cluster/founding"
)

// A founder's earlier descriptions have valid signatures too, and would lead to the id of an earlier cluster. So
// describe keeps the latest one beside the keys, and a founder accepts only an id that follows from it.

// latestDescription is the name of the file in which describe keeps what it has printed.
const latestDescription = "latest.description"

// keepLatest saves a description in dir, in place of any earlier one.
func (p *program) keepLatest(dir string, d *founding.Description) error {
	file := filepath.Join(dir, latestDescription)
	replaces := exists(file)
	if err := os.WriteFile(file, d.Text(), 0o644); err != nil {
		return err
	}

	if replaces {
		p.names.Notef(p.stderr, "this description replaces your earlier one, so send it to everybody who has that one; "+
			"%s holds a copy", file)
	}
	return nil
}

// readLatest returns the description that was last made in dir, or nil if dir has none.
func (p *program) readLatest(dir string) (*founding.Description, error) {
	file := filepath.Join(dir, latestDescription)
	text, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}

	found, err := founding.Read(file, text)
	if err != nil {
		return nil, fmt.Errorf("%s is damaged: %s", file, p.describeAgain())
	}
	return found[0], nil
}

func (p *program) describeAgain() string {
	return fmt.Sprintf("run \"%s describe\" again, and send the new description to the other organisations", p.names.Self)
}

// checkOwnDescription returns an error unless a cluster was assembled from this organisation's latest description.
func (p *program) checkOwnDescription(c *founding.Cluster, own ownKeys) error {
	latest, err := p.readLatest(own.dir)
	if err != nil {
		return err
	}

	file := filepath.Join(own.dir, latestDescription)
	switch {
	case latest != nil && !latest.IsOriginOf(c.Config.ClusterID, c.File):
		return fmt.Errorf("what you were given for %s is not your latest description, so the cluster could get the id of "+
			"an earlier one: send %s to the other organisations, and have everybody assemble with that file instead",
			latest.Node.Addr(), file)
	case latest != nil, own.replica < 0: // The summary warns that there is no key to check.
	case c.Founders[own.replica].Nonce == "":
		p.names.Notef(p.stderr, "warning: your description has no nonce, so it may give this cluster the id of an earlier "+
			"one; unless that is what you want, %s", p.describeAgain())
	default:
		return fmt.Errorf("%s is missing, so nothing shows that %s is your latest description: "+
			"copy that file from the directory in which you made the description, or %s",
			file, c.Founders[own.replica].Source, p.describeAgain())
	}
	return nil
}

// checkOrigin is like checkOwnDescription, for a file that somebody else may have assembled. It accepts the file of a
// cluster that has run, whose id owes nothing to a newcomer's description.
func (p *program) checkOrigin(file string, c *config.Config, dir string) error {
	if !founding.IsFirstFile(c) {
		return nil
	}
	latest, err := p.readLatest(dir)
	if latest == nil {
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}

	if !latest.IsOriginOf(c.ClusterID, text) {
		return fmt.Errorf("the cluster's id does not follow from your latest description, %s, or %s has lost the "+
			"comments that show it. Do not found a cluster with that file, but run \"%s assemble\" yourself. "+
			"If the cluster has been founded already, add --no-keys",
			filepath.Join(dir, latestDescription), file, p.names.Self)
	}
	return nil
}
