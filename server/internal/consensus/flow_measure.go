package consensus

import (
	"cmp"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus/flow"
)

// This file holds the measurements that let a replica tell a lost message from one that is still in transit
// (flow-control.md section 8.1). They also influence admission and deadlines, but never safety. Each caller bounds the
// effect of a faulty peer that distorts them.

const (
	fine = flow.Fine
	// smallBytes is the message size up to which sending a duplicate is cheaper than waiting for evidence of loss.
	smallBytes = 4 << 10
	// minRate is the rate that is assumed until a higher one has been measured, in bytes per tick.
	minRate = 512
	// slowestLink is the rate of the slowest link that deadlines allow for, in bytes per tick. It is about 3.3 Mbit/s.
	slowestLink = 4 << 10
	// leastDelays is the number of message delays from proposing a batch to committing it early.
	leastDelays = 2
	// maxDoublings bounds the exponent of each backoff. Other limits take effect sooner.
	maxDoublings = 8
)

// measurements describe the network and the load, so they are kept across views and epochs.
type measurements struct {
	drained  flow.Meter // drained counts the bytes of the batches that this replica has executed.
	served   flow.Meter // served counts the bytes of its own clients' groups that are no longer pending.
	bodySize int        // bodySize is a decaying maximum of the sizes of received or announced bodies.
	linkRate int        // linkRate is the highest rate that a large message has recently reached, in bytes per tick.
	lastSync uint64     // lastSync is the number of ticks that the latest record took to become durable.
	flight   flight
}

// measureTick adds the elapsed ticks to the meters that have work.
func (r *Replica) measureTick() {
	if r.awaited > r.lastExec || r.pend.own.requests > 0 {
		r.drained.Wait(r.timers.elapsed)
	}
	if r.pend.own.requests > 0 {
		r.served.Wait(r.timers.elapsed)
	}
}

// measureBatch counts a batch that was executed.
func (r *Replica) measureBatch(b *message.Batch) {
	r.drained.Add(len(b.Body), r.c.Timeout/2)
	r.timers.executed = r.tick

	// Only the primary knows when a batch was sent, and only if it proposed the batch in this view.
	if s := r.peek(b.Header.N); s != nil && s.acceptedAt > 0 && s.freshSize > 0 && r.isPrimary() {
		r.adjustFlight(s)
		r.noteDelivery(s.freshSize, r.tick+1-s.acceptedAt, leastDelays)
	}
}

// noteDelivery updates linkRate, given the size of a message, the number of ticks from sending to executing it, and the
// number of message delays that this must have included. Deducting more would make the link look faster than it is.
func (r *Replica) noteDelivery(bytes int, ticks, delays uint64) {
	r.noteTransfer(bytes, ticks-min(ticks, r.ticksToQuorum()*delays/2))
}

// noteTransfer updates linkRate, given the size of a message and an upper bound on its transfer time, in ticks.
// Without the samples from fetched bodies, a backup that has no clients would have to assume the slowest possible link.
func (r *Replica) noteTransfer(bytes int, ticks uint64) {
	// The time of a small message reflects the distance rather than the rate. Any other sample is a lower bound on the
	// rate, so a higher one is adopted at once, whereas a lower one takes off at most an eighth.
	if bytes > smallBytes {
		r.linkRate = max(bytes/int(ticks+1), r.linkRate-r.linkRate/8)
	}
}

// noteBodySize notes the size of a body that has arrived.
func (r *Replica) noteBodySize(size int) { r.bodySize = max(size, r.bodySize-r.bodySize/32) }

// expectedBodySize returns the size to expect of a body of which only the digest is known.
func (r *Replica) expectedBodySize() int { return cmp.Or(r.bodySize, r.c.Limits.MaxBatchBytes/4) }

// transferTime returns how many ticks a link may need for the given bytes, with a safety factor of two. Every
// executed body has crossed a link, so the links are at least as fast as the rate of execution.
func (r *Replica) transferTime(bytes int) uint64 {
	return uint64(bytes / max(r.drained.Rate()/2, r.linkRate/2, minRate))
}

// slowestBroadcast returns how many ticks the slowest link needs to send the given bytes to all other replicas. It
// helps to cap the waits that follow from measured rates, because faulty replicas can lower those rates.
func (r *Replica) slowestBroadcast(bytes int) uint64 {
	return uint64(bytes / slowestLink * (r.c.N - 1))
}

// lossTimeout returns how many ticks a message of the given size may be in transit to a peer before it counts as
// lost, given that it has already been resent tries times.
func (r *Replica) lossTimeout(to, bytes int, tries uint) uint64 {
	rtt := r.ticksTo(to)
	tries = min(tries, maxDoublings)

	// Both parts double with each try, because duplicates would prolong an overload. Both are also capped, so that a
	// real loss is still repaired after many tries, or if the measured rate is far too low.
	forDistance := max(rtt, min(max(rtt, 1)<<tries, r.busyInterval()/2))
	maxForBytes := max(r.timeout()/2, r.slowestBroadcast(bytes)) << min(tries/2, 2)
	forBytes := min(r.transferTime(bytes)<<tries, maxForBytes)
	return forDistance + forBytes
}

// ticksTo returns the mean round trip to a peer, capped at half the timeout, or 0 if it is unknown.
func (r *Replica) ticksTo(peer int) uint64 {
	t, _ := r.RoundTrip(peer)
	return min(t.Mean, r.timeout()/2) // A faulty peer can make its round trip as long as it likes.
}

// ticksToQuorum returns the round trip to a quorum without queueing delay, capped at half the timeout, or 0 if it is
// unknown.
func (r *Replica) ticksToQuorum() uint64 {
	t, _ := r.QuorumRoundTrip()
	return min(t.Least, r.timeout()/2)
}

// retryAfter returns how long to wait for the answer to a small query that went to all peers.
func (r *Replica) retryAfter() uint64 { return max(r.timers.poll, r.ticksToQuorum()*3/2) }
