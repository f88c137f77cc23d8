// Package sandbox runs programs without a cluster, as "pbftd program run" does. It gives the replicas' application the
// replicas' store, and takes the engine's part itself: it forms the batches, and keeps a clock that moves only when it
// is told to.
package sandbox

import (
	"crypto/sha256"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/program"
	"github.com/pbft-go/pbft/server/statemachine"
)

// start is the time of a new sandbox. It is fixed, so that a transcript always gives the same results.
var start = time.Date(2030, time.January, 1, 0, 0, 0, 0, time.UTC)

// A Call is a call of the program, with what the sandbox has seen of it.
type Call struct {
	program.Report
	TimeUS int64
	Events []Event
}

// An Event is what a follower would receive.
type Event struct{ Topic, Data string }

// A Sandbox is a state and the application that works on it. Its methods return the calls that they cause.
type Sandbox struct {
	Store *merkle.Store
	// AppVersion is the language of the programs that have not been active before.
	AppVersion uint64

	app    *program.App
	state  *state
	timeUS int64
	calls  []Call
	late   bool // whether the timers are held back until the next Wait
}

// New returns a sandbox with an empty state and no program.
func New() *Sandbox {
	store := merkle.New(crypto.ClusterID{})
	s := &Sandbox{
		Store:      store,
		AppVersion: program.Language,
		state:      &state{Store: store, Slots: deployment.Slots{Store: store}, callers: newCallers(store)},
		timeUS:     start.UnixMicro(),
	}
	s.Restart()
	merkle.SetOrdered(store, s.app.OrderedPrefixes())
	return s
}

// Restart replaces the application with a new instance, as restarting a replica does.
func (s *Sandbox) Restart() { s.app = &program.App{Observe: s.observe} }

func (s *Sandbox) observe(report program.Report) {
	s.calls = append(s.calls, Call{Report: report, TimeUS: s.timeUS, Events: s.state.events})
	s.state.events = nil
}

// Runs reports whether source is the active program, in the given language.
func (s *Sandbox) Runs(source string, language uint64) bool {
	active, _ := s.state.Programs()
	return active.Digest == sha256.Sum256([]byte(source)) && active.Language == language
}

// LanguageFor returns the language that "pbft program propose" would choose for a source.
func (s *Sandbox) LanguageFor(source string) uint64 {
	digest := crypto.Digest(sha256.Sum256([]byte(source)))
	return s.state.history.LanguageFor(digest.Hex(), s.AppVersion)
}

// Deploy tries to replace the program, as the last approval of a proposal does. The first call is the migration.
func (s *Sandbox) Deploy(source string) []Call { return s.DeployIn(source, s.LanguageFor(source)) }

// DeployIn is like Deploy, but takes the language.
func (s *Sandbox) DeployIn(source string, language uint64) []Call {
	s.state.Want(source, language, 0)
	return s.Submit()
}

// Submit executes one batch, a microsecond after the previous one. Timers that are due run before the operations,
// unless WaitLate holds them back.
func (s *Sandbox) Submit(ops ...statemachine.Op) []Call {
	s.apply(ops)
	return s.calls
}

func (s *Sandbox) apply(ops []statemachine.Op) *statemachine.Batch {
	s.timeUS++
	s.state.n++
	batch := &statemachine.Batch{
		N:      s.state.n,
		TimeUS: s.timeUS,
		Seed:   sha256.Sum256(crypto.AppendU64(nil, s.state.n)),
		Ops:    ops,
	}
	if !s.late {
		batch.Timers = merkle.DueTimers(s.Store, s.timeUS, statemachine.MaxTimersPerBatch)
	}

	s.calls = nil
	s.app.Apply(batch, s.state, new(statemachine.Results))
	return batch
}

// TryRead has a read answered without a batch, if that is possible.
func (s *Sandbox) TryRead(op statemachine.Op) (calls []Call, answered bool) {
	s.calls = nil
	s.state.reader = op.Caller()
	_, answered = s.app.Read(op.Data, s.state, nil)
	return s.calls, answered
}

// notARead is the result of a read that would write.
const notARead = "ERROR the operation would write, so it is not a read"

// Read tries an operation as a read. Like a client, it has the read ordered if that is necessary. A read that
// would write fails.
func (s *Sandbox) Read(op statemachine.Op) (calls []Call, ordered bool) {
	if calls, answered := s.TryRead(op); answered {
		return calls, false
	}

	batch := s.apply(nil)
	batch.Ops = []statemachine.Op{op}
	if _, verdict := s.app.AnswerRead(batch, 0, s.state, nil); verdict == request.Writes {
		s.observe(program.Report{Function: program.Apply, Argument: string(op.Data), Result: notARead, Failed: true})
		return s.calls, false
	}
	return s.calls, true
}

// A timer that keeps setting itself could run a million times in each second of a wait. These limits end that.
const (
	maxWaitCalls = 100_000
	maxWaitFuel  = 1000 * program.CallFuel
)

// Wait lets time pass, and fires each timer when it is due. If the timers do too much work, Wait leaves the remaining
// ones for later batches, and reports that they are late.
func (s *Sandbox) Wait(d time.Duration) (calls []Call, late bool) {
	s.late = false
	endUS := s.timeUS + d.Microseconds()
	defer func() { s.timeUS = max(s.timeUS, endUS) }()

	for fuel := int64(0); fuel < maxWaitFuel && len(calls) < maxWaitCalls; {
		atUS, exists := s.Store.NextTimer()
		if !exists || atUS > endUS {
			return calls, false
		}

		s.timeUS = max(s.timeUS, atUS-1)
		for _, call := range s.Submit() {
			calls = append(calls, call)
			fuel += call.Fuel
		}
	}
	return calls, true
}

// WaitLate lets time pass, but fires no timer until the next Wait, like a cluster that has more timers than it can
// keep up with. It returns the number of timers that are due.
func (s *Sandbox) WaitLate(d time.Duration) (due int) {
	s.late = true
	s.timeUS += d.Microseconds()

	for _, atUS := range s.Store.Timers() {
		if atUS <= s.timeUS {
			due++
		}
	}
	return due
}

// maxSettleBatches ends a chain of timers that keep setting each other to the present.
const maxSettleBatches = 100

// Settle fires the timers that are already due, as a cluster would at once. It reports whether some are still due.
func (s *Sandbox) Settle() (calls []Call, late bool) {
	for batches := 0; ; batches++ {
		atUS, exists := s.Store.NextTimer()
		due := exists && atUS <= s.timeUS && !s.late
		if !due || batches == maxSettleBatches {
			return calls, due
		}
		calls = append(calls, s.Submit()...)
	}
}
