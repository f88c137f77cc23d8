package gateway

import (
	"strings"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestSessionIsOpenOnFewStreams(t *testing.T) {
	p := start(t)
	oldest := p.session(t)
	open := wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Outcomes: []wire.OutcomeQuery{{Handle: 1, Number: 1}}}
	oldest.send(open)
	oldest.single()
	for range maxSubscribers {
		c := p.session(t)
		c.send(open)
		c.single()
	}
	if r := oldest.refusal(); r.Reason != pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA || r.Handle != 1 {
		t.Errorf("got %+v, want a CLIENT_QUOTA refusal for handle 1", r)
	}
	if _, n := p.server.sessions.size(); n != maxSubscribers {
		t.Errorf("%d sessions open, want %d", n, maxSubscribers)
	}
}

func TestStreamWithManySessionsLeavesRoomForOthers(t *testing.T) {
	p := start(t)
	count := func(n int) {
		p.server.sessions.mu.Lock()
		defer p.server.sessions.mu.Unlock()
		p.server.sessions.count += n
	}
	count(maxSessions - 5)
	defer count(5 - maxSessions)
	greedy, modest := p.session(t), p.session(t)
	for handle := range uint32(4) {
		greedy.send(wire.SessionRequest{Opens: []wire.Open{{Handle: handle, Client: "a", Session: 1 + uint64(handle)}}})
	}
	if r := greedy.refusal(); r.Handle != 3 || r.Reason != pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED {
		t.Errorf("got %+v, want an OVERLOADED refusal for handle 3", r)
	}
	modest.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "b", Session: 1}},
		Groups: []wire.Group{group(1, 5)}})
	modest.block()
}

func TestInfoComesAgainWhenTheViewChanges(t *testing.T) {
	p := start(t)
	c := p.session(t)
	p.locked(func() { p.info.View, p.info.Normal = 5, false })
	p.server.Changed()
	for c.in.Info.View != 5 {
		c.receive()
	}
	if c.in.Info.Normal {
		t.Error("the replica is reported as taking part")
	}
}

func TestMalformedStreamIsClosed(t *testing.T) {
	p := start(t)
	c := p.session(t)
	if err := c.SendMsg(&wire.Raw{Data: []byte{0x0a, 0xff}}); err != nil {
		t.Fatal(err)
	}
	if err := c.tryReceive(); status.Code(err) != codes.InvalidArgument {
		t.Errorf("got %v, want InvalidArgument", err)
	}
}

func TestOversizedMessageIsRefused(t *testing.T) {
	p := start(t)
	c := p.session(t)
	if err := c.SendMsg(&wire.Raw{Data: make([]byte, 5<<20)}); err != nil {
		t.Fatal(err)
	}
	if err := c.tryReceive(); status.Code(err) != codes.ResourceExhausted || !strings.Contains(err.Error(), "5242880") {
		t.Errorf("an oversized stream message: got %v, want ResourceExhausted with the size", err)
	}
	client := pbftv1.NewClientServiceClient(p.dial(t))
	_, err := client.Submit(t.Context(), &pbftv1.SubmitRequest{Client: "a", Op: make([]byte, 5<<20)})
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("an oversized unary request: got %v, want ResourceExhausted", err)
	}
}

func TestStreamWhoseClientDoesNotReadIsClosed(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Outcomes: []wire.OutcomeQuery{{Handle: 1, Number: 1}}})
	c.single()
	big := make([]byte, 4<<20)
	// Send more than the outbox and the connection's window can hold together.
	for range 1 + outboxBytes/len(big) + 16<<20/len(big) {
		p.server.DeliverReply(&message.Reply{Client: "a", Session: 11, Replica: 2,
			Result: request.Result{N: 1, Number: 1, Status: request.StatusOK, Value: big}})
	}
	var err error
	for err == nil {
		err = c.tryReceive()
	}
	if status.Code(err) != codes.ResourceExhausted {
		t.Errorf("got %v, want ResourceExhausted", err)
	}
}

