package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
)

// Self returns the index of this replica.
func (r *Replica) Self() int { return int(r.c.Self) }

// Replicas returns the number of indexes in the present epoch, those without a vote included.
func (r *Replica) Replicas() int { return r.c.N }

// Quorum returns q of the present epoch.
func (r *Replica) Quorum() int { return r.q }

// Rank returns in how many views a replica is the primary: 0 if it is now, -1 if it has no vote.
func (r *Replica) Rank(replica int) int {
	at, n := slices.Index(r.members, replica), len(r.members)
	if at < 0 {
		return -1
	}
	return (at + n - protocol.Primary(r.view, n)) % n
}
