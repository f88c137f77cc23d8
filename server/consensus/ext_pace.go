package consensus

import (
	"cmp"

	"github.com/pbft-go/pbft/internal/replica/flow"
	"github.com/pbft-go/pbft/server/message"
)

// This file implements the pace check, in which the backups time the primary (flow-control.md section 8.2). While
// the cluster has work, each backup sends probes to the primary and to the other backups. The backups' answers
// determine how long the primary may take (ext_allowance.go).
//
// The time from one probe to the next is a lap. A late lap adds to the primary's debt in proportion to its length, and
// any other lap pays the debt off. The debt thus grows if the primary is late for more than a third of the time.
//
// The check finds a primary that is slow by accident. A malicious one can answer probes promptly and still let requests
// wait, up to the deadlines in ext_suspicion.go.

// lateWeight is how many ticks of debt each tick of a late lap adds. A tick of any other lap pays off one.
const lateWeight = 2

// pace is what a backup knows about the pace of the current primary.
type pace struct {
	gen         uint64 // gen is the value of Replica.gen in the view that the other fields describe.
	activeUntil uint64 // activeUntil is the tick until which probes are sent.
	executed    uint64 // executed is the value of lastExec at the last tick.

	arrived   uint64 // arrived is the number up to which all proposals have arrived.
	delivered work   // delivered is what has arrived since the outstanding probe was sent to the primary.
	answered  bool   // answered reports whether the primary has answered that probe.
	awaits    uint64 // awaits is the last number that the primary had proposed when it answered.

	debt       uint64        // debt is the primary's debt, in ticks.
	doubt      uint64        // doubt adds up the ticks of the laps that only a slow link could excuse.
	turnaround flow.Estimate // turnaround estimates how long the primary takes to answer a probe.

	// These fields are kept across views.
	trials   flow.Throttle // trials limits how often a trial of the links starts.
	deposed  flow.Failures // deposed counts the primaries that were replaced for being too slow.
	sawStart bool          // sawStart reports whether the current epoch began while this replica was running.
}

// peerPace is what a replica knows about a peer's pace.
type peerPace struct {
	probe     flow.Lap
	nextAt    uint64        // nextAt is the tick at which to send the next probe, or to resend the outstanding one.
	answers   flow.Estimate // answers estimates how long the peer takes to answer a probe while it is a backup.
	trial     flow.Trial
	padding   flow.Budget // padding limits what the peer is sent for its own trials.
	gen       uint64      // gen is the view of the peer's last Pace, plus one. reach refers to that view.
	reach     uint64      // reach is the allowance that the peer has measured, in fine steps.
	shunnedAt uint64      // shunnedAt is roughly the tick at which the peer last rejoined or was deposed, or 0.
}

// work holds the size of a set of batches, and the time, in fine steps, that they may take on top of their transfer.
type work struct{ bytes, time uint64 }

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

	info := PaceInfo{Turnaround: float64(r.pace.turnaround.Mean) / fine, Accused: r.accuses()}
	if allowed := r.allowance(); allowed < unknown && !r.isPrimary() {
		info.Allowed = float64(allowed) / fine
	}
	return info
}

// checkPace times the primary and sends the probes that are due. It is called on every tick.
func (r *Replica) checkPace() {
	if !r.normal() || r.f == 0 {
		return
	}
	r.startPace()

	// Probing stops one timeout after the last work, so that an idle cluster stays quiet.
	p := &r.pace
	if r.isAwaiting() || r.lastExec != p.executed {
		p.activeUntil = r.tick + r.c.Timeout
		p.executed = r.lastExec
	}

	stalled := r.timers.elapsed > max(r.c.RetryFirst, leastAllowance)
	switch {
	case r.isShunned():
		r.grounds.timer = PassedOver
	case r.isPrimary() || r.tick > p.activeUntil || stalled || !r.heardQuorumWithin(r.timeout()/2):
		r.dropProbes() // A replica that was itself stalled, or is cut off, cannot judge the others.
	default:
		r.timePrimary()
		r.sendProbes()
		if p.debt >= r.debtLimit() {
			r.grounds.timer = TooSlow
		}
	}
}

// startPace resets the measurements when the view changes, so that each primary starts without debt.
func (r *Replica) startPace() {
	if p := &r.pace; p.gen != r.gen() {
		*p = pace{
			gen:      r.gen(),
			executed: r.lastExec,
			arrived:  r.lastCommitted,
			trials:   p.trials,
			deposed:  p.deposed.NextParty(),
			sawStart: p.sawStart,
		}
		r.dropProbes()
	}
}

