package consensus

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// How one epoch ends and the next one begins while the cluster runs (docs/protocol.md section 12).
//
// Execution orders the next epoch, and with it the last number of the present one: its boundary.
// Nothing above the boundary is ordered in this epoch, and the primary fills up to it with empty
// batches. The certificate of the state there begins the next epoch, with an empty log.
// Votes of the old epoch are void from then on, so a replica that forgot its own can vote again, and
// the next epoch may have other members, keys and limits.

// epoch is how far the present epoch is from its end.
type epoch struct {
	began *message.EpochStart // proves the present epoch; nil: it began with the configuration

	boundary uint64              // the last number; 0: not known
	next     *message.Epoch      // as far as this replica executed it; nil: none is ordered
	state    *message.State      // of this replica at the boundary; nil: it is not there yet
	proven   *message.EpochStart // proven is a proof that this replica made in the present step.
	start    *message.EpochStart // of the next epoch, once its record is written; nil before
	durable  bool                // that record is durable
}

// EpochStart returns the proof that the present epoch began, or nil if it began with the
// configuration. It is never changed.
func (r *Replica) EpochStart() *message.EpochStart { return r.epoch.began }

// orderedEpoch adopts the next epoch from execution.
func (r *Replica) orderedEpoch(next *message.Epoch) {
	if next != nil && next.Number == r.c.Epoch+1 {
		r.epoch.next = next
		r.setBoundary(next.Boundary)
	}
}

// setBoundary notes the last number of the present epoch. Whoever could use a number above it
// knows it: the window reaches there only from a stable checkpoint whose certificate names it.
func (r *Replica) setBoundary(n uint64) {
	if r.epoch.boundary == 0 {
		r.epoch.boundary = n
		r.event(Event{Kind: EvEpochEnds, N: n})
	}
}

// readBoundary takes the boundary from a certificate. One of the epoch before says nothing about
// the end of this one.
func (r *Replica) readBoundary(c *message.Certificate) {
	if len(c.Votes) > 0 && c.Votes[0].Epoch == r.c.Epoch && c.Votes[0].Boundary != 0 {
		r.setBoundary(c.Votes[0].Boundary)
	}
}

// isFilling reports whether the primary proposes empty batches, to reach the boundary, or a
// checkpoint that somebody waits for.
func (r *Replica) isFilling() bool {
	return max(r.lastProposed, r.maxS, r.lastCommitted) < max(r.epoch.boundary, r.fill.to)
}

// epochOf returns the epoch of a number. Older ones are executed only from an installed state.
func (r *Replica) epochOf(n uint64) uint64 {
	if r.epoch.began != nil && n <= r.c.First {
		return r.epoch.began.State.Epoch
	}
	return r.c.Epoch
}

// reachedBoundary keeps this replica's state at the boundary.
func (r *Replica) reachedBoundary(s *message.State) {
	if s.N == r.epoch.boundary {
		r.epoch.state = s
		r.tryNextEpoch()
	}
}

// tryNextEpoch makes the proof of the next epoch once the state at the boundary is certified, and
// this replica has it. The callers go on working in the present epoch, and may write more of its
// records. So Step begins the next epoch only after they have returned.
func (r *Replica) tryNextEpoch() {
	e, proof := &r.epoch, r.ckpt.stable
	if e.state == nil || e.next == nil || proof.N() != e.boundary || r.ckpt.diverged {
		return
	}
	m := &message.EpochStart{Before: r.c.Current, Epoch: *e.next, State: *e.state, Certificate: *proof}
	if m.NeedsFile() {
		m.File = r.c.File
	}
	e.proven = m
}

// beginEpoch leaves the present epoch. The proof is this replica's own, or that of a peer, which the
// host verified. Until the record is durable this replica votes in no epoch, and records nothing else.
func (r *Replica) beginEpoch(m *message.EpochStart) {
	r.epoch.proven = nil
	if r.status == message.Halted || m.Number() <= r.c.Epoch || r.epoch.start != nil && r.epoch.start.Number() >= m.Number() {
		return
	}
	if r.epoch.start == nil {
		r.noteSigners(m)
	}
	k := r.record(Record{Kind: RecEpoch, N: m.State.N, View: m.Number(), Replica: r.c.Self, Selected: r.votesIn(&m.Epoch), Msg: m})
	r.epoch.start, r.epoch.durable = m, false
	r.whenDurable(k, enterEpoch, m.Number())
	if r.takesPart() { // as in a view change, requests are accepted and wait
		r.setStatus(message.Changing, fmt.Sprintf("epoch %d begins after batch %d", m.Number(), m.State.N))
		r.timers.newView = 0
	}
	r.out.LiveGen = max(r.view, r.views.asked) + 2 // no held vote leaves
}

// votesIn reports whether this replica may vote in the next epoch. It may not if it lost votes,
// unless the epoch has the incarnation that it asked for, or if another incarnation took its place.
func (r *Replica) votesIn(next *message.Epoch) bool {
	now := next.Incarnation(int(r.c.Self))
	if now.Number == 0 {
		return false
	}
	if r.rejoin.nonce != 0 && now.Nonce == r.rejoin.nonce {
		return true
	}
	hasVotes := r.takesPart() || r.status == message.Starting && r.restart.restored
	return hasVotes && now.Nonce == r.c.Current.Incarnation(int(r.c.Self)).Nonce
}

