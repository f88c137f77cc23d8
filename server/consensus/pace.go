package consensus

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// This file implements the pace check, in which the backups time the primary (docs/protocol.md section 8.2). While
// the cluster has work, each backup sends probes to the primary and to the other backups. The backups' answers
// determine how long the primary may take (allowance.go). Any time that the primary takes beyond that adds to its
// debt, and a backup accuses a primary whose debt is too high (accuse.go). Relayed requests are timed too
// (pacerequests.go).

const (
	// leastLateProbes is the smallest number of late probes that can bring lateFor to its limit.
	leastLateProbes = 10
	// punctualWeight is the number of clearly late probes that are offset by one probe that is not clearly late.
	punctualWeight = 4
	// doubtsForTrial is the number of consecutive doubtful probes that start a trial of the links.
	doubtsForTrial = 5
)

// pace is what a backup knows about the pace of the current primary.
type pace struct {
	gen         uint64 // gen is the value of Replica.gen in the view that the other fields describe.
	activeUntil uint64 // activeUntil is the tick until which probes are sent.
	executed    uint64 // executed is the value of lastExec at the last tick.

	arrived   uint64 // arrived is the number up to which all proposals have arrived.
	delivered work   // delivered is the total content of those proposals.
	fullAt    uint64 // fullAt is the last tick at which the primary had no room for more requests.

	before   work   // before is the value of delivered when the outstanding probe was sent to the primary.
	answered bool   // answered reports whether the primary has answered that probe.
	awaits   uint64 // awaits is the last number that the primary had proposed when it answered.
	request  timedRequest

	probeDebt, requestDebt uint64   // The debts are in fine steps.
	doubt                  uint64   // doubt is what the debts would be if no bytes were excused.
	lateFor                uint64   // lateFor is how long, in ticks, nearly all probes have been clearly late.
	lateBytes              uint64   // lateBytes is how many bytes the primary delivered when it was last late.
	doubtful               int      // doubtful counts the consecutive doubtful probes (see noteDoubtful).
	punctual               int      // punctual is the number of consecutive probes that were answered in time.
	turnaround             estimate // turnaround estimates how long the primary takes to answer a probe.

	accused  bool // accused reports whether this replica has told its peers that it accuses the primary.
	seconded bool // seconded reports whether f+1 replicas have accused the primary.

	// These fields are kept across views.
	trial   trial
	history history
}

// peerPace is what a replica knows about a peer's pace.
type peerPace struct {
	probe     lap
	nextAt    uint64   // nextAt is the tick at which to send the next probe, or to resend the outstanding one.
	answers   estimate // answers estimates how long the peer takes to answer a probe while it is a backup.
	trial     peerTrial
	gen       uint64 // gen is the view of the peer's last Pace, plus one. reach and slow refer to that view.
	reach     uint64 // reach is the allowance that the peer has measured, in fine steps.
	slow      bool   // slow reports whether the peer accuses the primary.
	shunnedAt uint64 // shunnedAt is roughly the tick at which the peer last rejoined or was deposed, or 0.
}

// A lap is a timed query that is waiting for its answer.
type lap struct {
	nonce  uint64 // nonce is 0 if no query is outstanding.
	sentAt uint64
}

// work measures the content of a set of proposals.
type work struct{ groups, requests, bytes uint64 }

func (w work) since(before work) work {
	return work{w.groups - before.groups, w.requests - before.requests, w.bytes - before.bytes}
}

// PaceInfo is a backup's assessment of the primary's pace. Durations are in ticks, and are zero until they have
// been measured.
type PaceInfo struct {
	Turnaround float64 // Turnaround is the moving mean of the time that the primary takes to answer a probe.
	Allowed    float64 // Allowed is how long it may take, not counting the time to send its proposals.
	Accused    bool    // Accused reports whether this replica wants the primary replaced.
}

