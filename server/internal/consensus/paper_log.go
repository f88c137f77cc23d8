package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// slot is the log entry of one sequence number.
type slot struct {
	n uint64 // n is the sequence number, or 0 if the slot is free.

	// These fields describe the current view.
	accepted   bool
	acceptedAt uint64        // acceptedAt is the tick at which a proposal was accepted, plus one, or 0.
	freshSize  int           // freshSize is the number of bytes that the body adds to Replica.freshBytes.
	digest     crypto.Digest // digest is the accepted digest, or zero.
	prepared   bool
	prepareOK  bool // prepareOK is set once this replica's Prepare is durable, so that it counts and may be resent.
	commitOK   bool // commitOK is the same for its Commit.

	// These fields are kept across views.
	p      message.PQ // p is the entry in P, from the highest view. p.N is 0 if there is none.
	q      []qEntry   // q holds the entries in Q.
	bodies []heldBody

	// prepares and commits are indexed by sender, and hold each sender's vote from its highest view.
	prepares, commits []vote
	reportedCommitted []crypto.Digest // reportedCommitted holds the digest in each sender's last Committed message.

	committed       bool
	committedDigest crypto.Digest
	committedView   uint64

	rejected    crypto.Digest // rejected is the digest of a proposal in this view that broke rule 7 or 8, or zero.
	missingBody crypto.Digest // missingBody is the digest of the body to fetch, or zero.
	fetch       bodyFetch
	announcedAt uint64 // announcedAt is the tick at which the primary's Prepare arrived, or 0.

	// These fields are used only at the primary.
	ahead  int      // ahead is the number of bytes that were in flight when the batch was proposed.
	resent []resent // resent is indexed by replica. It is nil if the proposal was never resent.
}

// heldBody is a batch in the log. If recorded is set, a record contains the body, so it survives a crash together
// with the records that refer to its digest.
type heldBody struct {
	batch    *message.Batch
	recorded bool
}

// vote is one sender's Prepare or Commit. gen is the view plus one, so that the zero value means no vote.
type vote struct {
	gen    uint64
	digest crypto.Digest
}

// qEntry is a digest that was pre-prepared at a sequence number, with the highest view in which that happened.
type qEntry struct {
	digest crypto.Digest
	view   uint64
	// fresh is set if the digest was first accepted on a primary's word alone. It stays set until the number is
	// stable, even if a new view selects the digest. Otherwise a faulty replica could get one digest after another
	// selected, and grow Q without bound.
	fresh bool
}

func (s *slot) init(replicas int) {
	s.prepares = make([]vote, replicas)
	s.commits = make([]vote, replicas)
	s.reportedCommitted = make([]crypto.Digest, replicas)
}

// freeSlot frees an entry and keeps the memory of its tables.
func (r *Replica) freeSlot(s *slot) {
	r.clearBodyMissing(s)

	clear(s.prepares)
	clear(s.commits)
	clear(s.reportedCommitted)
	clear(s.bodies)
	*s = slot{
		prepares:          s.prepares,
		commits:           s.commits,
		reportedCommitted: s.reportedCommitted,
		q:                 s.q[:0],
		bodies:            s.bodies[:0],
	}
}

// inWindow reports whether n is between the watermarks and within this epoch. A replica votes only on such numbers.
func (r *Replica) inWindow(n uint64) bool {
	return n > r.h && n-r.h <= r.c.Window && (r.epoch.boundary == 0 || n <= r.epoch.boundary)
}

// inTail reports whether n is stable but not yet executed here, and close enough to lastExec to be kept.
func (r *Replica) inTail(n uint64) bool {
	return n <= r.h && n > r.lastExec && n-r.lastExec <= r.c.Window
}

// inLog reports whether the log has room for n, in the window or in the tail.
func (r *Replica) inLog(n uint64) bool { return r.inWindow(n) || r.inTail(n) }

// slotFor returns the slot where n belongs, whether or not it currently holds n. inLog(n) must be true.
func (r *Replica) slotFor(n uint64) *slot {
	if n <= r.h {
		return &r.tail[n%r.c.Window]
	}
	return &r.slots[n%r.c.Window]
}

// slot returns the entry for n, creating it if necessary. inLog(n) must be true.
func (r *Replica) slot(n uint64) *slot {
	s := r.slotFor(n)
	if s.n != n {
		assertf(s.n == 0, "the slot for batch %d still holds batch %d", n, s.n)
		s.n = n
	}
	return s
}

// peek returns the entry for n, or nil if there is none.
func (r *Replica) peek(n uint64) *slot {
	if !r.inLog(n) {
		return nil
	}
	if s := r.slotFor(n); s.n == n {
		return s
	}
	return nil
}

