package consensus

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// tryExecute hands committed batches to execution, strictly in order. Execution is never undone.
func (r *Replica) tryExecute() {
	if r.epoch.start != nil || r.ckpt.diverged || !r.mayReplay() {
		return // Nothing more is executed until the next epoch or another state is in place.
	}

	for s := r.peek(r.execSent + 1); s != nil && r.isExecutable(s); s = r.peek(r.execSent + 1) {
		// A batch that this replica never voted for has no RecAccept with its body. The log needs that body to execute
		// the batch again after a restart.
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
	batch := s.body(s.committedDigest) // The null batch has no body.
	if batch != nil {
		epoch = batch.Header.Epoch
	}

	if r.execSent == r.lastExec {
		r.timers.handed = r.tick
	}
	r.execSent = s.n
	r.extendPast(message.NDigest{N: s.n, Digest: s.committedDigest})

	timeUS := r.agreedTime(batch)
	r.out.Execs = append(r.out.Execs, Exec{
		Epoch:      epoch,
		N:          s.n,
		View:       s.committedView,
		TimeUS:     timeUS,
		Digest:     s.committedDigest,
		Batch:      batch,
		Checkpoint: s.n%r.c.Interval == 0,
		Stable:     r.h,
		Answer:     r.repliesToClients(s.n),
		Barrier:    r.passBarrier(batch),
	})
}

// repliesToClients reports whether this replica should reply to the clients of batch n. It stays silent while it is a
// learner or starting. Nor does it reply for batches that it executes again after a restart, since it may have done so
// already. A client that got no reply will retry.
func (r *Replica) repliesToClients(n uint64) bool {
	return r.status != message.Learner && r.status != message.Starting && n > r.restart.answeredUpTo
}

// agreedTime returns the time that the operations in b see, which is the primary's clock made strictly monotonic. A
// batch without requests does not advance this time. Execution adjusts it for batches that fire timers, and after the
// clocks have been set back.
func (r *Replica) agreedTime(b *message.Batch) int64 {
	if b != nil && b.Header.Count > 0 {
		r.lastTimeUS = max(r.lastTimeUS+1, rules.ClockOf(b.Header.WallUS))
	}
	return r.lastTimeUS
}

// onExecuted removes the executed requests from the pending ones, updates the clients' windows, and restarts the
// progress timer.
func (r *Replica) onExecuted(executed *Executed) {
	assertf(executed.N == r.lastExec+1 && executed.N <= r.execSent,
		"batch %d was reported as executed after batch %d, and batches up to %d were handed to execution",
		executed.N, r.lastExec, r.execSent)

	// The windows come first, because removeExecuted also drops the requests that have fallen below them.
	for i := range executed.Windows {
		r.pend.setWindow(&executed.Windows[i])
	}
	if len(executed.Revoked) > 0 {
		r.dropRevoked(executed.N, executed.Revoked)
	}

	// A stable batch may have no entry in the log, if it is executed again after a restart or if execution is more than
	// a window behind.
	if s := r.peek(executed.N); s == nil {
		r.removeClosed(executed)
	} else {
		if b := s.body(s.committedDigest); b != nil {
			r.removeExecuted(b, executed.Skipped)
			r.weighReplay(s, len(b.Body), executed.StateBytes)
		}

		// A batch is timed from the moment at which it and all earlier ones had been accepted, because waiting for an
		// earlier proposal is the primary's doing. The sample enters the moving mean with a weight of an eighth.
		if s.acceptedAt > 0 {
			t := &r.timers
			t.accepted = max(t.accepted, s.acceptedAt)
			t.latency += r.tick + 1 - t.accepted - t.latency/8
		}

		// An entry in the tail was kept only for execution. One above h stays, because a view change must report it.
		if executed.N <= r.h {
			r.freeSlot(s)
		}
	}

	r.lastExec = executed.N
	r.probe.open = false // Any batch answers a probe.
	r.wake.clock = executed.Clock
	r.chargeTimers(executed)
	r.timers.progressed(r.tick)
	r.decreaseTimeout()

	// The batch may have ordered the next epoch, or may be the last one that a recorded epoch was waiting for.
	r.orderedEpoch(executed.Next)
	r.enterNextEpoch()
}
