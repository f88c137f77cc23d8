package consensus

import (
	"github.com/pbft-go/pbft/server/message"
)

// tryExecute gives committed batches to execution, strictly by number. Execution is never undone.
func (r *Replica) tryExecute() {
	if r.epoch.start != nil || r.ckpt.diverged || r.needsState() {
		return // the next epoch, or another state, waits for the executor
	}
	for s := r.peek(r.execSent + 1); s != nil && r.isExecutable(s); s = r.peek(r.execSent + 1) {
		if b := s.takeUnrecorded(s.committedDigest); b != nil {
			r.record(Record{Kind: RecBody, N: s.n, Digest: b.Digest, Batch: b})
		}
		r.sendToExecution(s, r.epochOf(s.n))
	}
}

// needsState reports whether this replica has no state, and cannot execute the batches from the
// beginning because it does not know the configuration that held then. Once the settings have
// changed, its configuration file may be any of those that the cluster has had. The same holds for
// a replica that has discarded a wrong state.
func (r *Replica) needsState() bool {
	changed := r.c.Current != nil && r.c.Current.Settings != nil
	return r.execSent == 0 && (r.c.Invited || changed || r.ckpt.diverged)
}

// isExecutable reports whether the batch at s is committed and its body is here.
func (r *Replica) isExecutable(s *slot) bool { return s.committed && r.hasBody(s, s.committedDigest) }

// sendToExecution gives the committed batch at s to execution. epoch counts only for a null batch,
// which has no header.
func (r *Replica) sendToExecution(s *slot, epoch uint64) {
	b := s.body(s.committedDigest) // nil: the null batch
	if b != nil {
		epoch = b.Header.Epoch
	}
	r.execSent = s.n
	r.out.Execs = append(r.out.Execs, Exec{
		Epoch: epoch, N: s.n, View: s.committedView, TimeUS: r.agreedTime(b),
		Digest: s.committedDigest, Batch: b,
		Checkpoint: s.n%r.c.Interval == 0, Stable: r.h,
		Answer: r.repliesToClients(s.n),
	})
}

// repliesToClients reports whether this replica replies to the clients of the batch at n.
// It may have replied to batches that it executes again after a restart; a client that
// got no reply asks again.
func (r *Replica) repliesToClients(n uint64) bool {
	return r.status != message.Learner && r.status != message.Starting && n > r.restart.answeredUpTo
}

// agreedTime returns the time that the operations of the next batch see: the primary's
// clock, made strictly monotone. A batch without requests does not change it.
func (r *Replica) agreedTime(b *message.Batch) int64 {
	if b != nil && b.Header.Count > 0 {
		r.lastTimeUS = max(r.lastTimeUS+1, b.Header.WallUS)
	}
	return r.lastTimeUS
}

// onExecuted removes the executed requests from pending, updates the clients' windows,
// and restarts the progress timer.
func (r *Replica) onExecuted(e *Executed) {
	assertf(e.N == r.lastExec+1 && e.N <= r.execSent, "executed %d behind %d, handed out up to %d", e.N, r.lastExec, r.execSent)
	for i := range e.Windows {
		r.pend.setWindow(&e.Windows[i])
	}
	if len(e.Revoked) > 0 {
		r.dropRevoked(e.N, e.Revoked)
	}
	if s := r.peek(e.N); s != nil {
		if b := s.body(s.committedDigest); b != nil {
			r.removeExecuted(b, e.Skipped)
		}
		if s.acceptedAt > 0 {
			r.timers.latency += r.tick + 1 - s.acceptedAt - r.timers.latency/8
		}
		if e.N <= r.h {
			r.freeSlot(s) // a stable entry below h
		}
	}
	r.lastExec = e.N
	r.probe.open = false
	r.timers.progressed(r.tick)
	r.decreaseTimeout()
	r.orderedEpoch(e.Next)
	r.enterNextEpoch()
}
