// Package stubprogram stands in for the application that runs programs, so that tests of their deployment do not depend
// on the language.
package stubprogram

import (
	"strings"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/statemachine"
)

// App answers every operation with the name of the active program, which is the first line of its source. The migration
// of a source that begins with "fail " fails, with the rest of the source as the reason.
type App struct{}

// New returns an App.
func New() statemachine.StateMachine { return App{} }

// MaxVersion implements statemachine.Versioned.
func (App) MaxVersion() uint64 { return 1 }

// Apply implements statemachine.StateMachine.
func (App) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	deploying := st.(deployment.State)
	if _, wanted := deploying.Programs(); wanted.Exists() {
		failure, fails := strings.CutPrefix(deploying.Source(wanted.Digest), "fail ")
		if !fails {
			failure = ""
			statemachine.Emit(st, "migrated", nil)
		}
		deploying.Conclude(failure)
	}

	for range b.Ops {
		r.AddString(activeName(deploying))
	}
}

// Read implements statemachine.Reader.
func (App) Read(_ []byte, st statemachine.View, b []byte) ([]byte, bool) {
	return append(b, activeName(st.(deployment.View))...), true
}

func activeName(view deployment.View) string {
	active, _ := view.Programs()
	name, _, _ := strings.Cut(view.Source(active.Digest), "\n")
	return name
}
