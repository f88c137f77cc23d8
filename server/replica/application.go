package replica

import (
	"fmt"
	"runtime"
	"strings"

	"github.com/pbft-go/pbft/internal/apps"
	"github.com/pbft-go/pbft/server/statemachine"
)

// application wraps the state machine for the executor. It times the batch that is being applied, and adds the source
// position to any panic in the application.
type application struct {
	statemachine.StateMachine
	applying *stopwatch
}

func (a application) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	a.applying.run(true)
	defer func() {
		a.applying.run(false)
		if v := recover(); v != nil {
			panic(fmt.Sprintf("the application panicked%s in batch %d, of %d operations, after %d results: %v",
				origin(), b.N, len(b.Ops), r.Len(), v))
		}
	}()
	a.StateMachine.Apply(b, st, r)
}

// MaxVersion implements statemachine.Versioned.
func (a application) MaxVersion() uint64 { return statemachine.MaxVersion(a.StateMachine) }

// OrderedPrefixes implements statemachine.Ordered.
func (a application) OrderedPrefixes() []string {
	if o, ok := a.StateMachine.(statemachine.Ordered); ok {
		return o.OrderedPrefixes()
	}
	return nil
}

// Restored implements statemachine.Restorer. It does nothing if the application is not a Restorer.
func (a application) Restored(n uint64, st statemachine.State) error {
	if r, ok := a.StateMachine.(statemachine.Restorer); ok {
		return r.Restored(n, st)
	}
	return nil
}

// Read implements statemachine.Reader. It refuses the read if the application is not a Reader.
func (a application) Read(op []byte, st statemachine.View, b []byte) (result []byte, ok bool) {
	if r, reads := a.StateMachine.(statemachine.Reader); reads {
		return r.Read(op, st, b)
	}
	return b, false
}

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

// CheckStateMachine returns an error unless name is one of the built-in applications. A program that sets
// Options.StateMachine does not need to call it.
func CheckStateMachine(name string) error {
	_, err := apps.Builtin.Find(name)
	return err
}

// stateMachine returns the program's own application after checking its methods. If own is nil, it returns a new
// instance of the built-in application with the given name.
func stateMachine(own statemachine.StateMachine, name string) (statemachine.StateMachine, error) {
	if own != nil {
		return own, apps.CheckMethods(own)
	}
	app, err := apps.Builtin.Find(name)
	if err != nil {
		return nil, err
	}
	return app.New(), nil
}
