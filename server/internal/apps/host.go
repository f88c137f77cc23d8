package apps

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

// A Host wraps an application for the engine. It has all the optional methods, whether the application has them or not,
// and adds the source position to any panic in Apply.
type Host struct {
	app      statemachine.StateMachine
	strict   statemachine.StateMachine // strict is the result of Strict for app.
	applying func(bool)
}

// NewHost returns the Host for an application. Unless applying is nil, it is called with true before each batch, and
// with false after it.
func NewHost(app statemachine.StateMachine, applying func(bool)) Host {
	if applying == nil {
		applying = func(bool) {}
	}
	return Host{app: app, strict: Strict(app), applying: applying}
}

// Apply implements statemachine.StateMachine.
func (h Host) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	h.applying(true)
	defer func() {
		h.applying(false)
		if v := recover(); v != nil {
			panic(fmt.Sprintf("the application panicked%s in batch %d, of %d operations, after %d results: %v",
				origin(), b.N, len(b.Ops), r.Len(), v))
		}
	}()
	orderedread.Apply(h.strict, b, st, r)
}

// TakesOrderedReads implements orderedread.Wrapper.
func (Host) TakesOrderedReads() {}

// MaxVersion implements statemachine.Versioned.
func (h Host) MaxVersion() uint64 { return statemachine.MaxVersion(h.app) }

// OrderedPrefixes implements statemachine.Ordered.
func (h Host) OrderedPrefixes() []string {
	if o, ok := h.app.(statemachine.Ordered); ok {
		return o.OrderedPrefixes()
	}
	return nil
}

// RunsKV reports whether the application is exactly kv, whose changes follow from its operations and their results.
func (h Host) RunsKV() bool {
	_, isKV := h.strict.(strictKV)
	return isKV
}

// RunsLog reports whether the application is exactly log, which ignores the spaces.
func (h Host) RunsLog() bool {
	_, isLog := h.app.(log.Log)
	return isLog
}

// Restored implements statemachine.Restorer. It does nothing if the application is not a Restorer.
func (h Host) Restored(n uint64, st statemachine.State) error {
	if r, ok := h.app.(statemachine.Restorer); ok {
		return r.Restored(n, st)
	}
	return nil
}

// Read implements statemachine.Reader. It refuses the read if the application is not a Reader. It also answers
// request.AskIfWrites, which the application never sees.
func (h Host) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if asked, isQuestion := request.AskedAbout(op); isQuestion {
		return h.answerIfWrites(asked, st, b), true
	}

	if r, reads := h.app.(statemachine.Reader); reads {
		return r.Read(op, st, b)
	}
	return b, false
}

// answerIfWrites tries an operation at the earliest time that the next batch can have, on which all replicas agree.
func (h Host) answerIfWrites(op []byte, st statemachine.View, b []byte) []byte {
	var timeUS int64
	if clock, ok := st.(interface{ LastTimeUS() int64 }); ok {
		timeUS = clock.LastTimeUS() + 1
	}

	if orderedread.Writes(h.strict, op, st, timeUS) {
		return request.AppendReadResult(b, nil, request.Writes)
	}
	return b
}

// ReadAt implements statemachine.PastReader. It refuses the read if the application is not a PastReader.
func (h Host) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	_, isQuestion := request.AskedAbout(op)
	if r, readsPast := h.app.(statemachine.PastReader); readsPast && !isQuestion {
		return r.ReadAt(n, op, st, b)
	}
	return b, false
}

// CurrentApp returns the application itself.
func (h Host) CurrentApp() statemachine.StateMachine { return h.app }

// origin returns " at file:line" for the statement that panicked, or "" if there is none. It must be called from a
// deferred function, while the panicking frames are still on the stack.
func origin() string {
	pcs := make([]uintptr, 32)
	frames := runtime.CallersFrames(pcs[:runtime.Callers(1, pcs)])
	panicked := false
	for f, more := frames.Next(); more; f, more = frames.Next() {
		if panicked && !strings.HasPrefix(f.Function, "runtime.") {
			return fmt.Sprintf(" at %s:%d", f.File, f.Line)
		}
		panicked = panicked || f.Function == "runtime.gopanic"
	}
	return ""
}

// Choose returns the program's own application after checking its methods. If own is nil, it returns a new
// instance of the built-in application with the given name.
func Choose(own statemachine.StateMachine, name string) (statemachine.StateMachine, error) {
	if own != nil {
		return own, CheckMethods(own)
	}
	app, err := Builtin.Find(name)
	if err != nil {
		return nil, err
	}
	return app.New(), nil
}
