package replica

import (
	"fmt"
	"time"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A replica whose state may be wrong serves nothing that is derived from that state. Only the executor has the state,
// and every path by which data leaves it calls withheld first. That covers what the executor sends through its outlet,
// and what callers fetch through askExecutor, AnswerReads, AnswerQuery and Follow.

// sealRemedy tells the operator how to recover if no quorum of replicas has the same state.
const sealRemedy = "stop all replicas, correct the server, and continue with " +
	"\"pbftd recover seal --replay\" (docs/recovery.md)"

// withheld returns why the replica must not serve anything, or nil if it may.
func (r *Replica) withheld() error {
	if s, why := r.effectiveStatus(); s == message.Halted {
		return api.Permanent(fmt.Errorf("replica %d has the status %s: %s", r.o.Index, s, why))
	}
	return nil
}

// distrust returns why the state may be wrong, or the empty string.
func (r *Replica) distrust() string {
	if what := r.changed.Load(); what != nil {
		return *what + ": the server was replaced after a crash, or the application is not deterministic. " +
			"If a quorum of the others keeps running, this replica fetches their next certified state. " +
			"Otherwise start the previous server " +
			"and shut it down cleanly before you replace it; or, to accept the change, " + sealRemedy
	}

	published := r.loopState.Load()
	disputed := r.disputed.Load()
	switch {
	case published == nil:
	case published.info.Diverged:
		return "its state is not the one that a quorum certified: its memory is faulty, it runs a different build, or " +
			"the application is not deterministic. It fetches the certified state from the others. If none of them has it, " +
			"start the previous server, or " +
			sealRemedy
	case published.info.Split > 0:
		return fmt.Sprintf("the replicas have different states at checkpoint %d and no quorum agrees: "+
			"the application breaks a rule of docs/application.md, "+
			"or the number of faulty replicas exceeds the limit of %d; %s", published.info.Split, r.config().F(), sealRemedy)
	case disputed > 0:
		return fmt.Sprintf("at least %d other replicas have signed a different state at checkpoint %d, so this replica is "+
			"waiting for a quorum to agree on one. If none does, %s",
			r.config().F()+1, disputed, sealRemedy)
	}
	return ""
}

// hasHalted reports whether the replica has halted permanently.
func (r *Replica) hasHalted() bool { return r.status.Load() == uint32(message.Halted) }

// judge publishes the core's verdict on the state. The event loop calls it before it performs the
// effects of an iteration, so that none of them is served under an outdated verdict.
func (r *Replica) judge() {
	verdict := r.core.Verdict()
	old := r.verdict
	if verdict == old {
		return
	}
	r.verdict = verdict
	r.confirmed.Store(verdict.Confirmed)

	// Confirmed rises with every checkpoint of a healthy replica. If nothing else has changed, there is no news.
	old.Confirmed = verdict.Confirmed
	if verdict == old {
		return
	}

	// The executor may have installed a state just before the core gave up on the previous one. The core then continues
	// with the new state, so the order to discard must be withdrawn.
	if verdict.Discard != old.Discard {
		r.exec.do(func() { r.exec.Engine.Discard(verdict.Discard) })
	}

	// distrust reads the published snapshot, which would otherwise stay out of date until the next tick.
	r.disputed.Store(verdict.Disputed)
	r.publish(time.Now(), new(r.core.Info()))
	r.gateway.Changed()

	switch why := r.distrust(); {
	case why == "":
		r.log.Info("this replica serves again: its state is the one that a quorum certified")
	case !old.Diverged:
		r.log.Error("this replica serves nothing", "reason", why)
	}
}

// isFromState reports whether a message to a peer reveals anything about this replica's state. Committed batches do
// not, because they were agreed on before they were executed.
func isFromState(m message.Message) bool {
	switch m.(type) {
	case *message.Committed, *message.Body, *message.FetchCommitted, *message.FetchBody,
		*message.FetchManifest, *message.FetchNodes, *message.FetchPieces:
		return false
	}
	return true
}