// Pace returns this replica's assessment of the primary's pace.
func (r *Replica) Pace() PaceInfo {
	if !r.normal() || r.pace.gen != r.gen() {
		return PaceInfo{}
	}
	i := PaceInfo{Turnaround: float64(r.pace.turnaround.mean) / fine, Accused: r.pace.accused}
	if allowed := r.allowance(); allowed < unknown && !r.isPrimary() {
		i.Allowed = float64(allowed) / fine
	}
	return i
}

// checkPace times the primary, weighs the accusations and sends the probes that are due. It is called on every tick.
func (r *Replica) checkPace() {
	if !r.normal() || r.f == 0 {
		return
	}
	r.startPace()
	p := &r.pace
	if r.isAwaiting() || r.lastExec != p.executed || r.isShunned() {
		p.activeUntil, p.executed = r.tick+r.c.Timeout, r.lastExec
	}
	r.countProposals()
	// A replica that was itself stalled, or is cut off, cannot judge the others.
	if r.tick > p.activeUntil || r.timers.elapsed > max(r.c.RetryFirst, leastAllowance) || !r.hearsQuorum() {
		r.dropProbes()
		return
	}
	if !r.isPrimary() {
		r.timePrimary()
		r.timeRequest()
	}
	r.weighAccusations()
	r.sendProbes()
}

// startPace resets the measurements when the view changes, so that each primary starts without debt.
func (r *Replica) startPace() {
	if p := &r.pace; p.gen != r.gen() {
		*p = pace{gen: r.gen(), executed: r.lastExec, arrived: r.lastCommitted, trial: p.trial, history: p.history}
		r.dropProbes()
	}
}

// dropProbes abandons all open measurements.
func (r *Replica) dropProbes() {
	for i := range r.peers {
		r.peers[i].pace.probe = lap{}
	}
	r.pace.answered, r.pace.request.open = false, false
}

// countProposals adds up the proposals that have arrived, in order.
func (r *Replica) countProposals() {
	p, lim := &r.pace, &r.c.Limits
	p.arrived = max(p.arrived, r.h)
	for s := r.peek(p.arrived + 1); s != nil && (s.accepted || s.committed); s = r.peek(p.arrived + 1) {
		p.arrived++
		b := s.body(s.digest)
		if s.committed {
			b = s.body(s.committedDigest)
		}
		if b == nil {
			continue
		}
		p.delivered.groups += uint64(len(b.Groups))
		p.delivered.requests += uint64(b.Header.Count)
		p.delivered.bytes += uint64(len(b.Body))
		// If a group does not fit into a batch, that batch or the next one is more than half full.
		if 2*int(b.Header.Count) > lim.MaxBatch || 2*len(b.Body) > lim.MaxBatchBytes ||
			lim.Signed && 2*len(b.Groups) > message.MaxSignedGroups {
			p.fullAt = r.tick
		}
	}
	if r.waitsForCheckpoint() || r.freshBytes+lim.MaxBatchBytes > r.c.WindowBytes {
		p.fullAt = r.tick
	}
}

// waitsForCheckpoint reports whether a full window may be holding proposals up. It allows for the primary's low
// watermark differing from this replica's by one checkpoint interval.
func (r *Replica) waitsForCheckpoint() bool {
	return r.lastExec < r.h || r.pace.arrived+r.c.Interval >= r.h+r.c.Window
}

// understandsPace reports whether replica i is a voting peer that runs a release with Pace messages. Such a peer
// stamps its Status messages. Earlier releases know only version 0 of the rules, so above that version every voter
// qualifies. Otherwise a faulty primary could escape all probes by omitting the stamp.
func (r *Replica) understandsPace(i int) bool {
	return i != int(r.c.Self) && r.peers[i].votes && (r.peers[i].trip.stamp != 0 || r.c.RulesVersion > 0)
}

// sendProbes sends the probes that are due. It repeats outstanding ones, so that a lost message costs little time.
// The primary sends no probes, except to repeat an accusation.
func (r *Replica) sendProbes() {
	if r.isPrimary() && !r.pace.accused {
		return
	}
	for _, i := range r.members {
		p := &r.peers[i].pace
		if !r.understandsPace(i) || r.tick < p.nextAt && (p.probe.nonce != 0 || !r.isDueInDoubt(i)) {
			continue
		}
		if p.probe.nonce == 0 {
			p.probe = r.newLap(i, 0)
			if i == r.primary() {
				r.pace.before = r.pace.delivered
			}
		}
		p.nextAt = r.tick + r.c.RetryFirst
		r.sendPace(i, message.Pace{Ask: p.probe.nonce})
	}
}

