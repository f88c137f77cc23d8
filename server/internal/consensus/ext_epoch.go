package consensus

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file ends one epoch and begins the next while the cluster is running (epochs.md section 12).
//
// Executing certain requests schedules the next epoch and fixes the last sequence number of the current one, its
// boundary. Nothing above the boundary is ordered in this epoch, and the primary fills the numbers up to it, with empty
// batches if there are no requests. The certificate of the state at the boundary begins the next epoch, with an empty
// log. Votes of the old epoch are void from then on, so a replica that forgot its own votes can vote again, and the
// next epoch may have different members, keys and limits.

// epoch tracks the transition from the current epoch to the next.
type epoch struct {
	began *message.EpochStart // began proves the current epoch. It is nil if the epoch came from the configuration.

	boundary uint64              // boundary is the epoch's last sequence number, or 0 if it is not known yet.
	next     *message.Epoch      // next is the next epoch as far as this replica has executed, or nil.
	state    *message.State      // state is this replica's state at the boundary, or nil until it gets there.
	proven   *message.EpochStart // proven is a proof that this replica assembled during the current step, or nil.
	start    *message.EpochStart // start is the proof of the next epoch once it has been recorded, or nil.
	durable  bool                // durable reports whether the record of start is durable.
}

// EpochStart returns the proof that the current epoch began, or nil if the epoch came from the configuration. The
// proof is never modified.
func (r *Replica) EpochStart() *message.EpochStart { return r.epoch.began }

// orderedEpoch adopts the next epoch from execution.
func (r *Replica) orderedEpoch(next *message.Epoch) {
	if next != nil && next.Number == r.c.Epoch+1 {
		r.epoch.next = next
		r.setBoundary(next.Boundary)
	}
}

// setBoundary notes the last sequence number of the current epoch. Any replica that could vote above the boundary
// knows it, because the window extends that far only from a stable checkpoint whose certificate names the boundary.
func (r *Replica) setBoundary(n uint64) {
	if r.epoch.boundary == 0 {
		r.epoch.boundary = n
		r.event(Event{Kind: EvEpochEnds, N: n})
	}
}

// readBoundary takes the boundary from a certificate. A certificate from the previous epoch says nothing about the
// end of this one.
func (r *Replica) readBoundary(c *message.Certificate) {
	if len(c.Votes) > 0 && c.Votes[0].Epoch == r.c.Epoch && c.Votes[0].Boundary != 0 {
		r.setBoundary(c.Votes[0].Boundary)
	}
}

// isFilling reports whether the primary should propose batches even without requests, in order to reach the
// boundary or a checkpoint that somebody is waiting for.
func (r *Replica) isFilling() bool {
	return r.lastUnderWay() < max(r.epoch.boundary, r.fill.to)
}

// epochOf returns the epoch of sequence number n. It distinguishes only the current epoch and the one before. For
// older batches, see Recovery.epochOf.
func (r *Replica) epochOf(n uint64) uint64 {
	if r.epoch.began != nil && n <= r.c.First {
		return r.epoch.began.State.Epoch
	}
	return r.c.Epoch
}

// reachedBoundary keeps s if it is the state at the boundary.
func (r *Replica) reachedBoundary(s *message.State) {
	if s.N == r.epoch.boundary {
		r.epoch.state = s
		r.tryNextEpoch()
	}
}

// tryNextEpoch assembles the proof of the next epoch once the state at the boundary is certified and this replica
// has that state. Its callers continue to work in the current epoch and may write more records for it, so Step
// begins the next epoch only after they have returned.
func (r *Replica) tryNextEpoch() {
	e := &r.epoch
	certificate := r.ckpt.stable
	if e.state == nil || e.next == nil || certificate.N() != e.boundary || r.ckpt.diverged {
		return
	}

	m := &message.EpochStart{Before: r.c.Current, Epoch: *e.next, State: *e.state, Certificate: *certificate}
	if m.NeedsFile() {
		m.File = r.c.File
	}
	e.proven = m
}

// beginEpoch leaves the current epoch. The proof m is either this replica's own, or one from a peer that the host
// has verified. Until its record is durable, this replica votes in neither epoch and records nothing else.
func (r *Replica) beginEpoch(m *message.EpochStart) {
	r.epoch.proven = nil

	alreadyRecorded := r.epoch.start != nil && r.epoch.start.Number() >= m.Number()
	if r.status == message.Halted || m.Number() <= r.c.Epoch || alreadyRecorded {
		return
	}
	if !r.admitEpoch(m) {
		return
	}

	// Noting the signers writes records, which is no longer allowed if another epoch is already waiting to be entered.
	if r.epoch.start == nil {
		r.noteSigners(m)
	}

	// The record says whether this replica may vote in the epoch, so that a restart comes to the same conclusion.
	record := r.record(Record{
		Kind:     RecEpoch,
		N:        m.State.N,
		View:     m.Number(),
		Replica:  r.c.Self,
		Selected: r.votesIn(&m.Epoch),
		Msg:      m,
	})
	r.epoch.start = m
	r.epoch.durable = false
	r.whenDurable(record, enterEpoch, m.Number())

	// As in a view change, the replica stops voting, but still accepts requests and lets them wait.
	if r.takesPart() {
		r.setStatus(message.Changing, fmt.Sprintf("epoch %d begins after batch %d", m.Number(), m.State.N))
		r.timers.newView = 0
	}
	r.out.LiveGen = max(r.view, r.views.asked) + 2 // Discard all votes that are still held back.
}

