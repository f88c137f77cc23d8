package replay

import (
	"encoding/binary"
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/server/internal/execution/orderedread"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A recordingState stands between the application and the engine's state, so it must pass on the optional interfaces.
var _ interface {
	statemachine.Scanner
	statemachine.Sizer
	statemachine.Undoer
	statemachine.Scheduler
	statemachine.SpaceView
	deployment.State
	deployment.Hosted
	orderedread.State
} = (*recordingState)(nil)

func (s *recordingState) Scan(prefix []byte) iter.Seq2[[]byte, []byte] {
	return statemachine.Scan(s.State, prefix)
}

func (s *recordingState) KeysIn(start, end []byte) iter.Seq[[]byte] {
	return statemachine.Keys(s.State, start, end)
}

func (s *recordingState) Size() int {
	used, _ := statemachine.Size(s.State)
	return used
}

func (s *recordingState) Limit() int {
	_, limit := statemachine.Size(s.State)
	return limit
}

// Atomically implements statemachine.Undoer. If the changes that f made are undone, it discards their records too.
func (s *recordingState) Atomically(f func() error) error {
	outer := s.State
	end := len(s.buf)
	dropped := s.dropped
	keep := false
	defer func() {
		s.State = outer
		if !keep {
			s.buf = s.buf[:end]
			s.dropped = dropped
		}
	}()
	err := statemachine.Atomically(outer, func(inner statemachine.State) error {
		s.State = inner
		return f()
	})
	keep = err == nil
	return err
}

func (s *recordingState) TimerAt(key []byte) (int64, bool) { return statemachine.TimerAt(s.State, key) }

// SetTimer records the timer before setting it, because key may alias the state.
func (s *recordingState) SetTimer(key []byte, atUS int64) error {
	end := len(s.buf)
	dropped := s.dropped
	at := binary.BigEndian.AppendUint64(make([]byte, 0, 8), uint64(atUS))
	if s.begin(effectSetTimer, key, len(at)) {
		s.buf = appendSized(s.buf, at)
	}
	err := statemachine.SetTimer(s.State, key, atUS)
	if err != nil {
		s.buf = s.buf[:end]
		s.dropped = dropped
	}
	return err
}

func (s *recordingState) CancelTimer(key []byte) {
	s.begin(effectCancelTimer, key, 0)
	statemachine.CancelTimer(s.State, key)
}

func (s *recordingState) Spaces() (statemachine.Spaces, uint64) {
	return statemachine.SpacesOf(s.State)
}

func (s *recordingState) SpaceBytes(i int) int { return statemachine.SpaceBytes(s.State, i) }

// Emit implements statemachine.Emitter. Events are among the effects, so that followers still get them after a restart.
func (s *recordingState) Emit(topic string, data []byte) {
	if s.begin(effectEmit, []byte(topic), len(data)) {
		s.buf = appendSized(s.buf, data)
	}
	statemachine.Emit(s.State, topic, data)
}

func (s *recordingState) Programs() (active, wanted deployment.Program) {
	return s.State.(deployment.View).Programs()
}

func (s *recordingState) Source(digest crypto.Digest) string {
	return s.State.(deployment.View).Source(digest)
}

func (s *recordingState) OrderedReads() orderedread.Tail { return orderedread.TailOf(s.State) }

func (s *recordingState) Host() deployment.Host { return s.State.(deployment.Hosted).Host() }

// Conclude records only the outcome, from which the engine derives the rest of a deployment again.
func (s *recordingState) Conclude(failure string) {
	s.begin(effectConclude, []byte(failure), 0)
	s.State.(deployment.State).Conclude(failure)
}