func TestStreamWhoseClientNeverReadsHoldsNothing(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Outcomes: []wire.OutcomeQuery{{Handle: 1, Number: 1}}})
	c.single()
	big := make([]byte, 4<<20)
	for range 1 + outboxBytes/len(big) + 16<<20/len(big) {
		p.server.DeliverReply(&message.Reply{Client: "a", Session: 11, Replica: 2,
			Result: request.Result{N: 1, Number: 1, Status: request.StatusOK, Value: big}})
	}

	// The client has stopped reading, but stays connected.
	testport.Until(t, "no streams, sessions or bytes are left", func() bool {
		streams, open := p.server.sessions.size()
		return streams == 0 && open == 0 && p.server.replies.Load() == 0
	})
	p.server.port.Close() // This waits for the stream's goroutines.
}

func TestStopEndsStreams(t *testing.T) {
	p := start(t)
	c := p.session(t)
	if err := p.server.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := c.tryReceive(); status.Code(err) != codes.Unavailable {
		t.Errorf("got %v, want Unavailable", err)
	}
}

func TestStreamThatEndsLeavesNothingBehind(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Groups: []wire.Group{group(1, 1)}})
	c.block()
	c.cancel()
	if err := c.tryReceive(); status.Code(err) != codes.Canceled {
		t.Fatalf("got %v, want Canceled", err)
	}
	if err := p.server.Stop(t.Context()); err != nil { // Stop waits for the readers.
		t.Fatal(err)
	}
	if streams, open := p.server.sessions.size(); streams != 0 || open != 0 {
		t.Errorf("%d streams and %d sessions are left, want none", streams, open)
	}
}

func TestHalfClosedStreamStillGetsReplies(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Groups: []wire.Group{group(1, 1)}})
	if err := c.CloseSend(); err != nil {
		t.Fatal(err)
	}
	if b := c.block(); b.N != 1 {
		t.Errorf("got %+v, want the block of batch 1", b)
	}
}

func TestSessionByGeneratedStub(t *testing.T) {
	p := start(t)
	s, err := pbftv1.NewClientServiceClient(p.dial(t)).Session(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	err = s.Send(&pbftv1.SessionRequest{
		Opens: []*pbftv1.Open{{Handle: 4, Client: "a", Session: 11}},
		Groups: []*pbftv1.Group{{Handle: 4,
			Requests: []*pbftv1.Request{{Number: 1, Op: []byte("x")}, {Number: 2, Op: []byte("y")}}}},
	})
	if err != nil {
		t.Fatal(err)
	}
	var info *pbftv1.ServerInfo
	var blocks []*pbftv1.BlockReply
	for len(blocks) == 0 {
		in, err := s.Recv()
		if err != nil {
			t.Fatal(err)
		}
		if in.GetInfo() != nil {
			info = in.GetInfo()
		}
		blocks = in.GetBlocks()
	}
	if info.GetIndex() != 2 || info.GetMaxOperationBytes() != 1044480 {
		t.Errorf("got the info %v, want index 2 and an operation limit of 1044480", info)
	}
	if r := blocks[0].GetResults(); blocks[0].GetHandle() != 4 || len(r) != 2 || string(r[1].GetResult()) != "1:y" {
		t.Errorf("got the blocks %v, want two results for handle 4", blocks)
	}
}

func TestARefusedStreamDisplacesNoSubscriber(t *testing.T) {
	s := &sessions{byKey: map[sessionKey][]subscriber{}}
	key := sessionKey{"a", 11}
	for range maxSubscribers {
		s.open(key, subscriber{out: newOutbox(new(atomic.Int64))}, 0)
	}
	if s.open(key, subscriber{out: newOutbox(new(atomic.Int64))}, maxSessions) {
		t.Fatal("a client opened more than its share of sessions")
	}
	subscribed := 0
	s.each(key, func(sub subscriber) {
		if sub.out != nil && sub.out.bytes == 0 { // It has not been sent a refusal.
			subscribed++
		}
	})
	if subscribed != maxSubscribers || s.count != maxSubscribers {
		t.Errorf("%d streams are subscribed and %d are counted, want %d", subscribed, s.count, maxSubscribers)
	}
}
