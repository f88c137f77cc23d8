package transport

import (
	"net"
	"testing"
	"time"

	"google.golang.org/grpc/mem"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// thinRate is the number of bytes per second that a thinConn sends.
const thinRate = 50 << 10

// A thinListener accepts connections whose writes block, as they do once a socket's buffer is full.
type thinListener struct{ net.Listener }

func (l thinListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return thinConn{c}, err
}

type thinConn struct{ net.Conn }

func (c thinConn) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(len(p)) * time.Second / thinRate)
	return c.Conn.Write(p)
}

// thinPair returns two replicas with keys, of which the first sends through a thinConn.
func thinPair(t *testing.T) (sender, receiver *node) {
	lns, addrs := addrsOf(t, 2)
	addrs = append(addrs, "", "")
	sender, receiver = serve(t, 0, thinListener{lns[0]}, addrs, keyed), serve(t, 1, lns[1], addrs, keyed)
	<-sender.ups
	<-receiver.ups
	return sender, receiver
}

// wantVoteWithin sends a vote, and fails if it takes longer to arrive than the given number of bytes would.
func wantVoteWithin(t *testing.T, sender, receiver *node, bytes int) {
	t.Helper()
	limit := time.Duration(bytes)*time.Second/thinRate + 100*time.Millisecond // The margin is for the framing.
	sender.Send(1, &message.Commit{N: 1})
	sent := time.Now()

	var pending []message.Message
	for arrived := false; !arrived; {
		_, arrived = receiver.next(t, &pending, 0).(*message.Commit)
	}
	if took := time.Since(sent); took > limit {
		t.Errorf("the vote took %v, want at most %v", took, limit)
	}
}

// A heldStream keeps the marked frames that it is sent, as gRPC does until it has written them.
type heldStream struct {
	stream
	marked []mem.BufferSlice
}

func (s *heldStream) SendMsg(m any) error {
	if frame, ok := m.(mem.BufferSlice); ok {
		s.marked = append(s.marked, frame)
	}
	return nil
}

func TestTheSenderOfVotesStopsPausingOnceBulkDataIsWritten(t *testing.T) {
	l := newLink(&peer{}, "", nil, nil)
	close(l.closed) // A pause then ends at once, and shows only in the marker of its frame.
	send := func(out *outbox) []mem.BufferSlice {
		var s heldStream
		if err := l.send(&s, out, [][]byte{{1}}); err != nil {
			t.Fatal(err)
		}
		return s.marked
	}

	bulk := send(l.bulk)
	if len(send(l.connect)) == 0 {
		t.Error("the sender did not pause, although bulk data was waiting to be written")
	}

	bulk[0].Free()
	if len(send(l.connect)) > 0 {
		t.Error("the sender paused, although all bulk data had been written")
	}
}

func TestManyVotesOvertakeBulkData(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		sender, receiver := thinPair(t)
		for range 20 {
			sender.Send(1, &message.Relay{Group: testGroup("carol", string(make([]byte, 2*maxInline)))})
		}
		for n := range uint64(100) {
			sender.Send(1, &message.Prepare{N: n + 1})
			time.Sleep(10 * time.Millisecond)
		}

		// The vote waits for the write buffer that is being sent, for the one with the previous frame, and for its own.
		wantVoteWithin(t, sender, receiver, 3*tlsWriteBuffer)
	})
}

func TestAVoteOvertakesABacklogOfSmallRelays(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		sender, receiver := thinPair(t)
		for range 1000 {
			sender.Send(1, &message.Relay{Group: testGroup("carol", string(make([]byte, 200)))})
			time.Sleep(time.Millisecond)
		}

		// The frames may follow each other quickly enough to fill a write buffer, and the vote then waits for two.
		wantVoteWithin(t, sender, receiver, 2*tlsWriteBuffer)
	})
}

func TestSmallRelaysKeepAShareOfABusyLink(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		sender, receiver := thinPair(t)
		const large, small, each = 2 * maxInline, 1000, 2 << 20
		for _, size := range []int{large, small} {
			for range each / size {
				sender.Send(1, &message.Relay{Group: testGroup("carol", string(make([]byte, size)))})
			}
		}

		var pending []message.Message
		all, inSmall := 0, 0
		for all < each {
			size := len(receiver.next(t, &pending, 0).(*message.Relay).Group.Raw)
			all += size
			if size < large {
				inSmall += size
			}
		}
		if inSmall < all/6 {
			t.Errorf("%d of %d bytes were in small relays, want at least a sixth", inSmall, all)
		}
	})
}
