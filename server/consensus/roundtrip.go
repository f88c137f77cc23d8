package consensus

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/server/message"
)

// Round trips are measured with the Status messages that replicas exchange anyway. Each one carries its sender's
// tick, and echoes the receiver's last tick plus the time for which the sender held it. The result includes the
// queues and event loops at both ends. A faulty peer can give its own link any value, and a peer that runs an
// earlier release provides none.

const (
	// fine is the number of "fine steps" in a tick. Means are kept in this smaller unit for precision.
	fine = 64
	// leastSpan is the length, in seconds, of each of the two spans over which the minimum round trip is kept.
	leastSpan = 30
)

// estimate is a moving mean and mean deviation of durations, in fine steps. The weights are those of TCP (RFC 6298).
type estimate struct {
	known           bool
	mean, deviation uint64
}

// add adds a duration in ticks.
func (e *estimate) add(ticks uint64) {
	x := ticks * fine
	if !e.known {
		*e = estimate{known: true, mean: x}
		return
	}
	e.deviation = (3*e.deviation + max(x, e.mean) - min(x, e.mean)) / 4
	e.mean = (7*e.mean + x) / 8
}

// wholeTicks converts fine steps to ticks, rounding up.
func wholeTicks(steps uint64) uint64 { return (steps + fine - 1) / fine }

// trip is what a replica knows about the round trip to one peer.
type trip struct {
	estimate
	least   [2]uint64 // least holds the shortest round trips of this span and of the one before.
	spanAt  uint64    // spanAt is the tick at which this span began.
	stamp   uint64    // stamp is the stamp in the peer's last Status, or 0.
	stampAt uint64    // stampAt is the tick at which that Status arrived.

	// originUS holds the last two samples of what the peer's clock shows when a message from tick 0 reaches it, or 0.
	// A single sample would mistake a delayed Status for a slow clock.
	originUS [2]int64
}

// RoundTrip describes the time, in ticks, for a message to reach a peer and for its answer to return. A time of
// less than one tick counts as 0 or 1.
type RoundTrip struct {
	Least   uint64 // Least is the minimum over the last 30 to 60 seconds, which excludes queueing delay.
	Mean    uint64 // Mean is the moving mean.
	Timeout uint64 // Timeout is the mean plus four deviations plus a tick. A later answer is probably lost.
}

// stampStatus fills in the fields by which both ends measure the round trip.
func (r *Replica) stampStatus(to int, s *message.Status) {
	s.Stamp, s.WallUS = r.tick+1, max(r.wallUS, 0)
	if t := &r.peers[to].trip; t.stamp != 0 {
		s.Echo = t.stamp + (r.tick - t.stampAt)
	}
}

// measureRoundTrip takes a sample from a peer's Status.
func (r *Replica) measureRoundTrip(p *peer, m *message.Status) {
	t := &p.trip
	t.stamp, t.stampAt = m.Stamp, r.tick
	if m.WallUS > 0 {
		t.originUS = [2]int64{m.WallUS + (int64(t.mean/fine)-int64(r.tick))*TickUS, t.originUS[0]}
	}
	// The ticks of two replicas are out of phase, so an echo can be one tick ahead. An echo that is further ahead dates
	// from before this replica restarted.
	if m.Echo == 0 || m.Echo > r.tick+2 {
		return
	}
	sample := min(r.tick+1-min(m.Echo, r.tick+1), max(r.c.MaxTimeout, r.c.Timeout))
	switch {
	case !t.known:
		t.least, t.spanAt = [2]uint64{sample, sample}, r.tick
	case r.tick-t.spanAt >= leastSpan*r.timers.second:
		t.least, t.spanAt = [2]uint64{sample, t.least[0]}, r.tick
	default:
		t.least[0] = min(t.least[0], sample)
	}
	t.add(sample)
}

// RoundTrip returns the round trip to a peer, or false if none has been measured.
func (r *Replica) RoundTrip(peer int) (RoundTrip, bool) {
	if peer < 0 || peer >= len(r.peers) || !r.peers[peer].trip.known {
		return RoundTrip{}, false
	}
	t := &r.peers[peer].trip
	return RoundTrip{
		Least: min(t.least[0], t.least[1]), Mean: (t.mean + fine/2) / fine, Timeout: wholeTicks(t.mean+4*t.deviation) + 1,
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
			least[count], mean[count], timeout[count] = t.Least, t.Mean, t.Timeout
			count++
		}
	}
	if r.q < 2 || count < r.q-1 {
		return RoundTrip{}, false
	}
	pick := func(values []uint64) uint64 {
		slices.Sort(values)
		return values[r.q-2]
	}
	return RoundTrip{Least: pick(least[:count]), Mean: pick(mean[:count]), Timeout: pick(timeout[:count])}, true
}
