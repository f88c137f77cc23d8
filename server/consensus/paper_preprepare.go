package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/message"
)

// This file implements the first phase of normal-case operation (OSDI '99 section 4.2). The rule numbers are those
// of protocol.md section 3.3.

// admitBatch checks rules 1 to 4, 7 and 8, but does not check who proposed the batch. The transport checked rules 5
// and 6 when it parsed the batch. vouched means that f+1 others prepared it.
func (r *Replica) admitBatch(b *message.Batch, vouched bool) Reason {
	n := b.Header.N
	switch {
	case !r.normal():
		return NotReady // rule 1
	case !r.inWindow(n):
		return OutsideWindow // rule 2
	case n <= r.maxS:
		return BelowTop // rule 3
	case b.Header.Epoch != r.c.Epoch:
		return BadBatch // rule 5
	}
	s := r.slot(n)
	if s.accepted {
		if s.digest != b.Digest {
			return Equivocation // rule 4
		}
		return StaleVote
	}
	switch {
	case vouched || s.inQ(b.Digest):
		return OK // A correct replica, possibly this one, has already checked it.
	case r.c.RulesVersion < 3 && slices.ContainsFunc(b.Groups, request.NeedsRules3),
		slices.ContainsFunc(b.Groups, r.misusesRescue):
		return BadBatch // Replicas of earlier releases could not parse it.
	case !r.acceptsTime(b.Header.WallUS) && !r.wasTimely(s, b):
		return ClockSkew // rule 7
	case s.countFresh() >= protocol.M:
		return TooManyFresh // rule 8
	case r.freshBytes+len(b.Body) > r.c.WindowBytes:
		return WindowBytes // rule 8
	}
	return OK
}

// wasTimely reports whether b's time was plausible when the primary's Prepare for it arrived. That vote fixes the
// batch's content, and overtakes a large proposal by many seconds on a slow link. The delay counts only as far as a few
// batches can explain it.
func (r *Replica) wasTimely(s *slot, b *message.Batch) bool {
	delay := min(r.tick-s.announcedAt, r.grace(fairFactor*max(r.bodySize, len(b.Body))))
	return s.announcedAt != 0 && s.prepares[r.primary()] == vote{gen: r.gen(), digest: b.Digest} &&
		b.Header.WallUS > 0 && r.acceptsTime(b.Header.WallUS+int64(delay)*TickUS)
}

// onPrePrepare handles a proposal. Batch is nil if the proposal was invalid.
func (r *Replica) onPrePrepare(from message.ReplicaID, m *message.PrePrepare) {
	if m.Batch == nil { // The transport has already rejected and counted it.
		if r.normal() && m.View == r.view && int(from) == r.primary() {
			r.convict(BadProposal) // A correct primary never proposes such a batch.
		}
		return
	}
	if m.View > r.view && r.keepEarlyProposal(from, m) {
		return
	}
	var why Reason
	switch {
	case m.View != r.view:
		why = WrongView
	case int(from) != r.primary():
		why = NotPrimary
	default:
		r.fetching.proposal = max(r.fetching.proposal, m.Batch.Header.N)
		r.fetching.proposalAt = r.tick
		r.noteBodySize(len(m.Batch.Body))
		why = r.admitBatch(m.Batch, false)
	}
	n := m.Batch.Header.N
	switch why {
	case OK:
		if r.isPremature(m.Batch) {
			r.postpone(m)
		} else {
			r.acceptBatch(m.Batch, true)
		}
		return
	case Equivocation:
		r.event(Event{Kind: EvEquivocation, Replica: from, N: n})
	case ClockSkew, TooManyFresh, WindowBytes:
		s := r.slot(n)
		// If the others' votes overtook an old proposal, it was delayed in transit, and its age says nothing about clocks.
		overtaken := s.missingBody == m.Batch.Digest || s.committed
		if why == ClockSkew && (!overtaken || m.Batch.Header.WallUS > r.wallUS) {
			r.event(Event{Kind: EvClockSkew, Replica: from, N: n})
		}
		if s.missingBody == m.Batch.Digest { // f+1 others have vouched for it, so the body is accepted anyway.
			r.onBody(from, &message.Body{Batch: m.Batch})
			return
		}
		s.rejected, r.awaited = m.Batch.Digest, max(r.awaited, n) // If all reject it, the primary must be replaced.
	}
	r.reject(from, why, n)
}

// acceptBatch pre-prepares b in the current view. A replica never accepts more than one digest per view and
// sequence number. fresh means that b is accepted on the primary's word alone.
func (r *Replica) acceptBatch(b *message.Batch, fresh bool) {
	n := b.Header.N
	s := r.slot(n)
	assertf(!s.accepted, "a second batch was accepted at sequence number %d in view %d", n, r.view)
	s.accepted = true
	s.acceptedAt = r.tick + 1
	s.digest = b.Digest
	s.addToQ(b.Digest, r.view, fresh)
	s.addBody(b)
	s.freshSize = len(b.Body)
	r.freshBytes += s.freshSize
	r.highest = max(r.highest, n)
	r.awaited = max(r.awaited, n)
	if s.missingBody == b.Digest {
		r.clearBodyMissing(s)
	}
	if r.commitsEarly() {
		r.lazy.open = append(r.lazy.open, timing{n: n})
	}
	r.sendPrepare(s, !fresh)
	r.tryExecute() // A committed entry may have been waiting for this body.
}

// acceptOnPrepares accepts the batch that v votes for if f+1 others prepared it in the current view and this
// replica has accepted nothing at s (Bracha amplification). One of those replicas is correct, so it has checked the
// batch and holds its body. As a result, a primary cannot stall up to f backups by leaving them out, or by having
// used up their M fresh digests in earlier views. [differs]
func (r *Replica) acceptOnPrepares(s *slot, v vote) {
	if v.gen != r.gen() || s.accepted || !r.normal() || !r.inWindow(s.n) || countEqual(s.prepares, v) < r.f+1 {
		return
	}
	d := v.digest
	if d == r.nullDigest(s.n) {
		return // Only a new view creates null batches, and it names them explicitly.
	}
	if r.isPrimary() && s.n > r.maxS {
		// This replica proposed the batch before a restart, and its disk lost it (see resumeFromRecords).
		r.suspect(Abdication)
		return
	}
	if s.committed && s.committedDigest != d {
		return // It is too late. Fetching this body would displace the fetch of the committed one.
	}
	r.awaited = max(r.awaited, s.n)
	if r.requireBody(s, d) && r.admitBatch(s.body(d), true) == OK {
		r.acceptBatch(s.body(d), false)
	}
}

// acceptOnAnyPrepares calls acceptOnPrepares for each Prepare at s.
func (r *Replica) acceptOnAnyPrepares(s *slot) {
	for _, v := range s.prepares {
		r.acceptOnPrepares(s, v)
	}
}
