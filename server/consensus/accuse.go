package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// This file decides when to replace a primary that is slow but still makes progress (docs/protocol.md section 8.2).
// A replica that asks for a view change alone cannot vote until the others follow, so at first it only accuses the
// primary and keeps voting. Accusations spread like the votes in Bracha's broadcast: f+1 of them make every replica
// join in, and a quorum triggers the view change.

const (
	// shunFor is how long, in seconds, a replica that rejoined or was deposed is passed over as the primary at the
	// start of an epoch.
	shunFor = 600
	// enoughPunctual is how many consecutive probes a primary must answer in time to show that the allowance can be
	// met.
	enoughPunctual = 32
	// maxLeniency is the maximum number of times that the allowance is doubled.
	maxLeniency = 5
	// leniencyFor is the number of seconds after which one doubling is undone.
	leniencyFor = 300
)

// history is what a replica remembers of earlier primaries.
type history struct {
	deposed   int    // deposed is the number of consecutive primaries that were replaced for being too slow.
	deposedAt uint64 // deposedAt is the tick at which deposed was last raised or decayed.
	sawStart  bool   // sawStart reports whether the current epoch began while this replica was running.
}

// weighAccusations accuses the primary if this replica has a reason of its own or f+1 replicas accuse it, and
// abandons the view once a quorum does. A replica that has asked for a later view counts as an accuser.
func (r *Replica) weighAccusations() {
	p := &r.pace
	own := max(p.probeDebt, p.requestDebt) >= r.debtLimit() || p.lateFor >= r.lateLimit() || r.isShunned()
	others := 0
	for _, i := range r.members {
		peer, asked := &r.peers[i].pace, r.views.held[i].m
		if i != int(r.c.Self) && (peer.slow && peer.gen == r.gen() || asked != nil && asked.NewView > r.view) {
			others++
		}
	}
	p.seconded = p.seconded || others > r.f || own && others == r.f
	if accused := own || p.seconded; accused != p.accused {
		p.accused = accused
		if accused {
			r.event(Event{Kind: EvAccused, Replica: message.ReplicaID(r.primary()), N: r.view})
		}
		for _, i := range r.members {
			if r.understandsPace(i) {
				r.sendPace(i, message.Pace{})
			}
		}
	}
	if p.seconded && others+1 >= r.q {
		r.suspect(r.causeOfAccusation())
	}
}

func (r *Replica) causeOfAccusation() Cause {
	if r.isShunned() {
		return PassedOver
	}
	return TooSlow
}

// noteDeposed is called as this replica abandons its view. If the primary is to blame, noteDeposed records that.
func (r *Replica) noteDeposed(why Cause) {
	if !r.normal() {
		return
	}
	if why == Joined && r.pace.gen == r.gen() && r.pace.seconded {
		why = r.causeOfAccusation()
	}
	switch why {
	case TooSlow:
		h := &r.pace.history
		h.deposed, h.deposedAt = min(h.deposed+1, r.f+maxLeniency), r.tick
	case NoProgress, Starved, BadProposal:
	default:
		return
	}
	r.peers[r.primary()].pace.shunnedAt = r.tick + 1
}

// leniency returns the number of times that the allowance is doubled. If f+1 consecutive primaries were too slow,
// one of them was correct. The allowance is then too short for this cluster, and more view changes would not help.
func (r *Replica) leniency() int { return max(r.pace.history.deposed-r.f, 0) }

// notePunctual records whether the primary answered a probe in time. It withdraws all leniency once a primary has
// shown that it needs none. Otherwise the leniency decays gradually as time passes.
func (r *Replica) notePunctual(inTime bool) {
	p, h := &r.pace, &r.pace.history
	p.punctual++
	if !inTime {
		p.punctual = 0
	}
	switch {
	case p.punctual >= enoughPunctual:
		h.deposed = 0
	case h.deposed > 0 && r.tick-h.deposedAt >= leniencyFor*r.timers.second:
		h.deposed, h.deposedAt = h.deposed-1, r.tick
	}
}

// isShunned reports whether the primary should be passed over at the start of an epoch. The epoch number determines
// the first primary, and any replica can start an epoch by asking to rejoin. To keep a replica from taking the lead
// that way, a primary is replaced immediately if it is among the last f replicas that rejoined or were deposed.
func (r *Replica) isShunned() bool {
	since := r.peers[r.primary()].pace.shunnedAt
	if since == 0 || !r.pace.history.sawStart || r.tick > since+shunFor*r.timers.second ||
		r.tick-r.views.installed > fairFactor*r.c.Timeout ||
		r.view >= protocol.FirstView(r.c.Epoch, r.c.N, len(r.members))+uint64(r.f) {
		return false
	}
	later := 0
	for _, i := range r.members {
		if r.peers[i].pace.shunnedAt > since {
			later++
		}
	}
	return later < r.f
}

// inheritPace carries the measurements of the peers over from the previous epoch, and notes which peers rejoined.
func (r *Replica) inheritPace(old *Replica) {
	r.pace.trial, r.pace.history = old.pace.trial, old.pace.history
	r.pace.history.sawStart = true
	for i := range r.peers {
		p := &r.peers[i]
		if i < len(old.peers) {
			was := &old.peers[i]
			p.trip, p.pace = was.trip, peerPace{answers: was.pace.answers, trial: was.pace.trial, shunnedAt: was.pace.shunnedAt}
		}
		if r.c.Current.Incarnation(i).Nonce != old.c.Current.Incarnation(i).Nonce {
			p.pace.shunnedAt = r.tick + 2 // Rank this peer after any primary that was deposed in this tick.
		}
	}
}
