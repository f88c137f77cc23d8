package sandbox

import (
	"cmp"
	"iter"

	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/kvstate"
)

// state adds to a store what the engine adds in a replica.
type state struct {
	*merkle.Store
	deployment.Slots
	*callers

	history deployment.History
	rules   uint64  // the version of the rules in a backup, or 0 for the latest
	n       uint64  // the sequence number of the latest batch
	reader  string  // the caller of the latest read
	events  []Event // the events of the call in progress
}

// Caller implements statemachine.CallerView.
func (s *state) Caller() string { return s.reader }

// RulesVersion returns the version of the rules, for statemachine.RulesVersionOf.
func (s *state) RulesVersion() uint64 { return cmp.Or(s.rules, rules.Latest) }

// Host implements deployment.Hosted.
func (s *state) Host() deployment.Host { return s }

// KeysDescending implements deployment.Host.
func (s *state) KeysDescending(start, end []byte) iter.Seq[[]byte] {
	return merkle.KeysDescending(s.Store, start, end)
}

// TimerIndexBytes implements deployment.Host.
func (s *state) TimerIndexBytes() int { return merkle.TimerIndexBytes(s.Store) }

// SpaceIndexBytes implements deployment.Host.
func (s *state) SpaceIndexBytes(space int) int { return kvstate.SpaceIndexBytes(s.Store, space) }

// Emit implements statemachine.Emitter. It leaves out the records of writes, which no follower receives.
func (s *state) Emit(topic string, data []byte) {
	if !deployment.IsWrite(topic) {
		s.events = append(s.events, Event{Topic: topic, Data: string(data)})
	}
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
		_, wanted := s.Programs()
		s.history.Activate(deployment.Activation{Name: wanted.Digest.Hex(), Language: wanted.Language})
		s.Activate(s.n)
	} else {
		s.Discard()
	}
}
