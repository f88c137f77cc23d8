package replies

import (
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// Allowance limits the unconfirmed values that a Ledger keeps for each replica, in bytes.
const Allowance = 32 << 20

// A Ledger records how much memory each replica's unconfirmed values occupy, over any number of questions. Replicas do
// not share an allowance, so a liar can exhaust only its own.
//
// A value that exceeds the allowance can still decide its question at the moment when it arrives. If it does not, only
// its digest is kept. The caller has to clear the votes on each question that ends, or they stay charged for ever.
type Ledger struct{ held [protocol.MaxReplicas]int }

// Held returns the size of a replica's unconfirmed values, in bytes.
func (l *Ledger) Held(replica int) int { return l.held[replica] }

// A Sender says where a vote comes from.
type Sender struct {
	Replica int     // Replica is the index of the replica that the caller has authenticated.
	At      int64   // At is when the vote arrived, in nanoseconds of the caller's clock.
	Ledger  *Ledger // Ledger is charged for the vote's value.
}

// A count holds each replica's latest vote on one question.
type count[K comparable] struct{ ballots []ballot[K] }

// A ballot is a vote together with its sender.
type ballot[K comparable] struct {
	Vote[K]
	Sender
	trimmed bool // trimmed is set if the sender has sent the value, but had no allowance left.

	// A first answer to a read may say which batch it reflects.
	hasN bool
	n    uint64
}

// add records a vote in place of the replica's previous one, and returns the replicas that agree with it. Once the
// caller has looked for a verdict, it must call trim.
func (c *count[K]) add(from Sender, v Vote[K]) quorum.Set {
	if old := c.of(from.Replica); old != nil {
		if old.key == v.key && old.full {
			v = old.Vote // The replica may have sent the value first, and then a digest or a voucher.
		}
		c.drop(from.Replica)
	}

	from.Ledger.held[from.Replica] += cap(v.value)
	c.ballots = append(c.ballots, ballot[K]{Vote: v, Sender: from})
	return c.saying(v.key)
}

// trim reduces a replica's vote to its digest if the value has exceeded the replica's allowance.
func (c *count[K]) trim(replica int) {
	if b := c.of(replica); b != nil && b.Ledger.held[replica] > Allowance {
		b.Ledger.held[replica] -= cap(b.value)
		b.Vote = Vote[K]{key: b.key}
		b.trimmed = true
	}
}

// of returns a replica's ballot, or nil.
func (c *count[K]) of(replica int) *ballot[K] {
	for i := range c.ballots {
		if c.ballots[i].Replica == replica {
			return &c.ballots[i]
		}
	}
	return nil
}

// where returns the replicas whose ballots satisfy a condition.
func (c *count[K]) where(holds func(*ballot[K]) bool) (s quorum.Set) {
	for i := range c.ballots {
		if holds(&c.ballots[i]) {
			s = s.With(c.ballots[i].Replica)
		}
	}
	return s
}

// saying returns the replicas that have voted for a key.
func (c *count[K]) saying(key K) quorum.Set {
	return c.where(func(b *ballot[K]) bool { return b.key == key })
}

// heard returns the replicas that have voted.
func (c *count[K]) heard() quorum.Set { return c.where(func(*ballot[K]) bool { return true }) }

// valueOf returns the value behind a key. It may come from anybody, even a liar, because it was hashed here.
func (c *count[K]) valueOf(key K) (value []byte, ok bool) {
	for i := range c.ballots {
		if b := &c.ballots[i]; b.full && b.key == key {
			return b.value, true
		}
	}
	return nil, false
}

// dropIf forgets the ballots that satisfy a condition, and refunds their senders.
func (c *count[K]) dropIf(holds func(Sender) bool) {
	kept := c.ballots[:0]
	for i := range c.ballots {
		if b := &c.ballots[i]; holds(b.Sender) {
			b.Ledger.held[b.Replica] -= cap(b.value)
		} else {
			kept = append(kept, *b)
		}
	}

	clear(c.ballots[len(kept):])
	c.ballots = kept
}

func (c *count[K]) drop(replica int) {
	c.dropIf(func(s Sender) bool { return s.Replica == replica })
}
func (c *count[K]) clear() { c.dropIf(func(Sender) bool { return true }) }
