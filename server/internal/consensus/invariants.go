package consensus

import (
	"fmt"

	"github.com/pbft-go/pbft/internal/protocol"
)

// CheckInvariants returns an error if the replica's state violates an invariant. The errors use the invariant
// numbers of testing.md. It walks the whole log, so only tests, the fuzzer and the simulator call it.
func (r *Replica) CheckInvariants() error {
	L := r.c.Window

	// If the log has lost its tail, the state on disk can lie above the window until a certificate arrives.
	highest := max(r.h+L, r.restart.answeredUpTo)

	switch {
	case r.lastExec > r.execSent || r.execSent > r.lastCommitted:
		return fmt.Errorf("I2: the counters are out of order: lastExec=%d execSent=%d lastCommitted=%d",
			r.lastExec, r.execSent, r.lastCommitted)
	case r.h > r.lastCommitted || r.lastCommitted > highest || r.h%r.c.Interval != 0:
		return fmt.Errorf("I15: lastCommitted=%d does not fit h=%d, or h is not a checkpoint", r.lastCommitted, r.h)
	case r.h > r.ckpt.stable.N():
		return fmt.Errorf("I14: the low watermark is %d, but the certificate proves %d", r.h, r.ckpt.stable.N())
	case r.durable > r.recorded:
		return fmt.Errorf("I7: records are durable up to k%d, but were written only up to k%d", r.durable, r.recorded)
	}

	// The replica keeps running totals of these two, which must match a recount.
	freshBytes := 0
	missingBodies := 0
	for i := range r.slots {
		old := &r.tail[i]
		misplaced := !r.inTail(old.n) || int(old.n%L) != i
		hasOwnVotes := old.accepted || old.p.N != 0 || len(old.q) > 0
		if old.n != 0 && (misplaced || hasOwnVotes) {
			return fmt.Errorf("I15: tail slot %d holds n%d, h=%d lastExec=%d", i, old.n, r.h, r.lastExec)
		}
		if !old.missingBody.IsZero() {
			missingBodies++
		}

		s := &r.slots[i]
		if s.n == 0 {
			continue
		}
		if !r.inWindow(s.n) || int(s.n%L) != i {
			return fmt.Errorf("I15: slot %d holds n%d, the window is (%d, %d]", i, s.n, r.h, r.h+L)
		}
		if s.countFresh() > protocol.M || len(s.q) > protocol.M*r.c.N+1 || len(s.bodies) > protocol.M*r.c.N+2 {
			return fmt.Errorf("I15: n%d has %d fresh digests and %d bodies", s.n, s.countFresh(), len(s.bodies))
		}

		// Only a new view makes a replica accept a digest without its body. Even then, the Prepare has to wait for the
		// body.
		if s.accepted {
			b := s.body(s.digest)
			if b == nil && s.n > r.maxS {
				return fmt.Errorf("I25: n%d accepted %s without its body", s.n, s.digest)
			}
			if b == nil && s.prepareOK && s.digest != r.nullDigest(s.n) {
				return fmt.Errorf("I25: n%d prepared %s without its body", s.n, s.digest)
			}
			freshBytes += s.freshSize
		}

		if (s.prepared && !s.accepted) || (s.commitOK && !s.prepared) {
			return fmt.Errorf("I7: n%d accepted=%t prepared=%t commitOK=%t", s.n, s.accepted, s.prepared, s.commitOK)
		}
		if !s.missingBody.IsZero() {
			missingBodies++
		}
	}

	if freshBytes != r.freshBytes || missingBodies != r.missingBodies {
		return fmt.Errorf("I15: %d fresh bytes are counted as %d, and %d missing bodies as %d",
			freshBytes, r.freshBytes, missingBodies, r.missingBodies)
	}

	return r.pend.checkInvariants()
}

// checkInvariants recounts the pending requests.
func (p *pending) checkInvariants() error {
	requests := 0
	bytes := 0
	watched := 0
	ready := 0
	for e := p.all.Front(); e != nil; e = e.Next() {
		g := e.Value.(*group)
		if g.open <= 0 {
			return fmt.Errorf("I15: a group of client %q is pending with %d open requests", g.client.id, g.open)
		}

		requests += g.open
		bytes += len(g.view.Raw)
		if g.watch != nil {
			watched++
		}
		if g.place != nil {
			ready += g.view.Count
		}
	}

	if requests != p.requests || bytes != p.bytes || watched != p.watched.Len() || ready != p.ready.requests {
		return fmt.Errorf("I15: %d pending requests are counted as %d, %d bytes as %d, %d watched groups as %d, and %d "+
			"ready requests as %d",
			requests, p.requests, bytes, p.bytes, watched, p.watched.Len(), ready, p.ready.requests)
	}
	return nil
}
