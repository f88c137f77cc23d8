package consensus

import "math"

// Where clients have keys, a name with far more pending requests than any other is called a flood. The primary
// limits the rate at which it orders a flood while other names have requests too (docs/protocol.md section 4.2).
//
// Round robin alone does not protect the others from a name with thousands of pending requests. The flood would take
// all the capacity that the others leave, and keep the processors so busy that the others' batches would have to
// wait at every step. The limit is a rate rather than a share of each batch. Otherwise batches containing only the
// flood would fill the gaps between the requests of a client that sends one at a time.
const (
	// A name is a flood if its number of pending requests exceeds flood, and they cost more than floodFactor times as
	// much as those of any other name. Among names with similar loads, round robin is enough.
	flood       = 512
	floodFactor = 4
	// minFloodRate is the lowest limit on a flood, in cost per tick.
	minFloodRate = 256
	// othersLinger is the number of ticks, on top of twice the latency of a batch, for which the limit stays in force
	// after another name has had a request ordered.
	othersLinger = 2
	// signedCost is the cost of a group's signature.
	signedCost = 32
)

// shares is what the primary knows about each name's share of the load. The unit of cost is one small request.
type shares struct {
	waiting leader // waiting ranks the owners by the cost of their pending requests. Its next field decays slowly.

	tick         uint64 // tick is the tick that ordered and limit refer to.
	ordered      leader // ordered ranks the owners by the cost of what was ordered in this tick.
	next         int    // next is the runner-up's highest recent cost per tick. It decays slowly.
	others       uint64 // others is the tick until which the limit stays in force for the sake of other names.
	limit        int    // limit is the cost that the flood may have ordered in this tick.
	skippedFlood *owner // skippedFlood is the flood while it is excluded from the rest of a batch, or nil.
	held         bool   // held reports whether the limit kept requests out of the last batch.
}

// leader tracks the owner that ranks highest by some measure. next is the highest value seen for any other owner.
type leader struct {
	owner *owner
	next  int
}

// update re-ranks o, using the function has to measure each owner.
func (l *leader) update(o *owner, has func(*owner) int) {
	switch {
	case o == l.owner:
	case l.owner == nil:
		l.owner = o
	case has(o) > has(l.owner):
		l.next, l.owner = max(l.next, has(l.owner)), o
	default:
		l.next = max(l.next, has(o))
	}
}

func waiting(o *owner) int { return o.waiting }
func ordered(o *owner) int { return o.ordered }

// updateFloodLimit sets how much the flood may have ordered in this tick.
func (r *Replica) updateFloodLimit() {
	s := &r.pend.shares
	if s.tick != r.tick {
		if s.ordered.next > 0 {
			s.others = r.tick + othersLinger + r.timers.latency/4
		}
		s.next = max(s.ordered.next, s.next-(s.next+15)/16)
		s.waiting.next -= (s.waiting.next + 15) / 16
		s.tick, s.ordered = r.tick, leader{}
	}
	s.limit = math.MaxInt32
	if most := s.waiting.owner; r.c.Limits.Signed && most != nil && most.requests > flood &&
		most.waiting > floodFactor*s.waiting.next &&
		(s.ordered.next > 0 || r.tick < s.others || r.pend.active.Len() > 1) {
		s.limit = max(max(s.next, s.ordered.next)/floodFactor, minFloodRate)
	}
}

// withinFloodLimit reports whether group g of owner o may be ordered now. Any excess over the limit is carried over
// to the following ticks, and one batch may use up the ticks for which it is in flight. A group that has waited for two
// timeouts is always ordered, so that no backup concludes that its client is being starved.
func (r *Replica) withinFloodLimit(o *owner, g *group) bool {
	s := &r.pend.shares
	if o.tick != s.tick {
		o.ordered = max(o.ordered-s.limit*int(min(s.tick-o.tick, 1<<10)), 0)
		o.tick = s.tick
	}
	return o != s.waiting.owner || o.ordered/int(1+r.timers.latency/8) < s.limit ||
		r.serviceTime() >= g.since+2*r.timeout()
}

// cost returns the cost of ordering a group.
func (p *pending) cost(g *group) int {
	cost := g.view.Count + len(g.view.Raw)/256
	if p.c.Limits.Signed {
		cost += signedCost
	}
	return cost
}

// readmitFlood returns the flood to the round robin once the batch has been selected.
func (p *pending) readmitFlood() {
	s := &p.shares
	s.held = s.skippedFlood != nil
	if s.held {
		s.skippedFlood.turn = p.active.PushBack(s.skippedFlood)
		s.skippedFlood = nil
	}
}
