package program

import (
	"errors"
	"strings"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
	"github.com/pbft-go/pbft/server/statemachine"
)

// errorPrefix begins the results that all clients recognise as failures.
const errorPrefix = "ERROR "

var errNoProgram = errors.New(`no program is active yet; an administrator deploys one with "pbft program propose FILE"`)

// A call is an operation, a read, a timer, a migration, or a run of the top level.
type call struct {
	Report
	program  *program
	language uint64
	op       *statemachine.Op  // nil unless the call is for an ordered operation
	onPrint  func(text string) // nil if nobody listens

	view  statemachine.View // nil at the top level
	batch *batch            // nil at the top level, and in a read that is not ordered

	thread *script.Thread
	member string // the function of the module that is running

	isRead     bool   // whether the call must not change anything
	writes     bool   // whether a read has ended because it was about to
	needsBatch bool   // whether a read has ended because it must be ordered
	bug        string // Go's panic and stack, if the evaluator has failed
}

func (a *App) newCall(p *program, function Function, argument string) *call {
	c := &call{Report: Report{Function: function, Argument: argument}, program: p}
	if a.Observe != nil || a.logs() {
		c.onPrint = func(text string) { c.Printed = append(c.Printed, text) }
	}
	return c
}

// runIn makes the call as a part of a batch, and undoes it if it fails.
func (c *call) runIn(b *batch) {
	c.batch = b
	err := statemachine.Atomically(b.state, func(st statemachine.State) error {
		c.view = st
		before, _ := c.chargedSize()

		// The engine leaves due timers in the state, so that only a call that succeeds uses one up.
		if c.Function == Timer {
			statemachine.CancelTimer(st, []byte(c.Argument))
		}
		if err := c.run(); err != nil {
			return err
		}

		// A state that is already too large must not stop the calls that leave it no larger.
		if after, limit := c.chargedSize(); after > max(limit, before) {
			return statemachine.ErrFull
		}
		return nil
	})
	c.finish(err)
}

// readIn makes the call as a read. b is nil unless the read is ordered.
func (c *call) readIn(b *batch, st statemachine.View) {
	c.isRead = true
	c.batch = b
	c.view = st
	c.finish(c.run())
}

// chargedSize returns the size of the state with the index of its timers, which the store does not count, and the limit
// for that size. It returns zeros unless the program's language charges for the index.
func (c *call) chargedSize() (used, limit int) {
	if c.program == nil || c.program.language < deployment.ChargedTimersSince {
		return 0, 0
	}

	used, limit = statemachine.Size(c.view)
	return used + c.host().TimerIndexBytes(), limit
}

// run calls the program's function, and sets the result if that succeeds.
func (c *call) run() (err error) {
	if c.program == nil {
		return errNoProgram
	}

	function := c.program.Function(string(c.Function))
	switch {
	case function == nil && c.Function == Upgrade:
		c.Result = "OK"
		return nil
	case function == nil:
		return missing(c.Function)
	}

	c.language = c.program.language
	c.Fuel, err = c.program.Run(c.options(), func(t *script.Thread) {
		if c.Function == Upgrade {
			c.Result = resultOf(t, t.Call(function))
		} else {
			c.Result = resultOf(t, t.Call(function, c.Argument))
		}
	})
	return err
}

func (c *call) options() script.Options {
	return script.Options{Fuel: c.Function.Fuel(), Host: c, Print: c.onPrint}
}

// resultOf turns what a function has returned into a result.
func resultOf(t *script.Thread, returned script.Value) string {
	if returned == script.None {
		return "OK"
	}
	result, isString := returned.(string)
	if !isString {
		result = t.JSON(returned)
	}

	// A client that sees an error must be able to rely on nothing having changed.
	if reason, failed := strings.CutPrefix(result, errorPrefix); failed {
		if reason == "" { // An empty reason would tell the engine that a migration has succeeded.
			reason = "the program gave no reason"
		}
		t.Fail(errors.New(reason))
	}

	t.Pay(len(result), keptPrice)
	return result
}

// finish records the call's error, if it has one.
func (c *call) finish(err error) {
	if err == nil {
		return
	}

	c.Failed = true
	c.Result = errorPrefix + err.Error()
	if failure, ok := errors.AsType[*script.Error](err); ok {
		c.Trace = failure.Trace
		c.bug = failure.Debug
	}
}

// failure returns the reason why the call has failed, or "" if it has not.
func (c *call) failure() string {
	if !c.Failed {
		return ""
	}
	return strings.TrimPrefix(c.Result, errorPrefix)
}
