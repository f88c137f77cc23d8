package program

import (
	"context"
	"fmt"
	"log/slog"
	"strings"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/program/script"
)

// A Report describes a call of the program.
type Report struct {
	Function Function
	Argument string // Argument is the operation, or the timer's key.
	Result   string
	Failed   bool
	Fuel     int64
	Printed  []string
	Warning  string            // Warning describes a mistake that the program's language tolerates.
	Trace    []script.Location // Trace holds the functions that were active when the call failed, outermost first.
}

// Any client can make a program print or fail, so these limits protect the log.
const (
	logLinesPerSecond = 20
	maxLogged         = 2048
	maxLoggedName     = 64
)

// SetLogger implements deployment.Runner.
func (a *App) SetLogger(log *slog.Logger) {
	a.log = log
	a.logLimit = rate.NewLimiter(logLinesPerSecond, logLinesPerSecond)
}

// Usage implements deployment.Runner.
func (a *App) Usage() deployment.Usage {
	return deployment.Usage{
		Calls: a.calls.Load(), Faults: a.faults.Load(), TimerFaults: a.timerFaults.Load(), Fuel: a.fuel.Load(),
	}
}

func (a *App) logs() bool {
	return a.log != nil && a.log.Enabled(context.Background(), slog.LevelDebug)
}

// report passes on a call that has ended. Nothing here may affect the state or a result.
func (a *App) report(c *call) {
	a.calls.Add(1)
	a.fuel.Add(uint64(c.Fuel))
	if c.Failed {
		a.faults.Add(1)
	}
	if c.Failed && c.Function == Timer {
		a.timerFaults.Add(1)
	}

	if a.Observe != nil {
		a.Observe(c.Report)
	}

	if len(c.Printed) > 0 && a.logs() && a.logLimit.Allow() {
		text := escape.Clip(strings.Join(c.Printed, "\n"), maxLogged)
		a.log.Debug("program printed", "function", c.Function, "text", text)
	}
	if c.Failed && a.logs() && a.logLimit.Allow() {
		trace := escape.Clip(formatTrace(c.Trace), maxLogged)
		a.log.Debug("program failed", "function", c.Function, "error", c.failure(), "trace", trace)
	}
	if c.bug != "" && a.log != nil && a.logLimit.Allow() {
		a.log.Error("the evaluator of programs has a bug: please report it", "panic", c.bug)
	}
}

func formatTrace(trace []script.Location) string {
	places := make([]string, len(trace))
	for i, place := range trace {
		places[i] = fmt.Sprintf("%s:%d", escape.Clip(place.Function, maxLoggedName), place.Line)
	}
	return strings.Join(places, " ")
}
