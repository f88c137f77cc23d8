package sandbox

import (
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// state adds to a store what the engine adds in a replica.
type state struct {
	*merkle.Store
	deployment.Slots

	n      uint64  // the sequence number of the latest batch
	reader string  // the caller of the latest read
	events []Event // the events of the call in progress
}

// Caller implements statemachine.CallerView.
func (s *state) Caller() string { return s.reader }

// Emit implements statemachine.Emitter.
func (s *state) Emit(topic string, data []byte) {
	s.events = append(s.events, Event{Topic: topic, Data: string(data)})
}

// Atomically implements statemachine.Undoer. A call that fails loses its events along with its writes.
func (s *state) Atomically(f func() error) error {
	earlier := s.events
	err := s.Store.Atomically(f)
	if err != nil {
		s.events = earlier
	}
	return err
}

// Conclude implements deployment.State.
func (s *state) Conclude(failure string) {
	if failure == "" {
		s.Activate(s.n)
	} else {
		s.Discard()
	}
}
