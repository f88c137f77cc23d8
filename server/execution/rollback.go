package execution

import "github.com/pbft-go/pbft/internal/protocol/rollback"

// LastRollback returns what the state remembers of the recoveries that may have lost answered writes.
func LastRollback(e *Engine) rollback.Record { return rollback.Read(e.store) }

// RollBack records that the batches after the last one may have been lost. timeUS is the time in the recovery's plan.
// No batch may be running.
func RollBack(e *Engine, timeUS int64) {
	LastRollback(e).Then(timeUS, e.lastN).Write(e.store)
}

// Floor returns the floor that the last rollback has set, for statemachine.FloorOf.
func (s *appState) Floor() int64 { return rollback.Read(s.Store).Floor() }
