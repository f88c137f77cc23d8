package consensus

import (
	"github.com/pbft-go/pbft/server/message"
)

// tryExecute hands committed batches to execution, strictly in order. Execution is never undone.
func (r *Replica) tryExecute() {
	if r.epoch.start != nil || r.ckpt.diverged || r.needsState() {
		return // Nothing more is executed until the next epoch or another state is in place.
	}
	for s := r.peek(r.execSent + 1); s != nil && r.isExecutable(s); s = r.peek(r.execSent + 1) {
		if b := s.takeUnrecorded(s.committedDigest); b != nil {
			r.record(Record{Kind: RecBody, N: s.n, Digest: b.Digest, Batch: b})
		}
		r.sendToExecution(s, r.epochOf(s.n))
	}
}

// needsState reports whether this replica has no state and cannot build one by executing the batches from the
// beginning. That is the case if it does not know the original configuration: once the settings have changed, its
// configuration file may be any of those that the cluster has had. A replica that has discarded a wrong state, or
// that is Invited, also needs a state.
func (r *Replica) needsState() bool {
	changed := r.c.Current != nil && r.c.Current.Settings != nil
	return r.execSent == 0 && (r.c.Invited || changed || r.ckpt.diverged)
}

// isExecutable reports whether the batch at s is committed and its body is here.
func (r *Replica) isExecutable(s *slot) bool { return s.committed && r.hasBody(s, s.committedDigest) }

// sendToExecution hands the committed batch at s to execution. The epoch argument is used only for a null batch,
// which has no header.
func (r *Replica) sendToExecution(s *slot, epoch uint64) {
	b := s.body(s.committedDigest) // b is nil for the null batch.
	if b != nil {
		epoch = b.Header.Epoch
	}
	r.execSent = s.n
	r.extendPast(message.NDigest{N: s.n, Digest: s.committedDigest})
	r.out.Execs = append(r.out.Execs, Exec{
		Epoch: epoch, N: s.n, View: s.committedView, TimeUS: r.agreedTime(b),
		Digest: s.committedDigest, Batch: b,
		Checkpoint: s.n%r.c.Interval == 0, Stable: r.h,
		Answer: r.repliesToClients(s.n),
	})
}

// repliesToClients reports whether this replica should reply to the clients of batch n. It does not for batches
// that it executes again after a restart, since it may have replied already. A client that got no reply will retry.
func (r *Replica) repliesToClients(n uint64) bool {
	return r.status != message.Learner && r.status != message.Starting && n > r.restart.answeredUpTo
}

// agreedTime returns the time that the operations in b see, which is the primary's clock made strictly monotonic. A
// batch without requests does not advance this time. Execution adjusts it for batches that fire timers, and after the
// clocks have been set back.
func (r *Replica) agreedTime(b *message.Batch) int64 {
	if b != nil && b.Header.Count > 0 {
		r.lastTimeUS = max(r.lastTimeUS+1, b.Header.WallUS)
	}
	return r.lastTimeUS
}

// onExecuted removes the executed requests from the pending ones, updates the clients' windows, and restarts the
// progress timer.
func (r *Replica) onExecuted(e *Executed) {
	assertf(e.N == r.lastExec+1 && e.N <= r.execSent,
		"batch %d was reported as executed after batch %d, and batches up to %d were handed to execution",
		e.N, r.lastExec, r.execSent)
	for i := range e.Windows {
		r.pend.setWindow(&e.Windows[i])
	}
	if len(e.Revoked) > 0 {
		r.dropRevoked(e.N, e.Revoked)
	}
	if s := r.peek(e.N); s != nil {
		if b := s.body(s.committedDigest); b != nil {
			r.removeExecuted(b, e.Skipped)
			r.weighReplay(s, len(b.Body), e.StateBytes)
		}
		if s.acceptedAt > 0 {
			t := &r.timers
			t.accepted = max(t.accepted, s.acceptedAt) // Waiting for an earlier proposal is the primary's doing.
			t.latency += r.tick + 1 - t.accepted - t.latency/8
		}
		if e.N <= r.h {
			r.freeSlot(s) // The entry is in the tail, and is no longer needed.
		}
	}
	r.lastExec = e.N
	r.probe.open = false
	r.wake.clock = e.Clock
	r.setWake(e.WakeUS, e.Fired)
	r.timers.progressed(r.tick)
	r.decreaseTimeout()
	r.orderedEpoch(e.Next)
	r.enterNextEpoch()
}
