package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// leastSpan is the length, in seconds, of each of the two spans over which the minimum round trip is kept.
const leastSpan = 30

// RoundTrip describes the time, in ticks, for a message to reach a peer and for its answer to return. A time of
// less than one tick counts as 0 or 1.
type RoundTrip struct {
	Least   uint64 // Least is the minimum over the last 30 to 60 seconds, which excludes queueing delay.
	Mean    uint64 // Mean is the moving mean.
	Timeout uint64 // Timeout is the mean plus four deviations plus a tick. A later answer is probably lost.
}

// measureRoundTrip takes a sample of the round trip, and of the peer's clock, from its Status.
func (r *Replica) measureRoundTrip(p *peer, m *message.Status) {
	// A message that leaves now reaches the peer one round trip after it read its clock. The sample is moved back to
	// tick 0, so that proposalClock can extrapolate it to any later tick.
	if m.WallUS > 0 {
		originUS := m.WallUS + (int64(p.trip.Mean/fine)-int64(r.tick))*TickUS
		p.originUS = [2]int64{originUS, p.originUS[0]}
	}

	p.trip.Receive(r.tick, m.Stamp, m.Echo, max(r.c.MaxTimeout, r.c.Timeout), leastSpan*r.timers.second)
}

// RoundTrip returns the round trip to a peer, or false if none has been measured.
func (r *Replica) RoundTrip(peer int) (RoundTrip, bool) {
	if peer < 0 || peer >= len(r.peers) || !r.peers[peer].trip.Known {
		return RoundTrip{}, false
	}

	t := &r.peers[peer].trip
	return RoundTrip{
		Least:   t.Least(),
		Mean:    (t.Mean + fine/2) / fine,
		Timeout: flow.WholeTicks(t.Mean+4*t.Deviation) + 1,
	}, true
}

// QuorumRoundTrip returns the round trip within which a quorum, including this replica, answers. It returns false if
// too few peers have been measured. Once all correct replicas have been measured, faulty ones cannot move the result
// outside the range of the correct ones.
func (r *Replica) QuorumRoundTrip() (RoundTrip, bool) {
	var least, mean, timeout [protocol.MaxReplicas]uint64
	count := 0
	for _, i := range r.members {
		if t, ok := r.RoundTrip(i); ok {
			least[count] = t.Least
			mean[count] = t.Mean
			timeout[count] = t.Timeout
			count++
		}
	}
	if r.q < 2 || count < r.q-1 {
		return RoundTrip{}, false
	}

	// This replica is a member of the quorum, so the (q-1)-th fastest peer completes it.
	pick := func(values []uint64) uint64 {
		slices.Sort(values)
		return values[r.q-2]
	}
	return RoundTrip{Least: pick(least[:count]), Mean: pick(mean[:count]), Timeout: pick(timeout[:count])}, true
}
