package execution

import (
	"github.com/pbft-go/pbft/server/internal/cputime"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
)

// This file measures what a batch's timers use. An application handles them in the same call as the operations, either
// before or after those. The timers are therefore charged for everything up to the first result, and after the last.

// A timerMeter adds up the parts of a batch that are charged to its timers.
type timerMeter struct {
	began, total reading
}

// A reading holds the clock, the size of the batch's events and stored changes, and the number of timers, or the
// differences in them.
type reading struct{ time, bytes, timers int64 }

func (e *Engine) readMeter() reading {
	now := reading{bytes: int64(len(e.run.events.data) + e.changes.written), timers: int64(merkle.CountTimers(e.store))}
	if e.watch.clock != nil {
		now.time = e.watch.clock()
	}
	return now
}

func (m *timerMeter) pause(now reading) {
	m.total.time += now.time - m.began.time
	m.total.bytes += now.bytes - m.began.bytes
	m.total.timers += now.timers - m.began.timers
}

// applyMeasured calls the application, and measures its timers and operations.
func (e *Engine) applyMeasured(st *appState) {
	run := &e.run
	meter := &e.watch.timers
	e.watch.start()

	// The timers do not pay for a migration.
	if len(run.batch.Timers) == 0 || run.deploys {
		orderedread.Apply(e.sm, &run.batch, st, &run.results)
		return
	}

	*meter = timerMeter{began: e.readMeter()}
	run.results.Notify(e.meterResult)
	orderedread.Apply(e.sm, &run.batch, st, &run.results)
	run.results.Notify(e.watch.onResult)
	meter.pause(e.readMeter())

	used := &e.out.Executed.Timers
	used.Took = meter.total.time
	used.Bytes = e.renewingShare(meter.total)
}

// meterResult runs after each result of a batch that has timers.
func (e *Engine) meterResult() {
	done := e.run.results.Len()
	if done == 1 {
		e.watch.timers.pause(e.readMeter())
	}
	if done == len(e.run.batch.Ops) {
		e.watch.timers.began = e.readMeter()
	}

	if e.watch.onResult != nil {
		e.watch.onResult()
	}
}

// renewingShare estimates the size of the outputs of those timers that have set further ones. The others merely finish
// what some request has begun, so they cannot run away, and must keep up however many requests there are.
func (e *Engine) renewingShare(total reading) int64 {
	handled := int64(len(e.out.Fired))
	set := total.timers

	// A program's timers stay in the state until they are handled, and its fuel may not suffice for all of them.
	if e.cfg.Limits.Programs {
		for _, timer := range e.out.Fired {
			if atUS, exists := e.store.TimerAt(timer.Key); exists && atUS == timer.AtUS {
				handled--
			}
		}
		set += handled
	}

	if set >= handled {
		return total.bytes
	}
	return total.bytes * max(set, 0) / max(handled, 1)
}

// backlogUS is the age from which a due timer shows a backlog, even after a batch whose operations may have set it.
const backlogUS = 1_000_000

// describeTimers completes the report on the timers of the batch that has just been executed.
func (e *Engine) describeTimers(used *cputime.TimerUsage) {
	used.Fired = len(e.out.Fired)
	used.Mixed = len(e.run.batch.Ops) > 0
	used.MayWait = !e.leaverIsDue() && !e.wantsProgram()

	if atUS, exists := e.store.NextTimer(); exists && atUS <= e.lastTimeUS+1 {
		used.Due = true
		used.Behind = !used.Mixed || atUS < e.lastTimeUS-backlogUS
	}
}
