package execution

import (
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
)

var _ interface {
	statemachine.State
	statemachine.Scanner
	statemachine.Sizer
	statemachine.Undoer
	statemachine.Scheduler
	statemachine.CallerView
	statemachine.Emitter
	statemachine.SpaceView
	deployment.State
	deployment.Hosted
	orderedread.State
} = (*appState)(nil)

// appState is the state as the application sees it during one call.
type appState struct {
	*merkle.Store
	engine   *Engine
	versions rules.Versions
	applying bool         // whether the call is to Apply
	events   *eventBuffer // receives the events that Apply emits; nil in other calls

	caller string // the name of the client that is reading, or "" if it is unknown
	asked  bool   // whether the application has asked for the caller
}

// appState returns the state to pass to the application. It is valid until appState or viewFor is called again.
func (e *Engine) appState() *appState {
	e.spaces()
	e.run.state = appState{Store: e.store, engine: e, versions: versionsOf(&e.cfg.Params)}
	return &e.run.state
}

// viewFor returns the view for a read by the named client. caller must be "" unless this replica has itself
// established the client's identity. The result of the read must be discarded if lacksCaller reports true afterwards.
func (e *Engine) viewFor(caller string) *appState {
	s := e.appState()
	s.caller = caller
	return s
}

// lacksCaller reports whether the application has asked for the caller although the caller is unknown.
func (s *appState) lacksCaller() bool { return s.asked && s.caller == "" }

// Caller implements statemachine.CallerView.
func (s *appState) Caller() string {
	s.asked = true
	return s.caller
}

// OrderedReads implements orderedread.State.
func (s *appState) OrderedReads() orderedread.Tail {
	if !s.applying {
		return orderedread.Tail{}
	}

	run := &s.engine.run
	return orderedread.Tail{Reads: len(run.reads), Alone: !run.applies()}
}

// LastTimeUS returns the agreed time of the last batch.
func (s *appState) LastTimeUS() int64 { return s.engine.lastTimeUS }

// AppVersion returns the agreed version of the application, for statemachine.VersionOf.
func (s *appState) AppVersion() uint64 { return s.versions.App }

// RulesVersion returns the agreed version of the rules, for statemachine.RulesVersionOf.
func (s *appState) RulesVersion() uint64 { return s.versions.Rules }

// SetTimer sets a timer, if the rules in force support timers.
func (s *appState) SetTimer(key []byte, atUS int64) error {
	s.mustBeApplying("SetTimer")
	if s.versions.Rules < rules.TimersSince {
		return statemachine.ErrNoTimers
	}
	return s.Store.SetTimer(key, atUS)
}

// CancelTimer removes a timer.
func (s *appState) CancelTimer(key []byte) {
	s.mustBeApplying("CancelTimer")
	s.Store.CancelTimer(key)
}

// mustBeApplying panics if the application changes timers in Restored or in a read. Each replica makes those calls
// independently, so its state would diverge from that of the others.
func (s *appState) mustBeApplying(function string) {
	if !s.applying {
		panic("execution: the application called " + function + " outside Apply; timers are part of the replicated " +
			"state, so they survive a restart and only Apply may change them")
	}
}