// votesIn reports whether this replica may vote in the next epoch. It may if that epoch contains the incarnation
// that the replica asked for. Otherwise it must still have all its votes, and no other incarnation may have taken
// its place.
func (r *Replica) votesIn(next *message.Epoch) bool {
	now := next.Incarnation(int(r.c.Self))
	if now.Number == 0 {
		return false
	}

	// Only the disk that recorded the nonce may vote as that incarnation. Otherwise a replica that lost its disk twice
	// could resume an incarnation whose votes it has forgotten.
	if r.rejoin.nonce != 0 && now.Nonce == r.rejoin.nonce {
		return true
	}

	hasVotes := r.takesPart() || (r.status == message.Starting && r.restart.restored)
	return hasVotes && now.Nonce == r.c.Current.Incarnation(int(r.c.Self)).Nonce
}

// enterNextEpoch enters the next epoch if its record is durable. It waits for the batches that are still being
// executed, so that their requests can be removed from the pending ones while the old log still exists.
func (r *Replica) enterNextEpoch() {
	m := r.epoch.start
	if m == nil || !r.epoch.durable || r.execSent != r.lastExec {
		return
	}

	// Both answers depend on the status in the old epoch, which the reset overwrites.
	votes := r.votesIn(&m.Epoch)
	wasVoting := r.takesPart()
	if err := r.resetForEpoch(m); err != nil {
		r.halt(fmt.Sprintf("epoch %d cannot begin here: %v", m.Number(), err))
		return
	}

	// The host switches its links before it sends, so this iteration's messages would count in the new epoch. Views are
	// numbered afresh there, so the old LiveGen could discard valid votes.
	clear(r.out.Sends)
	r.out.Sends = r.out.Sends[:0]
	r.out.LiveGen = 0
	r.out.Epoch = m
	r.event(Event{Kind: EvEpoch, N: m.Number()})
	r.restart.startedAt = r.tick

	// An epoch in which the replica may vote makes up for any votes that it lost before.
	r.restart.restored = r.restart.restored && votes
	r.rejoin.lost = r.rejoin.lost && !votes
	r.spendNonce()

	switch {
	case !r.hasVote(r.c.Self):
		r.setStatus(message.Learner, fmt.Sprintf("epoch %d began, and this replica has no vote in it", m.Number()))
	case !votes && r.mayBeNew():
		r.setStatus(message.Starting, fmt.Sprintf("epoch %d began, and this replica has never taken part: "+
			"it is asking whether its peers hold any votes from it", m.Number()))
	case !votes:
		r.setStatus(message.Learner, fmt.Sprintf("epoch %d began, and this replica is new or has lost its data: "+
			"it will vote once it has the state and has rejoined", m.Number()))
	case wasVoting && r.hasFirstState():
		r.joinEpoch()
	default:
		// The replica votes once it has the state and its peers have confirmed that it has lost no votes. Its disk may be
		// an old copy from a replica that has already voted in this epoch.
		r.restart.restored = true
		r.setStatus(message.Starting, fmt.Sprintf("epoch %d began after batch %d, and this replica has executed %d",
			m.Number(), r.c.First, r.lastExec))
	}

	r.startCatchUp()
}

// joinEpoch starts voting in the current epoch.
func (r *Replica) joinEpoch() {
	r.setStatus(message.Normal, fmt.Sprintf("epoch %d, view %d, replica %d is primary", r.c.Epoch, r.view, r.primary()))
	r.requeuePending()
	r.sendStatus(true)
}

// hasFirstState reports whether this replica has the state that the epoch began with. It must not vote in the epoch
// without that state.
func (r *Replica) hasFirstState() bool { return r.epoch.began == nil || r.lastExec >= r.c.First }

// followsSeal reports whether some batches precede the seal or restore that the configuration file comes from.
func (c *Config) followsSeal() bool { return c.sealed || (c.Current == nil && c.First > 0) }