// isDueInDoubt reports whether backup i should be probed ahead of its usual once-a-second schedule. Backups are
// probed more often while the primary is in doubt, since whatever slows it down may be affecting all replicas.
func (r *Replica) isDueInDoubt(i int) bool {
	inDoubt := r.pace.doubt > 0 || r.pace.accused
	return inDoubt && i != r.primary() && r.tick >= r.peers[i].pace.probe.sentAt+r.c.RetryFirst
}

// newLap starts a timed query to a peer. The peer cannot predict the nonce, so it cannot answer in advance and
// appear closer than it is.
func (r *Replica) newLap(to int, kind uint64) lap {
	seed := make([]byte, 0, 32)
	for _, x := range [...]uint64{r.c.Nonce, r.tick, uint64(to), kind} {
		seed = crypto.AppendU64(seed, x)
	}
	sum := sha256.Sum256(seed)
	return lap{nonce: binary.BigEndian.Uint64(sum[:]) | 1, sentAt: r.tick}
}

// sendPace adds this replica's current opinion of the primary to m, and sends it.
func (r *Replica) sendPace(to int, m message.Pace) {
	m.View = r.view
	switch {
	case !r.normal() || r.pace.gen != r.gen():
	case r.isPrimary():
		m.Slow, m.Proposed = r.pace.accused, r.lastProposed
	default:
		m.Slow = r.pace.accused
		if own, limit := r.measuredAllowance(); limit < unknown {
			m.Reach = min(own, limit)
		}
	}
	r.send(to, &m)
}

// onPace handles a Pace, which may carry a probe to answer, an answer to this replica's probe, and the peer's
// opinion of the primary.
func (r *Replica) onPace(from message.ReplicaID, m *message.Pace) {
	i, p := int(from), &r.peers[from].pace
	switch {
	case m.Ask == 0 || !r.hasVote(r.c.Self):
	case m.Trial > 0:
		r.answerTrial(i, m)
	default:
		r.sendPace(i, message.Pace{Echo: m.Ask})
	}
	if len(m.Padding) == 0 { // An answer with padding may have been overtaken by a newer opinion.
		p.gen, p.reach, p.slow = m.View+1, min(m.Reach, unknown), m.Slow
	}
	if !r.normal() || r.f == 0 {
		return
	}
	r.startPace()
	switch {
	case m.Echo == 0:
	case m.Echo == p.trial.nonce:
		r.onTrialAnswer(i, m)
	case m.Echo != p.probe.nonce:
	case i != r.primary():
		p.answers.add(r.tick - p.probe.sentAt)
		p.probe.nonce, p.nextAt = 0, r.tick+r.timers.second
	case !r.pace.answered:
		// The answer counts only once everything that the primary had proposed before it has arrived. Otherwise the
		// primary could answer promptly while holding back some or all of its proposals.
		r.pace.answered, r.pace.awaits = true, max(r.awaited, m.Proposed)
		r.countProposals()
		r.timePrimary()
	}
	if m.Slow {
		r.weighAccusations()
	}
}

