package founding

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// guardedSuffix ends the ids that Guard returns.
const guardedSuffix = "permit"

// Guard returns a variant of an id. The previous release founds no cluster with such an id unless it is given a date,
// so a cluster that goes back to that release stays protected from its rebuilt hosts.
func Guard(id crypto.ClusterID) crypto.ClusterID {
	copy(id[len(id)-len(guardedSuffix):], guardedSuffix)
	return id
}

// IsFirstFile reports whether nothing in a configuration shows that its cluster has run.
func IsFirstFile(c *config.Config) bool { return c.ClusterState != config.Existing && c.Epoch == 0 }

// IsLocal reports whether all replicas of a configuration run on one machine.
func IsLocal(c *config.Config) bool {
	return !slices.ContainsFunc(c.Nodes, func(n config.Node) bool { return !config.IsLoopback(n.Host) })
}

// MarkedDir returns the directory beside a configuration file in which "pbftd init" leaves the founding mark of a local
// replica. It is the replica's data directory, unless the replica is told to use another.
func MarkedDir(file string, replica int) string {
	return filepath.Join(filepath.Dir(file), "data", strconv.Itoa(replica))
}

// CheckFile returns an error if no cluster may be founded from a configuration.
func CheckFile(c *config.Config) error {
	name := cmp.Or(c.File, "the configuration")
	switch {
	case c.Epoch > 0:
		return fmt.Errorf("%s has the epoch %d, which begins with a recovered or imported state, and not empty. "+
			"If too many replicas have lost that state, see docs/recovery.md", name, c.Epoch)
	case c.ClusterState == config.Existing:
		return fmt.Errorf("%s says \"cluster_state: existing\". If the cluster has never run, remove that line. "+
			"If it has, check that the disks are mounted, and see docs/recovery.md if the data is lost", name)
	}
	return CheckChoices(c)
}

// CheckChoices returns an error if a configuration leaves out a setting that its founders have to choose.
func CheckChoices(c *config.Config) error { return cmp.Or(checkRules(c), checkQuorum(c)) }

// checkRules returns an error if a cluster with keys must not be founded from a configuration, because that names no
// version of the rules. The newest cannot be assumed, since the members may run different releases, and their
// fingerprints would not show it.
func checkRules(c *config.Config) error {
	if !c.Keyed() || !IsFirstFile(c) || !c.Omits(rules.RulesVersionName) {
		return nil
	}
	return fmt.Errorf("%s names no %s, so it cannot found a cluster with keys. If the cluster has never run, "+
		"add the line \"%[2]s: %d\" to the file of every replica, and restart them. "+
		"If it has run, leave the file as it is",
		cmp.Or(c.File, "the configuration"), rules.RulesVersionName, rules.Latest)
}
