package consensus

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// This file decides when a replica leaves its view (protocol.md section 7.2). A replica that asks for a view
// change alone cannot vote until the others follow, so whatever it holds against the primary, it only accuses it and
// keeps voting. Accusations spread like the votes in Bracha's broadcast: f+1 of them make every replica join in, and a
// quorum triggers the view change. During a view change, they concern the primary of the awaited view. [differs]

const (
	// shunFor is how long, in seconds, a replica that rejoined or was deposed is passed over as the primary at the
	// start of an epoch.
	shunFor = 600
	// maxLeniency is the maximum number of times that the allowance is doubled.
	maxLeniency = 5
	// leniencyFor is the number of seconds after which one doubling is undone.
	leniencyFor = 300
)

// An accusation records a replica's latest demand that a primary be replaced.
type accusation struct {
	// gen is the view whose primary was accused, plus one.
	gen uint64
	// at is the tick at which the accusation was last made. If this replica has withdrawn its own accusation, the field
	// holds the tick of the withdrawal instead.
	at uint64
	// stands is true until the accusation is withdrawn.
	stands bool
}

// grounds is what this replica itself holds against the primary. Each field is 0 if there is nothing.
type grounds struct {
	timer Cause // timer is a deadline that has passed. It is determined afresh on every tick.
	proof Cause // proof is a message that no correct primary sends. It counts until the view changes.
	order Cause // order is Dismissed if the operator wants the primary replaced. It counts for as long as that one leads.
}

// accuses reports whether this replica wants the primary replaced.
func (r *Replica) accuses() bool {
	a := &r.peers[r.c.Self].accusation
	return a.stands && a.gen == r.views.asked+1
}

// convict accuses the primary for the rest of its view.
func (r *Replica) convict(why Cause) {
	r.grounds.proof = why
	r.weighAccusations()
}

// onAccuse accuses the primary on the operator's behalf, from the next tick on. The operator names the replica, so that
// an order that comes too late does not hit its successor.
func (r *Replica) onAccuse(primary message.ReplicaID) {
	if r.normal() && !r.isPrimary() && int(primary) == r.primary() {
		r.grounds.order = Dismissed
	}
}

// countAccusers counts the replicas that have asked for a later view, or have made an accusation that satisfies ok.
func (r *Replica) countAccusers(ok func(accusation) bool) (count int) {
	for _, i := range r.members {
		last := r.peers[i].accusation
		viewChange := r.views.held[i].m
		accuses := last.gen == r.views.asked+1 && ok(last)
		hasLeft := viewChange != nil && viewChange.NewView > r.views.asked
		if accuses || hasLeft {
			count++
		}
	}
	return count
}

// weighAccusations makes, repeats or withdraws this replica's accusation, and leaves the view once a quorum accuses.
//
// An accusation counts for longer towards joining than towards leaving, and even if it has been withdrawn. On a timely
// network, the f+1 correct accusers that let one replica leave therefore make all other correct replicas join.
func (r *Replica) weighAccusations() {
	if !r.takesPart() {
		return
	}
	view := r.views.asked

	// One of any f+1 accusers is correct, so this replica joins them even if it has no grounds of its own.
	recent := r.countAccusers(func(a accusation) bool { return r.tick <= a.at+r.timeout() })
	was := r.accuses()
	is := r.grounds != grounds{} || recent > r.f
	if is && !was {
		r.event(Event{Kind: EvAccused, Replica: message.ReplicaID(r.primaryOf(view)), N: view, Cause: r.causeOfJoining()})
	}

	// An accusation expires, and may be lost, so it is repeated for as long as it stands. Every Pace carries the
	// sender's opinion, which is why an empty one is enough.
	own := &r.peers[r.c.Self].accusation
	if is != was || (is && r.tick >= own.at+r.retransmitAfter()) {
		*own = accusation{gen: view + 1, at: r.tick, stands: is}
		r.broadcastPace(message.Pace{})
	}

	// Leaving the view cannot be undone, so it takes a quorum.
	standing := r.countAccusers(func(a accusation) bool { return a.stands && r.tick <= a.at+r.timeout()/2 })
	if standing >= r.q {
		r.changeView(view+1, Joined)
	}
}

// causeOfJoining returns the best explanation that this replica has for following the others out of its view.
func (r *Replica) causeOfJoining() Cause {
	// The backups do not reach the debt limit at the same moment. One that is close to it assumes that the others have
	// found the primary too slow.
	why := Joined
	if r.normal() && r.isFallingShort() {
		why = TooSlow
	}

	return cmp.Or(r.grounds.proof, r.grounds.order, r.grounds.timer, why)
}

// noteDeposed is called as this replica abandons its view. If the primary is to blame, noteDeposed records that.
func (r *Replica) noteDeposed(why Cause) {
	if !r.normal() || !r.accuses() || why == PassedOver {
		return
	}

	// A primary is not told why it is replaced, so it assumes that it was too slow.
	if why == TooSlow || r.isPrimary() {
		r.pace.deposed.Add(r.tick, r.f+maxLeniency)
	}
	r.peers[r.primary()].pace.shunnedAt = r.tick + 1
}

// leniency returns the number of times that the allowance is doubled. If f+1 consecutive primaries were too slow,
// one of them was correct. The allowance is then too short for this cluster, and more view changes would not help.
func (r *Replica) leniency() int { return max(r.pace.deposed.Count-r.f, 0) }

// isShunned reports whether the primary should be passed over at the start of an epoch. The epoch number determines
// the first primary, and any replica can start an epoch by asking to rejoin. To keep a replica from taking the lead
// that way, a primary is replaced at once if it is among the last f that rejoined or were deposed.
// This does not keep a faulty replica from rejoining until another faulty one leads.
func (r *Replica) isShunned() bool {
	since := r.peers[r.primary()].pace.shunnedAt
	recent := since != 0 && r.tick <= since+shunFor*r.timers.second
	justBegun := r.pace.sawStart && r.tick-r.views.installed <= fairFactor*r.c.Timeout &&
		r.view < protocol.FirstView(r.c.Epoch, r.c.N, len(r.members))+uint64(r.f)
	if !recent || !justBegun {
		return false
	}

	// Only the last f are shunned, so that there are always correct replicas left to lead.
	later := slices.DeleteFunc(slices.Clone(r.members), func(i int) bool { return r.peers[i].pace.shunnedAt <= since })
	return len(later) < r.f
}

// inheritPace carries the measurements of the peers over from the previous epoch, and notes which peers rejoined.
func (r *Replica) inheritPace(old *Replica) {
	r.pace.stall = old.pace.stall
	r.pace.syncs = old.pace.syncs
	r.pace.trials = old.pace.trials
	r.pace.deposed = old.pace.deposed
	r.pace.sawStart = true

	// The links are the same as before, but opinions about the primary end with their epoch.
	for i := range r.peers {
		p := &r.peers[i]
		if i < len(old.peers) {
			was := &old.peers[i]
			p.trip = was.trip
			p.originUS = was.originUS
			p.pace = peerPace{
				trial:     was.pace.trial,
				padding:   was.pace.padding,
				shunnedAt: was.pace.shunnedAt,
			}
		}

		// A new nonce means that the peer has rejoined. It ranks after any primary that was deposed in this tick.
		if r.c.Current.Incarnation(i).Nonce != old.c.Current.Incarnation(i).Nonce {
			p.pace.shunnedAt = r.tick + 2
		}
	}
}
