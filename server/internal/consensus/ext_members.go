package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
)

// Self returns the index of this replica.
func (r *Replica) Self() int { return int(r.c.Self) }

// Replicas returns the number of replica indexes in the current epoch, including those without a vote.
func (r *Replica) Replicas() int { return r.c.N }

// Quorum returns the quorum size q of the current epoch.
func (r *Replica) Quorum() int { return r.q }

// Rank returns the number of view changes until the given replica becomes the primary. It returns 0 for the current
// primary, and -1 for a replica without a vote.
func (r *Replica) Rank(replica int) int {
	position := slices.Index(r.members, replica)
	if position < 0 {
		return -1
	}

	n := len(r.members)
	return (position + n - protocol.Primary(r.view, n)) % n
}
