package consensus

import (
	"cmp"
	"slices"
)

// This file keeps the commit phase off the path of a write (protocol.md section 15.4).
//
// While batches commit early, nobody waits for the Commits, but their sync would still hold up the next batch. A
// replica therefore postpones the commit phase until it has to sync anyway, or a tick has passed. To the protocol,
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

func (r *Replica) areAllPatient() bool {
	return r.isPatient() && r.countPeers(func(p *peer) bool { return !p.status.Patient }) == 0
}

// holdCommit postpones the commit phase of the batch at s.
func (r *Replica) holdCommit(s *slot) {
	l := &r.lazy
	if len(l.held) == 0 {
		l.heldSince = r.tick
	}
	if !slices.Contains(l.held, s.n) {
		l.held = append(l.held, s.n)
	}
}

// releaseCommits runs the postponed commit phases if they are due. It is called at the end of an event-loop iteration.
func (r *Replica) releaseCommits() {
	l := &r.lazy
	if len(l.held) == 0 {
		return
	}
	syncs := len(r.deferred) > 0 && r.deferred[len(r.deferred)-1].k == r.out.K
	if !syncs && r.tick < l.heldSince+holdTicks && r.areAllPatient() {
		return
	}
	for _, n := range l.held {
		if s := r.peek(n); s != nil && r.owesCommit(s) {
			r.sendCommit(s)
		}
	}
	l.held = l.held[:0]
}

// timeBatches notes the progress of the open batches. It is called at the end of an event-loop iteration, which is the
// only time at which the core has a clock that is finer than a tick.
func (r *Replica) timeBatches() {
	open := r.lazy.open[:0]
	for _, t := range r.lazy.open {
		s := r.peek(t.n)
		if s == nil || !r.normal() {
			continue
		}
		t.acceptedUS = cmp.Or(t.acceptedUS, r.wallUS)
		if t.quorumUS == 0 && r.isPrepared(s) {
			t.quorumUS = r.wallUS
		}
		if !s.committed {
			open = append(open, t)
		} else if t.quorumUS != 0 {
			r.weighPatience(s, t)
		}
	}
	r.lazy.open = open
}

// weighPatience accounts for a batch that has just been committed. The wait since the quorum of Prepares is a loss. An
// early commit has saved a sync and a delay, which take at least half as long as the way to that quorum did. That
// estimate would be too generous for a large batch, which spends most of the time in transit.
func (r *Replica) weighPatience(s *slot, t timing) {
	l := &r.lazy
	unanimous := r.isUnanimous(s, vote{gen: r.gen(), digest: s.digest})

	// Whether patience pays can be measured only by trying it, so impatience simply expires.
	if l.impatient && unanimous && r.tick >= l.retryAt {
		l.impatient = false
		r.sendStatus(false)
		return
	}
	if !r.areAllPatient() {
		return // No Commit was postponed for this batch.
	}

	loss := r.wallUS - t.quorumUS
	if unanimous && s.freshSize <= smallBytes {
		loss -= (t.quorumUS - t.acceptedUS) / 2
	}
	loss = min(max(loss, -maxHoldUS), maxHoldUS)
	l.lossUS = max(l.lossUS+loss, 0)

	if l.lossUS >= maxLossUS {
		l.impatient = true
		l.lossUS = 0
		l.retryAt = r.tick + impatienceTicks
		r.sendStatus(false)
	}
}
