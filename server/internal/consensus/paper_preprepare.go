package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file implements the first phase of normal-case operation (OSDI '99 section 4.2). The rule numbers are those
// of protocol.md section 3.3.

// admitBatch checks rules 1 to 4, 7 and 8, but does not check who proposed the batch. The transport checked most of
// rules 5 and 6 when it parsed the batch, and the parts that depend on the epoch are checked here. vouched means that
// f+1 others have sent Prepares for it.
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

	// Accepting only one digest per view and number is what keeps two batches from both being prepared, because their
	// quorums would share a correct replica.
	s := r.slot(n)
	if s.accepted {
		if s.digest != b.Digest {
			return Equivocation // rule 4
		}
		return StaleVote
	}

	// Correct replicas can disagree about rules 7 and 8, which depend on their clocks and on what they have accepted
	// before. Those rules therefore apply only to a batch that rests on the primary's word alone.
	switch {
	case vouched || s.inQ(b.Digest):
		return OK // A correct replica, possibly this one, has already checked it.
	case r.c.RulesVersion < 3 && slices.ContainsFunc(b.Groups, request.NeedsRules3),
		slices.ContainsFunc(b.Groups, r.citesTooEarly),
		slices.ContainsFunc(b.Groups, r.misusesRescue):
		return BadBatch // These rules do not have the operation, so the other backups refuse it too.
	case !r.acceptsTime(b.Header.WallUS) && !r.wasTimely(s, b):
		return ClockSkew // rule 7
	case s.countFresh() >= protocol.M:
		return TooManyFresh // rule 8
	case r.freshBytes+len(b.Body) > r.c.WindowBytes:
		return WindowBytes // rule 8
	}

	return OK
}

// wasTimely reports whether b's time was plausible when the primary's Prepare for it arrived, or is so now if
// there has been none.
func (r *Replica) wasTimely(s *slot, b *message.Batch) bool {
	delay := r.proposalDelay(s, b, r.tick)

	// A negative value is a correction rather than a timestamp, and gets no such allowance (ext_correction.go).
	return b.Header.WallUS > 0 && r.acceptsTime(b.Header.WallUS+int64(delay)*TickUS)
}

// proposalDelay returns the number of ticks by which b, arriving at the given tick, trailed the primary's Prepare for
// it. That vote fixes the batch's content, and overtakes a large proposal by many seconds on a slow link. The delay
// counts only as far as a few batches can explain it.
func (r *Replica) proposalDelay(s *slot, b *message.Batch, arrivedAt uint64) uint64 {
	announced := s.announcedAt != 0 && s.prepares[r.primary()] == vote{gen: r.gen(), digest: b.Digest}
	if !announced || arrivedAt < s.announcedAt {
		return 0
	}
	return min(arrivedAt-s.announcedAt, r.grace(fairFactor*max(r.bodySize, len(b.Body))))
}

// onPrePrepare handles a proposal. Batch is nil if the proposal was invalid.
func (r *Replica) onPrePrepare(from message.ReplicaID, m *message.PrePrepare) {
	// The transport has already rejected and counted an invalid proposal. A correct primary never sends one, so there
	// is no need to wait for a timeout before accusing it.
	if m.Batch == nil {
		if r.normal() && m.View == r.view && int(from) == r.primary() {
			r.convict(BadProposal)
		}
		return
	}

	// A new primary begins to propose while its backups may still be verifying or recording the new view.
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
		// Even a proposal that is rejected shows how far the primary's messages have got (isProposalOnItsWay).
		r.fetching.proposal = max(r.fetching.proposal, m.Batch.Header.N)
		r.fetching.proposalAt = r.tick
		r.noteBodySize(len(m.Batch.Body))
		why = r.admitBatch(m.Batch, false)
	}

	n := m.Batch.Header.N
	switch why {
	case OK:
		// Voting for a batch that is dated ahead would let a faulty primary fire the application's timers early.
		if r.isPremature(m.Batch) {
			r.postpone(m)
		} else {
			r.acceptBatch(m.Batch, true)
		}
		return

	case Equivocation:
		r.event(Event{Kind: EvEquivocation, Replica: from, N: n})

	case ClockSkew, TooManyFresh, WindowBytes:
		// These objections are this replica's own, so the others may well accept the batch.
		s := r.slot(n)

		// The age of a proposal says nothing about clocks if the others' votes have overtaken it in transit, or if it has
		// waited for this replica to resume or to reconnect.
		overtaken := s.missingBody == m.Batch.Digest || s.committed
		linkedAt := r.peers[from].linkedAt
		isNewLink := linkedAt != 0 && r.tick < linkedAt+r.timeout()
		delayed := overtaken || isNewLink || r.tick < r.pace.thawsUntil
		if why == ClockSkew && (!delayed || rules.ClockOf(m.Batch.Header.WallUS) > r.wallUS) {
			r.event(Event{Kind: EvClockSkew, Replica: from, N: n})
		}

		// If the body is wanted, f+1 others have vouched for it, which overrides the objection.
		if s.missingBody == m.Batch.Digest {
			r.onBody(from, &message.Body{Batch: m.Batch})
			return
		}

		// The number is awaited all the same. If every backup rejects the batch, their timers must replace the primary.
		s.rejected = m.Batch.Digest
		r.awaited = max(r.awaited, n)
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

	// From now on the batch is awaited, so the primary is accused if execution stalls before it.
	r.highest = max(r.highest, n)
	r.awaited = max(r.awaited, n)

	// The others' votes may have overtaken the proposal, and started a search for its body.
	if s.missingBody == b.Digest {
		r.clearBodyMissing(s)
	}

	// Timing the batch shows whether it pays to wait for the last Prepare (ext_lazycommit.go).
	if r.commitsEarly() {
		r.lazy.open = append(r.lazy.open, timing{n: n})
	}

	r.sendPrepare(s, !fresh)
	r.tryExecute() // A committed entry may have been waiting for this body.
}

// acceptOnPrepares accepts the batch that v votes for if f+1 others have sent Prepares for it in the current view and
// this replica has accepted nothing at s (Bracha amplification). One of those replicas is correct, so it has checked
// the batch and holds its body. As a result, a primary cannot stall up to f backups by leaving them out, or by having
// used up their M fresh digests in earlier views. [differs]
func (r *Replica) acceptOnPrepares(s *slot, v vote) {
	mayAccept := v.gen == r.gen() && !s.accepted && r.normal() && r.inWindow(s.n)
	if !mayAccept || countEqual(s.prepares, v) < r.f+1 {
		return
	}

	digest := v.digest
	if digest == r.nullDigest(s.n) {
		return // Only a new view creates null batches, and it names them explicitly.
	}

	// A primary accepts its own proposals at once, so it must have made this one before a restart, and its disk has
	// lost it. If it kept its view, it might propose another batch at the same number (see resumeFromRecords).
	if r.isPrimary() && s.n > r.maxS {
		r.suspect(Abdication)
		return
	}

	if s.committed && s.committedDigest != digest {
		return // It is too late. Fetching this body would displace the fetch of the committed one.
	}

	// If the body has to be fetched, onBody tries again.
	r.awaited = max(r.awaited, s.n)
	if r.requireBody(s, digest) && r.admitBatch(s.body(digest), true) == OK {
		r.acceptBatch(s.body(digest), false)
	}
}

// acceptOnAnyPrepares looks among the stored Prepares at s for a batch that this replica can now accept.
func (r *Replica) acceptOnAnyPrepares(s *slot) {
	for _, v := range s.prepares {
		r.acceptOnPrepares(s, v)
	}
}