// enterNextEpoch enters an epoch whose record is durable. Batches that are being executed come
// first, so that each one still finds its requests.
func (r *Replica) enterNextEpoch() {
	m := r.epoch.start
	if m == nil || !r.epoch.durable || r.execSent != r.lastExec {
		return
	}
	votes, wasVoting := r.votesIn(&m.Epoch), r.takesPart()
	if err := r.resetForEpoch(m); err != nil {
		r.halt(fmt.Sprintf("epoch %d cannot begin here: %v", m.Number(), err))
		return
	}
	clear(r.out.Sends)
	r.out.Sends, r.out.LiveGen, r.out.Epoch = r.out.Sends[:0], 0, m
	r.event(Event{Kind: EvEpoch, N: m.Number()})
	r.restart.startedAt, r.restart.restored = r.tick, r.restart.restored && votes
	r.rejoin.lost = r.rejoin.lost && !votes
	r.spendNonce()
	switch {
	case !r.hasVote(r.c.Self):
		r.setStatus(message.Learner, fmt.Sprintf("epoch %d began, and this replica has no vote in it", m.Number()))
	case !votes && r.mayBeNew():
		r.setStatus(message.Starting, fmt.Sprintf("epoch %d began, and this replica has never taken part: it asks whether its peers hold votes of it", m.Number()))
	case !votes:
		r.setStatus(message.Learner, fmt.Sprintf("epoch %d began, and this replica is new or has lost its data: "+
			"it votes once it has the state and has rejoined", m.Number()))
	case wasVoting && r.hasFirstState():
		r.joinEpoch()
	default:
		// It votes once it has the state, and its peers hold no vote that it has lost. Its disk may be an
		// old copy, of a replica that has voted in this epoch already.
		r.restart.restored = true
		r.setStatus(message.Starting, fmt.Sprintf("epoch %d began after batch %d, and this replica has executed %d", m.Number(), r.c.First, r.lastExec))
	}
	r.startCatchUp()
}

// joinEpoch begins to vote in the present epoch.
func (r *Replica) joinEpoch() {
	r.setStatus(message.Normal, fmt.Sprintf("epoch %d, view %d, replica %d is primary", r.c.Epoch, r.view, r.primary()))
	r.requeuePending()
	r.sendStatus(true)
}

// hasFirstState reports whether this replica has the state that the epoch began with, without which
// it must not vote in it.
func (r *Replica) hasFirstState() bool { return r.epoch.began == nil || r.lastExec >= r.c.First }

// resetForEpoch empties the log and forgets all votes. What belongs to no epoch stays: pending
// requests, what was executed, which peers have ever voted, clocks, and the numbering of records.
func (r *Replica) resetForEpoch(m *message.EpochStart) error {
	old := *r
	fresh, err := newForEpoch(&r.c, r.sign, m)
	if err != nil {
		return err
	}
	*r = *fresh
	r.out, r.recorded, r.durable = old.out, old.recorded, old.durable
	r.pend, r.pend.c, r.ckpt.audit = old.pend, &r.c, old.ckpt.audit
	r.execSent, r.lastExec, r.lastTimeUS, r.revoked = old.execSent, old.lastExec, old.lastTimeUS, old.revoked
	r.tick, r.wallUS, r.outage, r.rejoin = old.tick, old.wallUS, old.outage, old.rejoin
	r.restart.restored, r.measurements = old.restart.restored, old.measurements
	r.catchUp.installing = old.catchUp.installing // the host goes on fetching that state
	r.timers.paused, r.timers.latency = old.timers.paused, old.timers.latency
	r.timers.progressed(r.tick)
	r.timers.servingSince = r.serviceTime()
	r.views.backoff, r.views.executed, r.views.installed = old.views.backoff, r.lastExec, r.tick
	r.views.noSuspicionSince = r.lastExec
	for i := range min(len(r.peers), len(old.peers)) {
		p, was := &r.peers[i], &old.peers[i]
		p.load, p.watched, p.heardAt, p.hasVoted = was.load, was.watched, was.heardAt, was.hasVoted
	}
	r.inheritPace(&old)
	r.adoptStart(m)
	return nil
}

// newForEpoch returns a replica with an empty log and the configuration of an epoch that began with m.
func newForEpoch(c *Config, sign SignFunc, m *message.EpochStart) (*Replica, error) {
	next := *c
	if settings := m.Epoch.Settings; settings != nil && (c.Current == nil || !bytes.Equal(settings, c.Current.Settings)) {
		if c.Reconfigure == nil {
			return nil, errors.New("this replica cannot change its settings")
		}
		var err error
		if next, err = c.Reconfigure(settings); err != nil {
			return nil, err
		}
		next.Nonce, next.File, next.Invited, next.SetAside = c.Nonce, c.File, c.Invited, c.SetAside
		if next.Sign != nil {
			sign = next.Sign
		}
	}
	next.Epoch, next.Current, next.First, next.Fresh = m.Number(), &m.Epoch, m.State.N, false
	next.Incarnation = m.Epoch.Incarnation(int(c.Self)).Number
	return New(next, sign)
}

// adoptStart begins the log behind the state that the epoch began with.
func (r *Replica) adoptStart(m *message.EpochStart) {
	r.epoch.began = m
	r.view = protocol.FirstView(m.Number(), r.c.N, len(r.members))
	r.views.asked = r.view
	r.ckpt.stable, r.ckpt.highestVote = &m.Certificate, m.State.N
	r.h = m.State.N
	r.lastCommitted = max(r.h, r.execSent)
	r.highest, r.awaited = r.lastCommitted, r.lastCommitted
}