// eachSlot calls f for every entry in the log, in ascending order.
func (r *Replica) eachSlot(f func(*slot)) {
	// The tail and the window are walked separately, because there can be a long gap between them if this replica is
	// far behind.
	for n := r.lastExec + 1; r.inTail(n); n++ {
		if s := r.peek(n); s != nil {
			f(s)
		}
	}

	for n := r.h + 1; n <= r.highest && r.inWindow(n); n++ {
		if s := r.peek(n); s != nil {
			f(s)
		}
	}
}

// truncate moves the low watermark to h and discards the entries up to it. Entries that have not been executed here
// move to the tail if it has room for them.
func (r *Replica) truncate(h uint64) {
	old := r.h
	r.h = h
	r.forgetLapsedDebts()

	for i := range r.slots {
		s := &r.slots[i]
		if s.n == 0 || s.n > h {
			continue
		}
		assertf(s.n > old, "a slot was requested for batch %d, which is below the watermark %d", s.n, old)

		r.freshBytes -= s.freshSize
		if !r.inTail(s.n) {
			r.freeSlot(s)
			continue
		}

		// This replica will never vote at a stable number again, or report it in a view change. The entry keeps the
		// bodies and the evidence of what is committed, which execution still needs.
		s.resetView()
		s.freshSize = 0
		s.p = message.PQ{}
		s.q = s.q[:0]

		// Swapping hands the tables of the tail's free slot to the window, so that no two slots share any.
		r.tail[i], *s = *s, r.tail[i]
	}
}

// resetView clears what belongs to the previous view.
func (s *slot) resetView() {
	s.accepted = false
	s.acceptedAt = 0
	s.digest = crypto.Digest{}
	s.freshSize = 0
	s.rejected = crypto.Digest{}
	s.prepared = false
	s.prepareOK = false
	s.commitOK = false
	s.resent = nil
	s.announcedAt = 0
}

// body returns the batch with digest d, or nil.
func (s *slot) body(d crypto.Digest) *message.Batch {
	for i := range s.bodies {
		if b := s.bodies[i].batch; b.Digest == d {
			return b
		}
	}
	return nil
}

func (s *slot) addBody(b *message.Batch) {
	if s.body(b.Digest) == nil {
		s.bodies = append(s.bodies, heldBody{batch: b})
	}
}

// dropOthers frees all bodies except the committed one and the one accepted in the current view, since no later
// view can choose them. Otherwise the proposals of faulty primaries would stay in memory until the number is
// stable.
func (s *slot) dropOthers() {
	if len(s.bodies) > 1 {
		s.bodies = slices.DeleteFunc(s.bodies, func(b heldBody) bool {
			committed := b.batch.Digest == s.committedDigest
			accepted := s.accepted && b.batch.Digest == s.digest
			return !committed && !accepted
		})
	}
}

// takeUnrecorded returns the batch with digest d if no record contains its body yet, and nil otherwise. It marks
// the body as recorded, so the caller must write that record.
func (s *slot) takeUnrecorded(d crypto.Digest) *message.Batch {
	for i := range s.bodies {
		if b := &s.bodies[i]; b.batch.Digest == d && !b.recorded {
			b.recorded = true
			return b.batch
		}
	}
	return nil
}

// storeVote stores a vote according to S11. Only one vote is kept per sender: the first one from its highest view.
func storeVote(votes []vote, from message.ReplicaID, v vote) Reason {
	old := &votes[from]
	switch {
	case v.gen < old.gen || *old == v:
		return StaleVote
	case v.gen == old.gen:
		return Equivocation
	}

	*old = v
	return OK
}

// countEqual counts the senders whose vote is v.
func countEqual[T comparable](votes []T, v T) (count int) {
	for i := range votes {
		if votes[i] == v {
			count++
		}
	}
	return count
}

// countFresh returns the number of fresh digests in Q (see qEntry.fresh).
func (s *slot) countFresh() (count int) {
	for i := range s.q {
		if s.q[i].fresh {
			count++
		}
	}
	return count
}

// inQ reports whether d was pre-prepared here before.
func (s *slot) inQ(d crypto.Digest) bool {
	return slices.ContainsFunc(s.q, func(e qEntry) bool { return e.digest == d })
}

// addToQ records in Q that d was pre-prepared in view. fresh means that d was accepted on the primary's word alone.
// Otherwise a new view selected d or f+1 others sent Prepares for it, in which case it is already in some correct
// replica's Q, and was fresh at the first correct replica that accepted it.
func (s *slot) addToQ(d crypto.Digest, view uint64, fresh bool) {
	for i := range s.q {
		if s.q[i].digest == d {
			s.q[i].view = max(s.q[i].view, view)
			return
		}
	}
	s.q = append(s.q, qEntry{digest: d, view: view, fresh: fresh})
}
