package consensus

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/message"
)

// How backups time the primary (docs/protocol.md 8.2). While the cluster has work, each backup sends
// probes to the primary and to the other backups. The answers of the backups tell it how long the
// primary may take (allowance.go). Whatever the primary takes beyond that adds to its debt, and a backup
// accuses a primary whose debt is too high (accuse.go). Relayed requests are timed too (pacerequests.go).

// pace is what a backup knows of the pace of the present primary.
type pace struct {
	gen         uint64 // gen is that of the view which the other fields describe.
	activeUntil uint64 // activeUntil is the tick until which probes are sent.
	executed    uint64 // executed is lastExec at the last tick.

	arrived   uint64 // arrived is the number up to which all proposals have arrived.
	delivered work   // delivered is the sum of these proposals.
	fullAt    uint64 // fullAt is the last tick at which the primary had no room for more requests.

	before   work   // before is what was delivered when the open probe was sent to the primary.
	answered bool   // answered reports that the primary has answered that probe.
	awaits   uint64 // awaits is the last number that it had proposed by then.
	request  timedRequest

	probeDebt, requestDebt uint64 // The debts are in fine steps.
	doubt                  uint64 // doubt is what the debts would be if no bytes were excused.
	lateBytes              uint64 // lateBytes is what the primary delivered the last time that it was late.
	punctual               int    // punctual is the number of probes in a row that were answered in time.
	turnaround             estimate

	accused  bool // accused is what the peers were last told.
	seconded bool // seconded reports that f+1 replicas have accused the primary.

	// These fields outlast the view.
	trial   trial
	history history
}

// peerPace is what a replica knows of a peer's pace.
type peerPace struct {
	probe     lap
	nextAt    uint64 // nextAt is the tick at which the next probe is sent, or the open one is sent again.
	answers   estimate
	trial     peerTrial
	gen       uint64 // gen is that of the view in the peer's last Pace, to which reach and slow refer.
	reach     uint64
	slow      bool
	shunnedAt uint64 // shunnedAt is the tick at which the peer last rejoined or was deposed, or 0.
}

// lap is a question that awaits its answer.
type lap struct {
	nonce  uint64 // nonce is 0 if no question is open.
	sentAt uint64
}

// work is the content of some proposals.
type work struct{ groups, requests, bytes uint64 }

func (w work) since(before work) work {
	return work{w.groups - before.groups, w.requests - before.requests, w.bytes - before.bytes}
}

// PaceInfo is a backup's view of the primary's pace, in ticks. It is zero while nothing has been measured.
type PaceInfo struct {
	Turnaround float64 // Turnaround is the moving mean of the time that the primary takes to answer a probe.
	Allowed    float64 // Allowed is what it may take, apart from the time for the proposals that it sends.
	Accused    bool    // Accused reports that this replica wants the primary replaced.
}

// Pace returns this replica's view of the primary's pace.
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

// checkPace is called at each tick.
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
	// A replica that was stopped itself, or is cut off, learns nothing about the others.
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

// startPace gives the primary of a new view a clean record.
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

// waitsForCheckpoint reports whether the window may be what holds proposals up. The primary's low watermark
// can differ from this replica's by an interval.
func (r *Replica) waitsForCheckpoint() bool {
	return r.lastExec < r.h || r.pace.arrived+r.c.Interval >= r.h+r.c.Window
}

// understandsPace reports whether a replica is a peer that votes, and that runs a release with Pace messages.
// Earlier releases know only version 0 of the rules. Above that version the peer's word does not count, or a
// faulty primary could escape all probes by leaving the stamp out.
func (r *Replica) understandsPace(i int) bool {
	return i != int(r.c.Self) && r.peers[i].votes && (r.peers[i].trip.stamp != 0 || r.c.RulesVersion > 0)
}

// sendProbes sends the probes that are due. An open one is repeated, so that a lost message costs little time.
// The primary sends none, except to repeat an accusation.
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

// isDueInDoubt reports whether a backup must be measured sooner than once a second. That is so while the primary is
// in doubt, since the cause may be one that slows all replicas down.
func (r *Replica) isDueInDoubt(i int) bool {
	inDoubt := r.pace.doubt > 0 || r.pace.accused
	return inDoubt && i != r.primary() && r.tick >= r.peers[i].pace.probe.sentAt+r.c.RetryFirst
}

// newLap opens a question to a peer. The peer cannot predict the nonce, so it cannot answer ahead of time
// and seem nearer than it is.
func (r *Replica) newLap(to int, kind uint64) lap {
	seed := make([]byte, 0, 32)
	for _, x := range [...]uint64{r.c.Nonce, r.tick, uint64(to), kind} {
		seed = crypto.AppendU64(seed, x)
	}
	sum := sha256.Sum256(seed)
	return lap{nonce: binary.BigEndian.Uint64(sum[:]) | 1, sentAt: r.tick}
}

// sendPace sends a Pace with this replica's present opinion.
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

// onPace answers a peer's probe, and takes its answer and its opinion.
func (r *Replica) onPace(from message.ReplicaID, m *message.Pace) {
	i, p := int(from), &r.peers[from].pace
	switch {
	case m.Ask == 0 || !r.hasVote(r.c.Self):
	case m.Trial > 0:
		r.answerTrial(i, m)
	default:
		r.sendPace(i, message.Pace{Echo: m.Ask})
	}
	if len(m.Padding) == 0 { // an answer with padding may have been overtaken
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
		// The answer counts once all that the primary had proposed before is here. So it cannot answer
		// promptly and hold its proposals back, or some of them.
		r.pace.answered, r.pace.awaits = true, max(r.awaited, m.Proposed)
		r.countProposals()
		r.timePrimary()
	}
	if m.Slow {
		r.weighAccusations()
	}
}

// timePrimary closes the probe to the primary if it is complete, or far too late.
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
	blocked := p.answered && !complete && r.waitsForCheckpoint() // the proposals may lie beyond this replica's window
	// The pause makes the probes as frequent as the requests of a client that sends one at a time. So
	// the debt weighs a stall against the good times as that client's throughput does.
	peer.probe.nonce, peer.nextAt, p.answered = 0, r.tick+min(wholeTicks(allowed), r.timers.second), false
	p.turnaround.add(took)
	if allowed >= unknown || blocked {
		return
	}
	w := p.delivered.since(p.before)
	processing := min(w.processing(), r.c.Timeout*fine/4) // a faulty primary could pad its batches with duplicates
	strict := r.chargeDelay(&p.probeDebt, took*fine, allowed, processing, w.bytes, r.c.Timeout*fine)
	r.notePunctual(strict)
}

// chargeDelay adds to a debt how much longer than allowed something took, but no more than most. If it took less,
// the debt shrinks. Time in which the primary processed and sent proposals is excused. It reports whether
// the primary was in time without any leniency.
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
