package health

import (
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// quorumOfOne warns if each of several administrators can act alone. The cluster cannot tell whether that was chosen.
func quorumOfOne(c *Cluster) Problem {
	if c.shared == nil || !founding.AnyOneDecides(c.shared) {
		return none
	}
	return warning("quorum_of_one", "each of the %d administrators can change everything alone, and remove the others; "+
		`remove the keys that you do not need, or run "pbft member set admin_quorum=%d"`,
		rules.CountAdmins(c.shared.Admins), founding.FitQuorum(c.shared, c.shared.Admins))
}
