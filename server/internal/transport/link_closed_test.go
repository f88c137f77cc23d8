package transport

import (
	"errors"
	"io"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
)

// A countingStream counts the frames that are sent on it, and then ends.
type countingStream struct {
	stream
	frames int
}

func (s *countingStream) SendMsg(any) error {
	s.frames++
	return io.EOF
}

// The peer would take the message for one of the old epoch, in which its sender may not be the primary of that view.
func TestAMessageOfANewEpochNeverLeavesOnALinkOfTheOldOne(t *testing.T) {
	l := verifyingLink(t)
	l.p.link.Store(l)
	l.told = l.p.t.unlinked.Load() // The link has nothing else to say.
	l.close(errNewEpoch)
	l.p.t.Send(l.p.index, &message.Prepare{View: 1, N: 1})

	var s countingStream
	if err := l.write(&s, l.connect); s.frames > 0 || !errors.Is(err, errNewEpoch) {
		t.Errorf("the closed link has sent %d frames, and ends with %v", s.frames, err)
	}
}
