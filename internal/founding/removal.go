package founding

import (
	"fmt"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/rules"
)

// FitQuorum returns the admin_quorum with which admins should replace the administrators of c. It is at least a quorum
// of them, and a stricter one drops only by the number of those who leave.
func FitQuorum(c *config.Config, admins []string) int {
	n := rules.CountAdmins(admins)
	return max(protocol.Quorum(n), c.AdminQuorum-max(rules.CountAdmins(c.Admins)-n, 0))
}

// Revocations describes the clients that a seal or a restore revokes, with one line for each organisation that leaves.
func Revocations(from, to *config.Config) (lines []string) {
	leaving, _ := rules.Departures(config.EncodeValues(from.Agreed()), config.EncodeValues(to.Agreed()))
	for _, name := range leaving {
		lines = append(lines, fmt.Sprintf("revoke all clients of %q, and those that they have granted", name))
	}
	return lines
}
