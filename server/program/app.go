// Package program is an implementation detail, the application "program", which runs the program that the
// administrators have deployed (docs/programs.md). It decides when the program is called, and provides the module pbft.
//
// Every result, error text and price here is replicated behaviour. Changing one needs a new [Language].
//
// The files are:
//
//	app.go         batches, reads, timers and migrations
//	load.go        checking, compiling and caching a source
//	language.go    what differs between the versions of the language
//	call.go        one call of the program, and its result
//	limits.go      fuel, prices and sizes
//	module*.go     the functions that a program can call
//	report.go      the metrics and the log
package program

import (
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/statemachine"
)

// App is the application. The zero value is ready to use. It reserves no keys for itself.
type App struct {
	// Observe, if it is not nil, is told about each call once that has been kept or undone.
	Observe func(Report)

	cached *program // the program that was last found to be active

	log      *slog.Logger
	logLimit *rate.Limiter

	calls, faults, timerFaults, fuel atomic.Uint64
}

var (
	_ deployment.Runner = (*App)(nil)
)

// MaxVersion implements statemachine.Versioned.
func (*App) MaxVersion() uint64 { return Language }

// OrderedPrefixes implements statemachine.Ordered. The price of a scan assumes that all keys are indexed.
func (*App) OrderedPrefixes() []string { return []string{""} }

// A batch holds what the calls within one Apply share.
type batch struct {
	*statemachine.Batch
	state statemachine.State
	seeds uint64 // the number of seeds that have been drawn
}

// Apply implements statemachine.StateMachine.
func (a *App) Apply(agreed *statemachine.Batch, st statemachine.State, results *statemachine.Results) {
	b := &batch{Batch: agreed, state: st}

	// The old program is neither loaded nor called before this, so it has no way to prevent its replacement.
	if _, wanted := st.(deployment.View).Programs(); wanted.Exists() {
		a.migrate(b, wanted)
	}

	active := a.active(st)
	a.fireTimers(b, active)

	for i, op := range b.Ops {
		c := a.newCall(active, Apply, string(op.Data))
		c.op = &b.Ops[i]
		c.runIn(b)
		a.report(c)
		results.AddString(c.Result)
	}
}

// Read implements statemachine.Reader. It tries the operation, and gives up as soon as the program needs a batch.
func (a *App) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	c := a.newCall(a.active(st), Apply, string(op))
	c.readIn(nil, st)

	if c.needsBatch {
		a.fuel.Add(uint64(c.Fuel))
		return b, false
	}

	a.report(c)
	return append(b, c.Result...), true
}

// AnswerRead implements orderedread.Answerer. The program can use whatever the batch offers, but is stopped at its
// first change, so there is nothing to undo.
func (a *App) AnswerRead(reads *statemachine.Batch, i int, st statemachine.View, b []byte) ([]byte, request.Verdict) {
	c := a.newCall(a.active(st), Apply, string(reads.Ops[i].Data))
	c.op = &reads.Ops[i]

	// Each read counts its seeds from a start of its own, or it would draw those of the batch's operations again.
	c.readIn(&batch{Batch: reads, seeds: uint64(i+1) << 32}, st)

	if c.writes {
		a.fuel.Add(uint64(c.Fuel))
		return b, request.Writes
	}

	a.report(c)
	return append(b, c.Result...), request.Answered
}

// MayBeSmall implements orderedread.Measurer. Only running the program can tell, and its fuel bounds that work.
func (*App) MayBeSmall([]byte, statemachine.View) bool { return true }

// Writes implements orderedread.Answerer.
func (a *App) Writes(op []byte, st statemachine.View, timeUS int64) bool {
	c := a.newCall(a.active(st), Apply, string(op))
	c.readIn(&batch{Batch: &statemachine.Batch{TimeUS: timeUS}}, st)

	a.fuel.Add(uint64(c.Fuel))
	return c.writes
}

// errInvalid replaces the compiler's advice, which may change between releases, and so must stay out of the state.
var errInvalid = errors.New(`the source is not a valid program; "pbftd program run" shows why`)

// migrate activates the wanted program, unless it is invalid or its function upgrade fails.
func (a *App) migrate(b *batch, wanted deployment.Program) {
	st := b.state.(deployment.State)

	c := a.newCall(nil, Upgrade, "")
	c.upgradeIn(b, st.Source(wanted.Digest), wanted.Language)

	st.Conclude(c.failure())
	a.report(c)
}

// upgradeIn loads a source, and makes the call with it as a part of a batch.
func (c *call) upgradeIn(b *batch, source string, language uint64) {
	next, err := load(source, language, c.onPrint)
	if errors.As(err, new(script.Problems)) {
		err = errInvalid
	}
	if err != nil {
		c.finish(err)
		return
	}

	c.program = next
	c.runIn(b)
}

// TryUpgrade implements execution.Trier. The call is not reported, because a failure here is no fault of the cluster's
// program.
func (*App) TryUpgrade(b *statemachine.Batch, st statemachine.State, source string, language uint64) string {
	c := &call{Report: Report{Function: Upgrade}}
	c.upgradeIn(&batch{Batch: b, state: st}, source, language)

	if len(c.Trace) == 0 {
		return c.failure()
	}
	return fmt.Sprintf("line %d: %s", c.Trace[len(c.Trace)-1].Line, c.failure())
}

// fireTimers calls the program for as many of the due timers as the batch's budget allows. The others stay due.
//
// Timers run even in empty batches, and belong to no client whom the primary could slow down. Without a budget, timers
// that keep setting themselves would make every batch so slow that the program could hardly be replaced.
func (a *App) fireTimers(b *batch, active *program) {
	budget := CallFuel + int64(len(b.Ops))*timerFuelPerOp
	for _, timer := range b.Timers {
		if budget <= 0 {
			return
		}

		// The migration or an earlier timer may have cancelled or moved this one.
		if atUS, exists := statemachine.TimerAt(b.state, timer.Key); !exists || atUS != timer.AtUS {
			continue
		}

		// A timer that starts gets its full fuel, so that its outcome does not depend on its neighbours.
		c := a.newCall(active, Timer, string(timer.Key))
		c.runIn(b)
		budget -= writePrice + c.Fuel

		if c.Failed {
			// The failure has restored the timer. Moving it needs no room, and so works in a full state too.
			_ = statemachine.SetTimer(b.state, timer.Key, b.TimeUS+retryUS)

			fault := c.Argument + ": " + c.failure()
			statemachine.Emit(b.state, faultTopic, []byte(fault))
			budget -= 2*writePrice + keptPrice*int64(len(fault))
		}
		a.report(c)
	}
}
