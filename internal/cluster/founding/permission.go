package founding

import (
	"bytes"
	"cmp"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// The permission to found a cluster is a comment. Tools that rewrite YAML drop comments, so something else has to say
// that a permission is needed. The cluster's id does that, because no tool can lose it without making another cluster.

// guardedSuffix ends the id of a cluster that cannot be founded without a permission. A random id has it once in 2^48.
const guardedSuffix = "permit"

// Guard returns a variant of an id, whose cluster cannot be founded without a permission.
func Guard(id crypto.ClusterID) crypto.ClusterID {
	copy(id[len(id)-len(guardedSuffix):], guardedSuffix)
	return id
}

// IsGuarded reports whether an id comes from Guard.
func IsGuarded(id crypto.ClusterID) bool { return bytes.HasSuffix(id[:], []byte(guardedSuffix)) }

// IsFirstFile reports whether nothing in a configuration shows that its cluster has run.
func IsFirstFile(c *config.Config) bool { return c.ClusterState != config.Existing && c.Epoch == 0 }

// LacksPermission reports whether a configuration needs a permission to found its cluster, and has lost it.
func LacksPermission(c *config.Config) bool {
	return IsFirstFile(c) && c.FoundUntil.IsZero() && IsGuarded(c.ClusterID)
}

// CheckRules returns an error if a cluster with keys must not be founded from a configuration, because that names no
// version of the rules. The newest cannot be assumed, since the members may run different releases, and their
// fingerprints would not show it.
func CheckRules(c *config.Config) error {
	if !c.Keyed() || !IsFirstFile(c) || !c.Omits(rules.RulesVersionName) {
		return nil
	}
	return fmt.Errorf("%s names no %s, so it cannot found a cluster with keys. If the cluster has never run, "+
		"add the line \"%[2]s: %d\" to the file of every replica, and restart them. "+
		"If it has run, leave the file as it is",
		cmp.Or(c.File, "the configuration"), rules.RulesVersionName, rules.Latest)
}

// distantDays is how far ahead the last day may lie before it is as good as none.
const distantDays = 90

// IsUnlimited reports whether a configuration lets replicas that have lost their disks found the cluster at any date.
func IsUnlimited(c *config.Config) bool {
	needsNone := c.FoundUntil.IsZero() && !IsGuarded(c.ClusterID)
	isDistant := c.FoundUntil.After(time.Now().AddDate(0, 0, distantDays))
	return IsFirstFile(c) && c.Durability == config.Disk && (needsNone || isDistant)
}

// permittedDays is how long a new cluster may wait for its first start. It leaves several organisations time to
// compare their fingerprints.
const permittedDays = 7

// LastDay returns the last day on which a cluster whose files are written now may be founded.
func LastDay() time.Time { return time.Now().UTC().AddDate(0, 0, permittedDays) }

// Permit returns the text of a new configuration file, with a permission to found the cluster that lapses after the
// given day.
func Permit(file []byte, lastDay time.Time) []byte {
	const reason = "# After that day, a replica without data only joins the running cluster. Keep these lines.\n"
	return append([]byte(config.FoundingMark(lastDay)+"\n"+reason), file...)
}
