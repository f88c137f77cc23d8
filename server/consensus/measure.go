package consensus

import "github.com/pbft-go/pbft/server/message"

// What a replica measures in order to tell a message that is lost from one that is still on its
// way (docs/protocol.md section 8.1). The measurements only decide when something is sent, so a
// faulty peer that distorts them can cost time, within the bounds that their users apply.

const (
	// smallBytes is the size up to which a duplicate costs less than waiting for evidence of loss.
	smallBytes = 4 << 10
	// minRate is the rate that is assumed while none higher has been measured, in bytes per tick.
	minRate = 512
	// maxDoublings bounds the exponent of each backoff. Other limits take effect sooner.
	maxDoublings = 8
)

// meter measures a rate. It counts only the ticks in which there was work, so it tells what the
// cluster can do and not what it was asked to do. It keeps its value while nothing is completed.
type meter struct {
	bytes, ticks uint64 // bytes were completed in so many ticks, lately
	waited       uint64 // waited is the number of busy ticks since the last completion.
}

// add counts completed bytes, and lets what lies more than memory ticks back fade.
func (m *meter) add(bytes int, memory uint64) {
	m.bytes, m.ticks, m.waited = m.bytes+uint64(bytes), m.ticks+m.waited, 0
	if m.ticks > memory {
		m.bytes, m.ticks = m.bytes*memory/m.ticks, memory
	}
}

// rate returns the bytes per tick.
func (m *meter) rate() int { return int(m.bytes / max(m.ticks, 1)) }

// measurements describe the network and the load, so they outlast views and epochs.
type measurements struct {
	drained  meter // drained counts the bodies of executed batches.
	served   meter // served counts the groups of this replica's own clients that were executed.
	bodySize int   // bodySize is the size of the largest recent body, or 0 before the first one.
	linkRate int   // linkRate is the highest rate that a large message has lately reached, in bytes per tick.
	flight   flight
}

// measureTick counts a tick for the meters that have work.
func (r *Replica) measureTick() {
	if r.awaited > r.lastExec || r.pend.own.requests > 0 {
		r.drained.waited += r.timers.elapsed
	}
	if r.pend.own.requests > 0 {
		r.served.waited += r.timers.elapsed
	}
}

// measure adds completed bytes to a meter.
func (r *Replica) measure(m *meter, bytes int) { m.add(bytes, r.c.Timeout/2) }

// measureBatch counts a batch that was executed.
func (r *Replica) measureBatch(b *message.Batch) {
	r.measure(&r.drained, len(b.Body))
	r.timers.executed = r.tick
	if s := r.peek(b.Header.N); s != nil && s.acceptedAt > 0 && s.freshSize > 0 && r.isPrimary() {
		r.adjustFlight(s)
		r.noteDelivery(s.freshSize, r.tick+1-s.acceptedAt)
	}
}

// noteDelivery notes that so many ticks passed between sending some bytes and executing them.
func (r *Replica) noteDelivery(bytes int, ticks uint64) {
	if bytes > smallBytes {
		ticks -= min(ticks, r.ticksToQuorum()*3/2) // the three phases
		r.linkRate = max(bytes/int(ticks+1), r.linkRate-r.linkRate/8)
	}
}

// noteBodySize notes the size of a body that has arrived.
func (r *Replica) noteBodySize(size int) { r.bodySize = max(size, r.bodySize-r.bodySize/32) }

// expectedBodySize returns the size to expect of a body of which only the digest is known.
func (r *Replica) expectedBodySize() int {
	if r.bodySize == 0 {
		return r.c.Limits.MaxBatchBytes / 4
	}
	return r.bodySize
}

// transferTime returns how many ticks so many bytes may take on a link, with a margin of two.
// Each executed body has crossed a link, so the links are at least as fast as the cluster drains.
func (r *Replica) transferTime(bytes int) uint64 {
	return uint64(bytes / max(r.drained.rate()/2, r.linkRate/2, minRate))
}

// lossTimeout returns how long so many bytes may be on their way to a peer before they count as
// lost, if they have been sent again so many times already. The first repetition comes
// before the primary is suspected, however large the message is.
func (r *Replica) lossTimeout(to, bytes int, tries uint) uint64 {
	rtt, tries := r.ticksTo(to), min(tries, maxDoublings)
	forDistance := max(rtt, min(max(rtt, 1)<<tries, r.busyInterval()/2))
	forBytes := min(r.transferTime(bytes)<<tries, r.timeout()/2<<min(tries/2, 2))
	return forDistance + forBytes
}

// ticksTo returns the mean round trip to a peer, or 0 if it is unknown.
func (r *Replica) ticksTo(peer int) uint64 {
	t, _ := r.RoundTrip(peer)
	return min(t.Mean, r.timeout()/2) // a faulty peer can make its own as long as it likes
}

// ticksToQuorum returns the round trip to a quorum without any queue, or 0 if it is unknown.
func (r *Replica) ticksToQuorum() uint64 {
	t, _ := r.QuorumRoundTrip()
	return min(t.Least, r.timeout()/2)
}

// retryAfter returns how long to wait for the answer to a small query that went to all peers.
func (r *Replica) retryAfter() uint64 { return max(r.c.RetryFirst, r.ticksToQuorum()*3/2) }