// dropProbes abandons all outstanding probes. A trial that is under way continues.
func (r *Replica) dropProbes() {
	for i := range r.peers {
		r.peers[i].pace.probe = flow.Lap{}
	}
	r.pace.answered = false
}

// countProposals adds up the proposals that have arrived, in order.
func (r *Replica) countProposals() {
	p := &r.pace
	p.arrived = max(p.arrived, r.h)

	for s := r.peek(p.arrived + 1); s != nil && (s.accepted || s.committed); s = r.peek(p.arrived + 1) {
		p.arrived++
		if b := cmp.Or(s.body(s.committedDigest), s.body(s.digest)); b != nil {
			p.delivered.bytes += uint64(len(b.Body))
			p.delivered.time += processingTime(b)
		} else {
			p.delivered.bytes += uint64(r.bodySize) // Only the digest is known, so the size is an estimate.
		}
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
	return i != int(r.c.Self) && r.peers[i].votes && (r.peers[i].trip.Stamps() || r.c.RulesVersion > 0)
}

// sendProbes sends the probes that are due. It repeats outstanding ones, so that a lost message costs little time.
func (r *Replica) sendProbes() {
	for _, i := range r.members {
		if !r.understandsPace(i) {
			continue
		}

		p := &r.peers[i].pace
		outstanding := p.probe.Nonce != 0
		due := r.tick >= p.nextAt || (!outstanding && r.isDueInDoubt(i))
		if !due {
			continue
		}

		// A repeated probe keeps its nonce and its starting time, so the primary gains nothing by ignoring one.
		if !outstanding {
			p.probe = flow.NewLap(r.c.Nonce, r.tick, i, 0)
			if i == r.primary() {
				r.pace.delivered = work{}
			}
		}

		p.nextAt = r.tick + r.timers.poll
		r.sendPace(i, message.Pace{Ask: p.probe.Nonce})
	}
}

// isDueInDoubt reports whether backup i should be probed ahead of its usual once-a-second schedule. Backups are
// probed more often while the primary is in doubt, since whatever slows it down may be affecting all replicas.
func (r *Replica) isDueInDoubt(i int) bool {
	return r.pace.debt > 0 && i != r.primary() && r.tick >= r.peers[i].pace.probe.SentAt+r.timers.poll
}

// sendPace adds this replica's current opinion of the primary to m, and sends it.
func (r *Replica) sendPace(to int, m message.Pace) {
	m.View = r.views.asked
	m.Slow = r.takesPart() && r.accuses()

	// The primary says which proposals the receiver should have by now. A backup shares its allowance instead, since
	// the receiver cannot measure the distances between other backups.
	if r.normal() && r.isPrimary() {
		m.Proposed = r.lastProposed
	} else if own, limit := r.measuredAllowance(); r.normal() && limit < unknown {
		m.Reach = min(own, limit)
	}

	r.send(to, &m)
}

// broadcastPace sends m to every voting peer that understands it.
func (r *Replica) broadcastPace(m message.Pace) {
	for _, i := range r.members {
		if r.understandsPace(i) {
			r.sendPace(i, m)
		}
	}
}

// onPace handles a Pace, which may carry a probe to answer, an answer to this replica's probe, and the peer's
// opinion of the primary.
func (r *Replica) onPace(from message.ReplicaID, m *message.Pace) {
	sender := int(from)
	peer := &r.peers[from].pace

	// A probe is answered whatever view its sender is in.
	switch {
	case m.Ask == 0 || !r.hasVote(r.c.Self):
	case m.Trial > 0:
		r.answerTrial(sender, m)
	default:
		r.sendPace(sender, message.Pace{Echo: m.Ask})
	}

	// Each Pace replaces the peer's previous opinion, so one without an accusation is a withdrawal. An answer with
	// padding is the exception, because a newer opinion may have overtaken it.
	if len(m.Padding) == 0 {
		peer.gen = m.View + 1
		peer.reach = min(m.Reach, unknown)
		r.peers[sender].accusation.stands = false
		if m.Slow {
			r.peers[sender].accusation = accusation{gen: m.View + 1, at: r.tick, stands: true}
			r.weighAccusations()
		}
	}

	if !r.normal() || r.f == 0 {
		return
	}
	r.startPace()

	// The primary announces a large proposal so that it is not taken for lost while it is in transit. The claim extends
	// deadlines, so it is believed only up to the size of a valid batch.
	if sender == r.primary() {
		r.bodySize = max(r.bodySize, int(min(m.Sending, uint32(r.c.Limits.MaxBatchBytes))))
	}

	switch {
	case m.Echo == 0 || (m.Echo != peer.trial.Nonce && m.Echo != peer.probe.Nonce):
		// The message answers nothing that is outstanding.
	case m.Echo == peer.trial.Nonce:
		r.onTrialAnswer(sender, m)
	case sender != r.primary():
		// A trial's own traffic delays the backups' answers, which must not raise the primary's allowance.
		if !peer.answers.Known || r.tick > peer.trial.SentAt+r.c.Timeout/4 {
			peer.answers.Add(r.tick - peer.probe.SentAt)
		}
		peer.probe.Nonce = 0
		peer.nextAt = r.tick + r.timers.second
	case !r.pace.answered:
		// The answer counts only once everything that the primary had proposed before it has arrived. Otherwise the
		// primary could answer promptly while holding back some or all of its proposals.
		r.pace.answered = true
		r.pace.awaits = max(r.awaited, m.Proposed)
		r.timePrimary()
	}
}

// timePrimary closes the probe to the primary if it is complete or far overdue, and charges its lap.
func (r *Replica) timePrimary() {
	r.countProposals()

	p := &r.pace
	primary := &r.peers[r.primary()].pace
	if primary.probe.Nonce == 0 {
		return
	}

	// An incomplete probe has to end at some point, or a primary could stay out of debt by never answering.
	took := r.tick - primary.probe.SentAt
	allowed := r.allowance()
	complete := p.answered && p.arrived >= p.awaits
	if !complete && took < r.c.Timeout+min(flow.WholeTicks(allowed), r.c.MaxTimeout)+r.grace(r.bytesUnderWay()) {
		return
	}

	// The missing proposals may lie beyond this replica's window, which is not the primary's fault. Such a lap ends
	// without a verdict, as does one for which there is no allowance yet.
	blocked := p.answered && !complete && r.waitsForCheckpoint()
	primary.probe.Nonce = 0
	primary.nextAt = r.tick + min(flow.WholeTicks(allowed), r.timers.second)
	p.answered = false
	p.turnaround.Add(took)
	if allowed >= unknown || blocked {
		return
	}

	// Half of the allowance is for the distance, and half for what the processor and the link add. A busy primary may
	// claim the work that it has delivered in place of the second half.
	excuse := p.delivered
	excuse.time = allowed/2 + min(excuse.time, r.c.Timeout*fine/4)
	allowed += allowed/8 + fine // Probes are timed in whole ticks.

	// Leniency is withdrawn once the primary no longer needs it, so this verdict ignores it.
	punctual := took*fine <= max(allowed, excuse.time+r.deliveryTime(excuse.bytes))
	p.deposed.Answer(r.tick, leniencyFor*r.timers.second, punctual)

	// The lap is late only if neither the allowance nor the work explains it.
	length := primary.nextAt - primary.probe.SentAt
	late := took*fine > allowed<<r.leniency() && r.isLate(took, excuse, length)
	r.charge(length, late)
}

// isLate reports whether took is more ticks than w explains. Until the links have had a trial, even a few bytes explain
// almost any delay, so it starts one if laps keep needing that excuse. length is the length of the lap.
// A primary that has fallen silent is not worth a trial, whose traffic would only delay the view change.
func (r *Replica) isLate(took uint64, w work, length uint64) bool {
	steps := (took * fine) >> r.leniency()

	// The rate of the links matters only if the delay is too long for the fastest link, but not for the slowest.
	slowestDelivery := linkFactor * w.bytes * fine / flow.UntriedRate
	if steps > w.time && steps <= w.time+slowestDelivery {
		r.pace.doubt += length
	}

	if r.pace.doubt >= r.c.Timeout/4 && r.tick <= r.peers[r.primary()].heardAt+r.c.Timeout/8 {
		r.pace.doubt = 0
		r.startTrial()
	}

	return steps > w.time+r.deliveryTime(w.bytes)
}

// charge raises the debt for a late lap of the given length, and lowers it for any other. A single lap is never enough
// for an accusation.
func (r *Replica) charge(ticks uint64, late bool) {
	p := &r.pace
	limit := r.debtLimit()

	// The debt may exceed the limit, so that an accusation outlasts a few punctual laps. It is capped, so that a
	// primary that has recovered can soon pay it off.
	if late {
		p.debt = min(p.debt+min(lateWeight*ticks, limit*2/3), limit*3/2)
	} else {
		p.debt -= min(p.debt, ticks)
	}
}

// debtLimit returns the debt at which the primary is accused. It corresponds to two timeouts of unbroken lateness.
func (r *Replica) debtLimit() uint64 { return 2 * lateWeight * r.c.Timeout }
