package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// How replicas agree to replace a primary that still makes progress. A replica that asks for a view alone cannot
// vote until the others follow, so it only accuses the primary at first, and goes on voting. The accusations
// spread like the votes of Bracha's broadcast: f+1 make every replica accuse, and a quorum makes it change the view.

const (
	// shunFor is the number of seconds for which a replica that rejoined, or was deposed, is passed over when
	// an epoch begins.
	shunFor = 600
	// enoughPunctual is the number of probes in a row by which a primary shows that the allowance can be met.
	enoughPunctual = 32
	// maxLeniency bounds how often the allowance is doubled.
	maxLeniency = 5
	// leniencyFor is the number of seconds after which one doubling is taken back.
	leniencyFor = 300
)

// history is what a replica remembers of earlier primaries.
type history struct {
	deposed   int    // deposed is the number of primaries in a row that were replaced as too slow.
	deposedAt uint64 // deposedAt is the tick at which it last changed.
	sawStart  bool   // sawStart reports that the present epoch began while this replica was running.
}

// weighAccusations accuses the primary if there is a reason, and gives up the view if a quorum does.
func (r *Replica) weighAccusations() {
	p := &r.pace
	own := max(p.probeDebt, p.requestDebt) >= r.debtLimit() || r.isShunned()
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

// noteDeposed remembers the primary of the view that this replica is about to give up.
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

// leniency returns how often the allowance is doubled. Of f+1 primaries in a row that were too slow, one
// was correct: the allowance is too short for this cluster, and more view changes would not help.
func (r *Replica) leniency() int { return max(r.pace.history.deposed-r.f, 0) }

// notePunctual takes the leniency back once a primary does not need it, and step by step as time passes.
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

// isShunned reports whether the primary is passed over at the start of an epoch. The epoch's number determines
// its first primary, and any replica can begin an epoch by asking to rejoin. It must not gain the lead by
// that, so the last f replicas that rejoined or were deposed are replaced at once.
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

// inheritPace keeps what the epoch before has shown of the peers, and notes which of them have rejoined.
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
			p.pace.shunnedAt = r.tick + 2 // later than a primary that was deposed in this tick
		}
	}
}
