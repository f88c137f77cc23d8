package execution

import (
	"math"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file fires the application's timers (extensions.md section 4.12). The store holds them.

// settleTime corrects exec.TimeUS to account for timers and corrections, and reports whether the batch advances the
// agreed time.
//
// The consensus core advances the time only for batches with requests. An empty batch also advances it if a timer is
// due according to the proposer's clock, but only execution knows about timers. The core's time may therefore lag
// behind the engine's.
func (e *Engine) settleTime(exec *consensus.Exec) (advances bool) {
	hasRequests := exec.Batch != nil && exec.Batch.Header.Count > 0
	if exec.Batch != nil {
		e.run.wallUS = e.readClock(rules.ClockOf(exec.Batch.Header.WallUS))
	}
	if e.cfg.RulesVersion < rules.TimersSince {
		return hasRequests
	}

	// A wake-up time of 0 means never, and 1 means at once, whatever the proposer's clock says.
	wakeUS := e.wakeUS()
	fires := wakeUS != 0 && exec.Batch != nil && wakeUS <= max(e.run.wallUS, 1)
	switch {
	case hasRequests:
		exec.TimeUS = max(exec.TimeUS, e.advanceTime(e.run.wallUS))
	case fires:
		exec.TimeUS = e.advanceTime(e.run.wallUS)
	default:
		exec.TimeUS = e.lastTimeUS
	}
	return hasRequests || fires
}

// wakeUS returns the value of consensus.Executed.WakeUS for the current state.
func (e *Engine) wakeUS() int64 {
	atUS, ok := e.store.NextTimer()
	switch {
	case e.leaverIsDue(), e.wantsProgram():
		return 1 // Even an idle cluster must order a batch, and replace a primary that withholds it.
	case !ok && e.leadUS() > 0:
		// Each batch advances the time by a limited step while there is a lead, so even an idle cluster needs batches.
		return e.nextTickUS(math.MaxInt64)
	case !ok || e.cfg.RulesVersion < rules.TimersSince:
		return 0
	case atUS <= e.lastTimeUS+1:
		return 1 // The next batch fires the timer, whatever the proposer's clock says.
	case e.leadUS() > 0:
		return e.nextTickUS(atUS)
	}
	return atUS
}

// takeDueTimers removes the timers that fire in a batch with the given number of operations. Unless the primary has
// set a limit, their number grows with the batch, so that they keep up with a load in which every operation sets one.
func (e *Engine) takeDueTimers(exec *consensus.Exec, operations int) (due []statemachine.Timer) {
	if e.cfg.RulesVersion < rules.TimersSince {
		return nil
	}

	_, allowed := rules.SplitStamp(exec.Batch.Header.WallUS)
	limit := min(allowed, max(statemachine.MaxTimersPerBatch, operations))
	timeUS := exec.TimeUS

	// A program's timer is used up only by a call that succeeds. It stays in the state until then, because a full state
	// might not take it back.
	if e.cfg.Limits.Programs {
		due = merkle.DueTimers(e.store, timeUS, limit)
	} else {
		due = e.store.TakeTimers(timeUS, limit)
	}

	e.out.Executed.Timers.Cut = len(due) == allowed
	return due
}

// Timers returns the number of timers that the application has set.
func (e *Engine) Timers() int { return merkle.CountTimers(e.store) }
