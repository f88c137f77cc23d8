package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// slot is the log entry of one sequence number.
type slot struct {
	n uint64 // 0: free

	// The present view.
	accepted   bool
	acceptedAt uint64        // tick plus one
	freshSize  int           // size of the body in freshBytes; 0: not fresh in this view
	digest     crypto.Digest // accepted; zero if none
	prepared   bool
	prepareOK  bool // the own prepare is durable, so it counts and may be sent again
	commitOK   bool // the own commit likewise

	// Of all views: the entries in P and Q, and the bodies.
	p      message.PQ // entry in P, that of the highest view; N 0: none
	q      []qEntry   // entries in Q
	bodies []heldBody

	// One vote per sender, the one of its highest view.
	prepares, commits []vote
	reportedCommitted []crypto.Digest // digest of each sender's last Committed message

	committed       bool
	committedDigest crypto.Digest
	committedView   uint64

	rejected    crypto.Digest // proposal of this view that was not accepted
	missingBody crypto.Digest // digest of the body to fetch; zero: none
	fetch       bodyFetch

	// Only at the primary.
	ahead  int      // bytes that were in flight when it was proposed
	resent []resent // by replica; nil: the proposal was sent only once
}

// heldBody is a batch in the log. If it is recorded, it survives a crash together with
// the records about its digest.
type heldBody struct {
	batch    *message.Batch
	recorded bool
}

// vote is a Prepare or Commit of one sender. gen is view+1, so that the zero value is no vote.
type vote struct {
	gen    uint64
	digest crypto.Digest
}

// qEntry is one digest that was pre-prepared at a number, and the highest view in which it was.
type qEntry struct {
	digest crypto.Digest
	view   uint64
	// fresh: only a primary proposed it. The mark stays until the number is stable, even
	// if a new view selects the digest. Otherwise a liar could have one digest after the
	// other selected, and fill Q without end.
	fresh bool
}

func (s *slot) init(n int) {
	s.prepares = make([]vote, n)
	s.commits = make([]vote, n)
	s.reportedCommitted = make([]crypto.Digest, n)
}

// freeSlot frees an entry and keeps the memory of its tables.
func (r *Replica) freeSlot(s *slot) {
	r.clearBodyMissing(s)
	clear(s.prepares)
	clear(s.commits)
	clear(s.reportedCommitted)
	clear(s.bodies)
	*s = slot{prepares: s.prepares, commits: s.commits, reportedCommitted: s.reportedCommitted, q: s.q[:0], bodies: s.bodies[:0]}
}

// inWindow reports whether n is between the watermarks, and in this epoch. A replica votes only there.
func (r *Replica) inWindow(n uint64) bool {
	return n > r.h && n-r.h <= r.c.Window && (r.epoch.boundary == 0 || n <= r.epoch.boundary)
}

// inTail reports whether n is stable but not executed here, and near enough to lastExec to be kept.
func (r *Replica) inTail(n uint64) bool {
	return n <= r.h && n > r.lastExec && n-r.lastExec <= r.c.Window
}

// inLog reports whether n has a slot.
func (r *Replica) inLog(n uint64) bool { return r.inWindow(n) || r.inTail(n) }

// slotFor returns the place of n, which is in the log, whether it holds n or not.
func (r *Replica) slotFor(n uint64) *slot {
	if n <= r.h {
		return &r.tail[n%r.c.Window]
	}
	return &r.slots[n%r.c.Window]
}

// slot returns the entry of n, which is in the log, and creates it if necessary.
func (r *Replica) slot(n uint64) *slot {
	s := r.slotFor(n)
	if s.n != n {
		assertf(s.n == 0, "slot of %d still holds %d", n, s.n)
		s.n = n
	}
	return s
}

// peek returns the entry of n, or nil if there is none.
func (r *Replica) peek(n uint64) *slot {
	if !r.inLog(n) {
		return nil
	}
	if s := r.slotFor(n); s.n == n {
		return s
	}
	return nil
}

// eachSlot calls f for every entry of the log, by rising number.
func (r *Replica) eachSlot(f func(*slot)) {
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

// truncate moves the low watermark to h and discards the entries up to it. Entries that
// are not executed here move to the tail, as far as it has room.
func (r *Replica) truncate(h uint64) {
	old := r.h
	r.h = h
	for i := range r.slots {
		s := &r.slots[i]
		if s.n == 0 || s.n > h {
			continue
		}
		assertf(s.n > old, "slot of %d below the watermark %d", s.n, old)
		r.freshBytes -= s.freshSize
		if !r.inTail(s.n) {
			r.freeSlot(s)
			continue
		}
		s.resetView()
		s.freshSize, s.p, s.q = 0, message.PQ{}, s.q[:0]
		r.tail[i], *s = *s, r.tail[i]
	}
}

// resetView clears what belongs to the previous view.
func (s *slot) resetView() {
	s.accepted, s.acceptedAt, s.digest, s.freshSize, s.rejected = false, 0, crypto.Digest{}, 0, crypto.Digest{}
	s.prepared, s.prepareOK, s.commitOK = false, false, false
	s.resent = nil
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

// dropOthers frees the bodies other than the committed one, which no later view can choose.
// Otherwise the proposals of lying primaries would stay until the number is stable.
func (s *slot) dropOthers() {
	if len(s.bodies) > 1 {
		s.bodies = slices.DeleteFunc(s.bodies, func(b heldBody) bool {
			return b.batch.Digest != s.committedDigest && (!s.accepted || b.batch.Digest != s.digest)
		})
	}
}

// takeUnrecorded returns the batch with digest d if no record has its body yet, and marks
// the body as recorded: the caller makes that record.
func (s *slot) takeUnrecorded(d crypto.Digest) *message.Batch {
	for i := range s.bodies {
		if b := &s.bodies[i]; b.batch.Digest == d && !b.recorded {
			b.recorded = true
			return b.batch
		}
	}
	return nil
}

// storeVote stores a vote by the rule of S11: one per sender, the highest view wins, and
// within a view the first one.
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
func countEqual[T comparable](votes []T, v T) (k int) {
	for i := range votes {
		if votes[i] == v {
			k++
		}
	}
	return k
}

// countFresh counts the digests that only a primary proposed.
func (s *slot) countFresh() (k int) {
	for i := range s.q {
		if s.q[i].fresh {
			k++
		}
	}
	return k
}

// inQ reports whether d was pre-prepared here before.
func (s *slot) inQ(d crypto.Digest) bool {
	return slices.ContainsFunc(s.q, func(e qEntry) bool { return e.digest == d })
}

// addToQ adds d, pre-prepared in view, to Q. fresh says that only a primary proposed it.
// Otherwise a new view selected it or f+1 others prepared it: then it is in a correct
// replica's Q too, and was fresh at the first of them.
func (s *slot) addToQ(d crypto.Digest, view uint64, fresh bool) {
	for i := range s.q {
		if s.q[i].digest == d {
			s.q[i].view = max(s.q[i].view, view)
			return
		}
	}
	s.q = append(s.q, qEntry{digest: d, view: view, fresh: fresh})
}
