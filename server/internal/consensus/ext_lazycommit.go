package consensus

import (
	"cmp"
	"slices"
)

// This file keeps the commit phase off the path of a write (protocol.md section 15.4).
//
// While batches commit early, nobody waits for the Commits, but their sync would still hold up the next batch. A
// replica therefore postpones the commit phase until it has to sync anyway, or for at most holdTicks. To the protocol,
// this looks as if the Prepares had arrived later, so nothing here affects safety.
//
// The price is paid by a replica that misses a Prepare, and a faulty voter can choose who that is. So each replica
// decides for itself whether it is patient, and says so in its Status. Commits wait only while all voters are.

const (
	// holdTicks lets a Commit wait for one whole tick. The very next tick may be a moment away, and a sync that began then
	// would make this replica late for the next batch.
	holdTicks = 2
	maxHoldUS = holdTicks * TickUS
	// maxLossUS is the loss at which a replica stops being patient.
	maxLossUS = 2 * maxHoldUS
	// impatienceTicks is the minimum time for which it then stays impatient. A voter that is late only while it is
	// trusted can therefore waste only a small share of the time.
	impatienceTicks = 16 * maxLossUS / TickUS
)

// lazyCommit holds the batches whose commit phase is postponed, and the account that decides whether that pays off.
type lazyCommit struct {
	held      []uint64 // held lists the numbers that have a quorum of Prepares but are not in P yet. It has at most L.
	heldSince uint64   // heldSince is the tick at which the first of them was added.

	open      []timing // open has an entry for each proposal of this view that is accepted but not committed.
	lossUS    int64    // lossUS is the time lost by waiting for the last Prepare, less the time that this has saved.
	impatient bool
	retryAt   uint64 // retryAt is the tick from which an early commit ends the impatience.
}

// timing holds the wall-clock times at which a batch was accepted and had a quorum of Prepares, or 0 until then.
type timing struct {
	n                    uint64
	acceptedUS, quorumUS int64
}

// isPatient reports whether this replica lets the others hold their Commits back.
func (r *Replica) isPatient() bool { return r.commitsEarly() && !r.lazy.impatient }

// areAllPatient reports whether every voter, including this replica, lets Commits be held back.
func (r *Replica) areAllPatient() bool {
	return r.isPatient() && r.countPeers(func(p *peer) bool { return !p.status.Patient }) == 0
}

// holdCommit postpones the commit phase of the batch at s.
func (r *Replica) holdCommit(s *slot) {
	lazy := &r.lazy
	if len(lazy.held) == 0 {
		lazy.heldSince = r.tick
	}

	// Each further Prepare for the batch leads here again.
	if !slices.Contains(lazy.held, s.n) {
		lazy.held = append(lazy.held, s.n)
	}
}

// releaseCommits runs the postponed commit phases if they are due. It is called at the end of an event-loop iteration.
func (r *Replica) releaseCommits() {
	lazy := &r.lazy
	if len(lazy.held) == 0 {
		return
	}

	// If an action is waiting for this iteration's records, there will be a sync anyway, which the Commits can share.
	syncs := len(r.deferred) > 0 && r.deferred[len(r.deferred)-1].k == r.out.K
	if !syncs && r.tick < lazy.heldSince+holdTicks && r.areAllPatient() {
		return
	}

	// In the meantime, the number may have become stable, or this replica may have left the view.
	for _, n := range lazy.held {
		if s := r.peek(n); s != nil && r.owesCommit(s) {
			r.sendCommit(s)
		}
	}
	lazy.held = lazy.held[:0]
}

// timeBatches notes the progress of the open batches. It is called at the end of an event-loop iteration, when InFlush
// has just updated the wall clock. Ticks are too coarse for these waits.
func (r *Replica) timeBatches() {
	open := r.lazy.open[:0]
	for _, batch := range r.lazy.open {
		s := r.peek(batch.n)
		if s == nil || !r.normal() {
			continue
		}

		batch.acceptedUS = cmp.Or(batch.acceptedUS, r.wallUS)
		if batch.quorumUS == 0 && r.isPrepared(s) {
			batch.quorumUS = r.wallUS
		}

		// A batch that was committed before it was prepared here has no wait to measure.
		if !s.committed {
			open = append(open, batch)
		} else if batch.quorumUS != 0 {
			r.weighPatience(s, batch)
		}
	}
	r.lazy.open = open
}

// weighPatience accounts for a batch that has just been committed. The wait since the quorum of Prepares is a loss. An
// early commit has saved a sync and a delay, which are estimated at half the time that it took to reach that quorum.
// That estimate would be too generous for a large batch, which spends most of the time in transit.
func (r *Replica) weighPatience(s *slot, t timing) {
	lazy := &r.lazy
	unanimous := r.isUnanimous(s, vote{gen: r.gen(), digest: s.digest})

	// Whether patience pays can be measured only by trying it, so impatience simply expires.
	if lazy.impatient && unanimous && r.tick >= lazy.retryAt {
		lazy.impatient = false
		r.sendStatus(false)
		return
	}
	if !r.areAllPatient() {
		return // Commits are not being postponed.
	}

	loss := r.wallUS - t.quorumUS
	if unanimous && s.freshSize <= smallBytes {
		loss -= (t.quorumUS - t.acceptedUS) / 2
	}

	// Patience delays a Commit by at most maxHoldUS, so any longer wait has another cause. Gains are not saved up, or a
	// voter could be punctual for a while and then late for just as long.
	loss = min(max(loss, -maxHoldUS), maxHoldUS)
	lazy.lossUS = max(lazy.lossUS+loss, 0)

	if lazy.lossUS >= maxLossUS {
		lazy.impatient = true
		lazy.lossUS = 0
		lazy.retryAt = r.tick + impatienceTicks
		r.sendStatus(false)
	}
}