// mayReplay reports whether this replica can close a gap by executing batches. One without any state cannot do so after
// a seal, because it does not know the settings under which the first batches were executed.
func (r *Replica) mayReplay() bool { return !r.needsState() && (r.execSent > 0 || !r.c.followsSeal()) }

// resetForEpoch empties the log and forgets all votes. It keeps everything that does not belong to an epoch: the
// pending requests, the progress of execution and of catching up, which peers have ever voted, the clocks and
// measurements, and the numbering of records.
func (r *Replica) resetForEpoch(m *message.EpochStart) error {
	old := *r
	fresh, err := newForEpoch(&r.c, r.sign, m)
	if err != nil {
		return err
	}

	*r = *fresh

	// The host carries on with the same effects and the same log.
	r.out = old.out
	r.recorded = old.recorded
	r.durable = old.durable

	// Clients need not send their requests again.
	r.pend = old.pend
	r.pend.c = &r.c
	r.revoked = old.revoked

	// The application's state outlasts the epoch, and so does what is known about it.
	r.execSent = old.execSent
	r.lastExec = old.lastExec
	r.lastTimeUS = old.lastTimeUS
	r.wake = old.wake
	r.ckpt.audit = old.ckpt.audit

	// Any gap remains, and the host keeps fetching the state that it was asked for.
	r.catchUp = old.catchUp
	r.catchUp.target = nil
	r.catchUp.nextTarget = nil

	// The caller decides whether the new epoch makes up for lost votes.
	r.rejoin = old.rejoin
	r.restart.restored = old.restart.restored

	// The clocks and the network are unchanged, so the timeout keeps its backoff too.
	r.tick = old.tick
	r.wallUS = old.wallUS
	r.outage = old.outage
	r.measurements = old.measurements
	r.timers.paused = old.timers.paused
	r.timers.latency = old.timers.latency
	r.timers.cutOff = old.timers.cutOff
	r.views.backoff = old.views.backoff
	r.views.calm = old.views.calm

	// As in a new view, the first primary is not blamed for the time that requests have already waited.
	r.timers.progressed(r.tick)
	r.timers.servingSince = r.serviceTime()
	r.views.executed = r.lastExec
	r.views.installed = r.tick
	r.views.noSuspicionSince = r.lastExec

	// The pending groups still use their peers' quotas. And a peer that has voted in any epoch must not pass as new if
	// it loses its disk.
	for i := range min(len(r.peers), len(old.peers)) {
		p := &r.peers[i]
		was := &old.peers[i]
		p.load = was.load
		p.watched = was.watched
		p.heardAt = was.heardAt
		p.hasVoted = was.hasVoted
	}
	r.inheritPace(&old)

	// The executor remembers which barriers have passed, so their numbers must not be used again.
	r.barriers = old.barriers
	r.dropBarriers()

	r.adoptStart(m)

	// A primary must not escape the operator's accusation by beginning an epoch that it leads again.
	if r.primary() == old.primary() {
		r.grounds.order = old.grounds.order
	}
	return nil
}

// newForEpoch returns a replica with an empty log and the configuration of an epoch that began with m.
func newForEpoch(c *Config, sign SignFunc, m *message.EpochStart) (*Replica, error) {
	next := *c
	settings := m.Epoch.Settings
	changed := settings != nil && (c.Current == nil || !bytes.Equal(settings, c.Current.Settings))
	if changed {
		if c.Reconfigure == nil {
			return nil, errors.New("this replica cannot change its settings")
		}

		var err error
		if next, err = c.Reconfigure(settings); err != nil {
			return nil, err
		}

		// These describe this process and its data, so they do not follow from the settings.
		next.Nonce = c.Nonce
		next.File = c.File
		next.Invited = c.Invited
		next.SetAside = c.SetAside
		if next.Sign != nil {
			sign = next.Sign
		}
	}

	next.sealed = c.followsSeal()
	next.Epoch = m.Number()
	next.Current = &m.Epoch
	next.First = m.State.N
	next.Fresh = false
	next.Incarnation = m.Epoch.Incarnation(int(c.Self)).Number
	next.Cheap = c.Cheap
	next.Overtakes = c.Overtakes
	return New(next, sign)
}

// adoptStart positions the log just after the state that the epoch began with.
func (r *Replica) adoptStart(m *message.EpochStart) {
	r.epoch.began = m

	// If every epoch began in view 0, a faulty replica 0 would regain the lead whenever somebody rejoined.
	r.view = protocol.FirstView(m.Number(), r.c.N, len(r.members))
	r.views.asked = r.view

	// The certificate that ended the previous epoch is the first stable checkpoint of this one.
	r.ckpt.stable = &m.Certificate
	r.ckpt.highestVote = m.State.N
	r.h = m.State.N
	r.lastCommitted = max(r.h, r.execSent)
	r.highest = r.lastCommitted
	r.awaited = r.lastCommitted
}
