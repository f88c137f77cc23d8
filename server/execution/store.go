// Package execution provides a state on which to run an application without a replica, as its unit tests do. The
// executor itself is internal to the server.
package execution

import (
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Store is the state of an application that runs without a replica, for example in the application's tests. It
// is a [statemachine.State] that supports all functions of that package, and its method SetLimit gives it a size limit.
type Store struct{ *merkle.Store }

// NewStore returns an empty store with no size limit.
func NewStore(c crypto.ClusterID) *Store { return &Store{merkle.New(c)} }

// TakeDue removes and returns the timers that a replica would pass to Apply in a batch with the given time.
func (s *Store) TakeDue(timeUS int64) []statemachine.Timer {
	return s.TakeTimers(timeUS, statemachine.MaxTimersPerBatch)
}
