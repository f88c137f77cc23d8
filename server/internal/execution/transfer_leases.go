package execution

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

const (
	// leaseTicks is how long an old checkpoint is retained after the last request for it. maxLeaseTicks limits how long
	// it is retained once a newer one is stable, because a peer could otherwise keep it for ever by asking for it again
	// and again. A tick is 10 ms.
	leaseTicks    = 1000
	maxLeaseTicks = 60_000
)

// A lender retains checkpoints that are older than the stable one, for as long as peers are fetching them.
type lender struct {
	leased      []*checkpoint // the checkpoints that are retained
	leases      []lease       // indexed by peer
	offer       *checkpoint   // offered to peers whose checkpoint is gone (see serveManifest), or nil
	searchedAt  uint64        // the tick at which a peer last looked for a state, plus one; 0 if none has
	cachedPiece cachedPiece
}

// lease records a peer's most recent request.
type lease struct {
	n    uint64 // the checkpoint that it asked for
	tick uint64 // when it asked
}

// supersede takes over the checkpoint old, now that its successor is stable.
func (l *lender) supersede(old, successor *checkpoint, now uint64) {
	if successor.offerable {
		l.offer = successor
	}
	old.supersededAt = now
	l.leased = append(l.leased, old)
}

func (l *lender) renewLease(from message.ReplicaID, c *checkpoint, now uint64) {
	for len(l.leases) <= int(from) {
		l.leases = append(l.leases, lease{})
	}
	l.leases[from] = lease{n: c.state.N, tick: now}
}

// isLeased reports whether a peer is fetching, or may be about to fetch, a checkpoint that is older than the stable
// one. The offer is retained only while peers are searching, because it may cost a full copy of the state.
func (l *lender) isLeased(c *checkpoint, now uint64) bool {
	if c == l.offer && l.searchedAt != 0 && now-(l.searchedAt-1) < leaseTicks {
		return true
	}

	return now-c.supersededAt < maxLeaseTicks && slices.ContainsFunc(l.leases, func(x lease) bool {
		return x.n == c.state.N && now-x.tick < leaseTicks
	})
}

// expireLeases releases the old checkpoints that no peer is fetching any more.
func (l *lender) expireLeases(now uint64) {
	l.leased = slices.DeleteFunc(l.leased, func(c *checkpoint) bool {
		if l.isLeased(c, now) {
			return false
		}
		if c == l.offer {
			l.offer = nil
		}
		c.release()
		return true
	})
}