// timePrimary closes the probe to the primary if it is complete or far overdue, and charges the delay.
func (r *Replica) timePrimary() {
	p, peer := &r.pace, &r.peers[r.primary()].pace
	if peer.probe.nonce == 0 {
		return
	}
	took := r.tick - peer.probe.sentAt
	complete := p.answered && p.arrived >= p.awaits
	if !complete && took < r.c.Timeout {
		return
	}
	allowed := r.allowance()
	if !complete && took*fine < r.c.Timeout*fine+min(allowed, r.c.MaxTimeout*fine) {
		return
	}
	// The missing proposals may lie beyond this replica's window.
	blocked := p.answered && !complete && r.waitsForCheckpoint()
	// The pause makes probes as frequent as the requests of a client that sends one at a time. The debt therefore
	// weighs stalls against good periods in the same way as that client's throughput does.
	peer.probe.nonce, peer.nextAt, p.answered = 0, r.tick+min(wholeTicks(allowed), r.timers.second), false
	p.turnaround.add(took)
	if allowed >= unknown || blocked {
		return
	}
	w := p.delivered.since(p.before)
	processing := min(w.processing(), r.c.Timeout*fine/4) // A faulty primary could pad its batches with duplicates.
	strict := r.chargeDelay(&p.probeDebt, took*fine, allowed, processing, w.bytes, r.c.Timeout*fine)
	r.notePunctual(strict)
	hadRoom := p.fullAt < peer.probe.sentAt
	r.noteDoubtful(hadRoom && took*fine > r.clearlyLate(allowed, processing, 0), w.bytes)
	r.noteLate(hadRoom && took*fine > r.clearlyLate(allowed, processing, w.bytes), peer.nextAt-peer.probe.sentAt)
}

// noteDoubtful records whether a probe was doubtful, meaning that only the volume of data that the primary delivered
// could excuse its delay. Until the links have had a trial, even a few bytes excuse almost any delay, so a run of
// doubtful probes starts a trial.
func (r *Replica) noteDoubtful(doubtful bool, bytes uint64) {
	p := &r.pace
	p.doubtful++
	if !doubtful {
		p.doubtful = 0
	}
	if p.doubtful >= doubtsForTrial {
		r.startTrial(bytes)
	}
}

// clearlyLate returns the time beyond which the delay of an answer cannot be explained by the distance, by the work
// that the primary delivered, or by the coarseness of the clock.
func (r *Replica) clearlyLate(allowed, processing, bytes uint64) uint64 {
	delivery := r.deliveryTime(bytes)
	delivery -= min(delivery, r.trialError(bytes))
	return max(allowed+allowed/8+fine, allowed/2+processing+delivery) << r.leniency()
}

// noteLate records whether a probe was clearly late. ticks is the duration of the probe, including the pause after
// it.
//
// The debt must tolerate stalls, so it takes half a minute to expose a primary that is always late by a moderate
// amount. lateFor exposes such a primary sooner. Because it ignores the size of a delay, neither stalls nor
// scattered delays add much to it.
func (r *Replica) noteLate(late bool, ticks uint64) {
	p := &r.pace
	ticks = min(ticks, max(r.lateLimit()/leastLateProbes, 1))
	if late {
		p.lateFor = min(p.lateFor+ticks, 2*r.lateLimit())
	} else {
		p.lateFor -= min(p.lateFor, punctualWeight*ticks)
	}
}

// lateLimit returns the value of lateFor at which the primary is accused.
func (r *Replica) lateLimit() uint64 { return 5 * r.c.Timeout / 2 }

// chargeDelay adds to debt the amount by which took exceeds allowed, but no more than most. If took is less than
// allowed, the debt shrinks. Time that the primary spent processing and sending proposals is excused. chargeDelay
// reports whether the primary would have been on time without any leniency.
func (r *Replica) chargeDelay(debt *uint64, took, allowed, processing, bytes, most uint64) bool {
	add := func(to *uint64, allowed uint64) {
		allowed <<= r.leniency()
		sum := *to + min(took, allowed+most)
		*to = min(sum-min(sum, allowed), 2*r.debtLimit())
	}
	// Half of the allowance is for the distance, and half for what the processor and the link add.
	add(&r.pace.doubt, max(allowed, allowed/2+processing))
	excused := max(allowed, allowed/2+processing+r.deliveryTime(bytes))
	add(debt, excused)
	if took > allowed {
		r.pace.lateBytes = bytes
		if r.pace.doubt >= r.debtLimit()/4 {
			r.startTrial(bytes)
		}
	}
	return took <= excused
}

// debtLimit returns the debt at which the primary is accused. It is more than a single stall can cause.
func (r *Replica) debtLimit() uint64 { return 3 * r.c.Timeout * fine / 2 }
