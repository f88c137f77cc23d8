// Package deployment connects the engine, which decides what program the administrators want, with the application
// that runs it (docs/internals/programs.md#from-a-proposal-to-its-activation).
//
// An approved program is at first only wanted. The application tries it at the start of the next batch, and reports
// the outcome with [State.Conclude]. This happens within Apply, because a restart repeats only what was recorded there.
package deployment

import (
	"log/slog"

	"github.com/pbft-go/pbft/crypto"
)

// A Program identifies an approved program. The zero value means that there is none.
type Program struct {
	Digest   crypto.Digest // Digest is the SHA-256 of the source.
	Language uint64        // Language is the version of the language in which the program runs.
	Act      uint64        // Act is the serial number of the approval in the audit trail.
	Since    uint64        // Since is the first batch that the program executed, or 0 while it is only wanted.
}

// Exists reports whether p identifies a program.
func (p Program) Exists() bool { return !p.Digest.IsZero() }

// View is implemented by every state that a replica passes to its application.
type View interface {
	// Programs returns the program that executes operations, and the one that is about to replace it.
	Programs() (active, wanted Program)
	// Source returns the source of the active or the wanted program, or "" if neither has that digest.
	Source(digest crypto.Digest) string
}

// State is implemented by the state that a replica passes to Apply.
type State interface {
	View

	// Conclude activates the wanted program if failure is empty, and otherwise discards it. Apply must call it before it
	// handles any timer or operation, and outside statemachine.Atomically. The text becomes part of the replicated state.
	Conclude(failure string)
}

// A Runner is an application that runs programs.
type Runner interface {
	// SetLogger says where the programs' output goes. A replica calls it once, before the first batch.
	SetLogger(log *slog.Logger)
	// Usage may be called from any goroutine.
	Usage() Usage
}

// Usage counts the work of programs since the process started.
type Usage struct {
	Calls  uint64 // Calls counts the operations, reads, timers and migrations.
	Faults uint64 // Faults counts the calls that failed.
	Fuel   uint64

	TimerFaults uint64 // TimerFaults is the part of Faults that timers have caused.
}
