package transport

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

// alone starts replica 0 of four. The test plays its peers.
func alone(t *testing.T, change ...func(*Options, *node)) *node {
	lns, addrs := addrsOf(t, 1)
	return serve(t, 0, lns[0], append(addrs, "", "", ""), change...)
}

func TestStrangersAreRefusedByValue(t *testing.T) {
	n := alone(t)
	for name, c := range map[string]struct {
		change func(h *pbftv1.Hello)
		code   codes.Code
		want   string
	}{
		"version": {func(h *pbftv1.Hello) { h.Version = 2 }, codes.FailedPrecondition,
			"version 2, but this replica uses version 1"},
		"cluster": {func(h *pbftv1.Hello) { h.ClusterId = []byte{0xab} }, codes.PermissionDenied,
			"has cluster_id ab, but replica 0 has 010203"},
		"receiver": {func(h *pbftv1.Hello) { h.To = 2 }, codes.PermissionDenied, "wants replica 2, but this is replica 0"},
		"index out of range": {func(h *pbftv1.Hello) { h.Index = 4 }, codes.PermissionDenied,
			"claims index 4, but a peer of replica 0 must have a different index below 4"},
		"index of itself": {func(h *pbftv1.Hello) { h.Index = 0 }, codes.PermissionDenied, "claims index 0"},
		"incarnation": {func(h *pbftv1.Hello) { h.Incarnation = 9 }, codes.PermissionDenied,
			"replica 1 has incarnation 9, but the epoch expects 0"},
		"length of digest": {func(h *pbftv1.Hello) { h.ConfigDigest = []byte{1} }, codes.InvalidArgument,
			"config_digest has 1 bytes"},
		"configuration": {func(h *pbftv1.Hello) {
			h.ConfigDigest = make([]byte, 32)
			h.Values[0].Value = "7"
		}, codes.FailedPrecondition, `replicas is 4 here and "7" there`},
	} {
		h := helloOf(t, 1)
		c.change(h)
		for _, bulk := range []bool{false, true} {
			err := end(dialStranger(t, n.addr).open(bulk, frameWith(h)))
			wantStatus(t, err, c.code, c.want)
			if t.Failed() {
				t.Fatalf("the failing case is %s, with bulk=%v", name, bulk)
			}
		}
	}
	if len(n.ups) > 0 || len(n.frames) > 0 {
		t.Error("a stranger was given a link")
	}
	if log := n.log.String(); !strings.Contains(log, "stranger on the peer port refused") ||
		!strings.Contains(log, "remote=127.0.0.1:") {
		t.Errorf("the log does not report the refusal and the caller's address:\n%s", log)
	}
}

func TestTheLargerIndexDials(t *testing.T) {
	lns, addrs := addrsOf(t, 1)
	n := serve(t, 2, lns[0], append([]string{"", ""}, addrs[0], ""))
	h := helloOf(t, 1)
	h.To = 2
	wantStatus(t, end(dialStranger(t, n.addr).open(false, frameWith(h))), codes.PermissionDenied, "larger index must dial")
}

func TestFirstFrameMustBeAHello(t *testing.T) {
	n := alone(t)
	vote := frameOf(testEpoch, &message.Prepare{N: 1})
	both, err := proto.Marshal(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{
		Hello: helloOf(t, 1), Messages: []*pbftv1.PeerMessage{generatedForm(&message.Prepare{N: 1})},
	}})
	if err != nil {
		t.Fatal(err)
	}
	for want, first := range map[string][]byte{
		"a hello and nothing else": vote,
		"and nothing else":         both,
		"hello":                    nil,
		"first frame: proto":       []byte("\xff\xff\xff"),
		"a hello has at most":      make([]byte, maxHello+1),
	} {
		wantStatus(t, end(dialStranger(t, n.addr).open(false, first)), codes.InvalidArgument, want)
	}
	if len(n.frames) > 0 {
		t.Error("a message was delivered without a valid hello")
	}
}

func TestGarbageOnThePeerPortIsClosedAndLogged(t *testing.T) {
	nodes := cluster(t, 2)
	for _, garbage := range []string{
		"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "\x16\x03\x01\x02\x00\x01", strings.Repeat("\x00", 1<<16),
		"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + strings.Repeat("\xff", 100),
	} {
		c, err := net.Dial("tcp", nodes[0].addr)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.Write([]byte(garbage)); err != nil {
			t.Fatal(err)
		}
		_ = c.(*net.TCPConn).CloseWrite()
		_, _ = io.Copy(io.Discard, c) // until the other end closes
		c.Close()
	}
	vote := &message.Prepare{N: 1}
	nodes[1].Send(0, vote)
	var pending []message.Message
	nodes[0].next(t, &pending, 1)
	if log := nodes[0].log.String(); !strings.Contains(log, "no replica introduced itself") {
		t.Errorf("the log does not report the closed connections:\n%s", log)
	}
}

func TestClientsAreToldTheirPort(t *testing.T) {
	n := alone(t)
	conn := dialStranger(t, n.addr)
	_, err := pbftv1.NewClientServiceClient(conn.conn).GetOutcome(t.Context(), &pbftv1.GetOutcomeRequest{})
	wantStatus(t, err, codes.Unimplemented, "this port is for replicas, and clients must use port 30000")
}

func TestSecondConnectionIsRefusedWhileTheFirstLives(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		nodes := cluster(t, 2)
		err := end(dialStranger(t, nodes[0].addr).open(false, frameWith(helloOf(t, 1))))
		wantStatus(t, err, codes.AlreadyExists, "replica 1 is already connected from 127.0.0.1:")
		nodes[1].Send(0, &message.Prepare{N: 7})
		var pending []message.Message
		if m := nodes[0].next(t, &pending, 1); m.(*message.Prepare).N != 7 || len(nodes[0].downs) > 0 {
			t.Errorf("got %+v and %d broken links, want the Prepare for 7 and none", m, len(nodes[0].downs))
		}
	})
}

func TestSecondConnectionReplacesOneThatDoesNotAnswer(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		n := alone(t)
		dead := dialStranger(t, n.addr).connect(false, helloOf(t, 1)) // never reads the ping
		second := dialStranger(t, n.addr)
		call := second.connect(false, helloOf(t, 1))
		wantStatus(t, end(dead), codes.Aborted, "a new one replaces it")
		second.send(call, frameOf(testEpoch, &message.Prepare{N: 7}))
		var pending []message.Message
		n.next(t, &pending, 1)
		if a, down, b := <-n.ups, <-n.downs, <-n.ups; a != 1 || down != 1 || b != 1 {
			t.Errorf("the link events were up %d, down %d and up %d, want peer 1 each time", a, down, b)
		}
	})
}

func TestPingIsAnsweredBeforeEverythingElse(t *testing.T) {
	n := alone(t)
	s := dialStranger(t, n.addr)
	call := s.connect(false, helloOf(t, 1))
	<-n.ups
	ping, err := proto.Marshal(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{Epoch: testEpoch,
		Messages: []*pbftv1.PeerMessage{
			{Message: &pbftv1.PeerMessage_Ping{Ping: &pbftv1.Ping{Nonce: 5}}},
		}}})
	if err != nil {
		t.Fatal(err)
	}
	s.send(call, ping)

	var messages []*pbftv1.PeerMessage
	for len(messages) == 0 { // The list of missing links has a frame of its own.
		messages = nextFrame(t, call).GetMessages()
	}
	if messages[0].GetPong().GetNonce() != 5 {
		t.Errorf("got %v, want a pong with nonce 5", messages)
	}
}

func nextFrame(t *testing.T, call stream) *pbftv1.PeerFrame {
	t.Helper()
	var raw wire.Raw
	if err := call.RecvMsg(&raw); err != nil {
		t.Fatal(err)
	}

	response := &pbftv1.ConnectResponse{}
	if err := proto.Unmarshal(raw.Data, response); err != nil {
		t.Fatal(err)
	}
	return response.GetFrame()
}

func TestAPeerIsToldOfEachChangeInTheMissingLinks(t *testing.T) {
	n := alone(t)
	call := dialStranger(t, n.addr).connect(false, helloOf(t, 1))
	want := func(unlinked uint64) {
		t.Helper()
		if frame := nextFrame(t, call); frame.Unlinked == nil || frame.GetUnlinked() != unlinked {
			t.Fatalf("got %v, want the missing links %04b", frame, unlinked)
		}
	}

	want(0b1100)
	dialStranger(t, n.addr).connect(false, helloOf(t, 2))
	want(0b1000)
	dialStranger(t, n.addr).connect(false, helloOf(t, 3))
	want(0)
	n.peers[2].disconnect(errStopping)
	want(0b0100)
}

func TestBulkBelongsToTheConnectionOfItsLink(t *testing.T) {
	n := alone(t)
	const want = "must call Connect first, and then Bulk once on the same connection"
	first, other := dialStranger(t, n.addr), dialStranger(t, n.addr)
	wantStatus(t, end(first.open(true, frameWith(helloOf(t, 1)))), codes.FailedPrecondition, want)
	first.connect(false, helloOf(t, 1))
	wantStatus(t, end(other.open(true, frameWith(helloOf(t, 1)))), codes.FailedPrecondition, want)
	bulk := first.connect(true, helloOf(t, 1))
	wantStatus(t, end(first.open(true, frameWith(helloOf(t, 1)))), codes.FailedPrecondition, want)
	first.send(bulk, frameOf(testEpoch, &message.Body{Batch: testBatch(1, "x")}))
	var pending []message.Message
	n.next(t, &pending, 1)
}

func TestOversizedFrameEndsTheStreamAndIsCounted(t *testing.T) {
	n := alone(t)
	s := dialStranger(t, n.addr)
	call := s.connect(false, helloOf(t, 1))
	s.send(call, make([]byte, maxReceived(testLimits)+1))
	wantStatus(t, end(call), codes.ResourceExhausted, "larger than max")
	<-n.downs
	if p := n.Peers()[0]; p.Reasons[TooLarge] != 1 {
		t.Errorf("the peer's state is %+v, want one message refused as too large", p)
	}
}

func TestBrokenFrameEndsTheStream(t *testing.T) {
	n := alone(t)
	s := dialStranger(t, n.addr)
	call := s.connect(false, helloOf(t, 1))
	s.send(call, frameWith(helloOf(t, 1))) // a second hello
	wantStatus(t, end(call), codes.InvalidArgument, "out of place")
}

func TestReplyOfAnotherReplicaEndsTheLink(t *testing.T) {
	n := alone(t)
	s := dialStranger(t, n.addr)
	call := s.connect(false, helloOf(t, 1))
	s.send(call, frameOf(testEpoch, &message.Reply{
		Client: "c", Replica: 2, Result: request.Result{Status: request.StatusOK},
	}))
	wantStatus(t, end(call), codes.ResourceExhausted, "a reply in the name of replica 2 came from replica 1")
}

func TestAPeerThatSendsTooManyInvalidMessagesIsBanned(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		n := alone(t)
		s := dialStranger(t, n.addr)
		call := s.connect(false, helloOf(t, 1))
		<-n.ups
		s.send(call, frameOf(testEpoch, &message.Prepare{N: 1}))
		bad := frameOf(testEpoch, &message.FetchReply{}) // invalid, because it names no client
		for range maxInvalid + 1 {
			s.send(call, bad)
		}
		wantStatus(t, end(call), codes.ResourceExhausted, "try again in 1s")
		<-n.downs
		wantStatus(t, end(s.open(false, frameWith(helloOf(t, 1)))), codes.ResourceExhausted, "try again in")
		if p := n.Peers()[0]; p.Rejected != maxInvalid+1 || p.Reasons[Malformed] != maxInvalid+1 ||
			!strings.Contains(p.LastError, "try again") {
			t.Errorf("the peer's state is %+v, want maxInvalid+1 malformed messages and a ban", p)
		}
		s.connect(false, helloOf(t, 2)) // Other peers are still admitted.
		if peer := <-n.ups; peer != 2 {
			t.Errorf("replica %d was admitted, want replica 2", peer)
		}
	})
}

// The duration of a ban doubles each time, and is eventually reset.
func TestPenaltyGrowsAndIsForgotten(t *testing.T) {
	p := &peer{rejected: make(map[Reason]uint64)}
	now := time.Unix(1_700_000_000, 0)
	fill := func() (ban time.Duration) {
		for range maxInvalid {
			if ban := p.count(BadSignature, "", now); ban != 0 {
				t.Fatal("the peer was banned too early")
			}
		}
		return p.count(BadSignature, "", now)
	}
	for _, want := range []time.Duration{1, 2, 4, 8, 16, 32, 60, 60} {
		if ban := fill(); ban != want*time.Second {
			t.Errorf("the peer was banned for %v, want %ds", ban, want)
		}
	}
	now = now.Add(penaltyMost + penaltyMemory + time.Second)
	if ban := fill(); ban != penaltyFirst {
		t.Errorf("after a long pause, the peer was banned for %v, want penaltyFirst", ban)
	}
	for i := range 3 * maxInvalid { // These are too infrequent to cause a ban.
		now = now.Add(invalidWindow/maxInvalid + time.Millisecond)
		if ban := p.count(BadSignature, "", now); ban != 0 {
			t.Fatalf("the peer was banned at message %d", i)
		}
	}
	for range 3 * maxInvalid { // These reasons do not indicate a faulty peer.
		if ban := p.count(NotSupported, "", now) + p.count(WrongEpoch, "", now); ban != 0 {
			t.Fatal("the peer was banned although it committed no fault")
		}
	}
	if ban := p.count(WrongSender, "", now); ban == 0 {
		t.Error("a peer that sent a message in another replica's name was not banned")
	}
}

func TestHelloMustComeInTime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		r, w := io.Pipe()
		tr := &Transport{ctx: t.Context()}
		_, err := tr.awaitHello(&silent{r: r})
		wantStatus(t, err, codes.DeadlineExceeded, "no hello arrived within 5s")
		_ = w.Close()
		tr.wg.Wait()
	})
}

// silent is a stream whose other end sends nothing until it is closed.
type silent struct {
	stream
	r io.Reader
}

func (s *silent) RecvMsg(any) error {
	_, err := bufio.NewReader(s.r).ReadByte()
	return err
}

func TestConnectionsOfThePeerPortAreBounded(t *testing.T) {
	n := alone(t)
	n.conns.mu.Lock()
	n.conns.limit = 2
	n.conns.mu.Unlock()
	var conns []net.Conn
	for range 3 {
		c, err := net.Dial("tcp", n.addr)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		conns = append(conns, c)
	}
	if _, err := conns[2].Read(make([]byte, 1)); err != nil { // HTTP/2 settings
		t.Errorf("idle connections keep a new one out: %v", err)
	}
	_, _ = io.Copy(io.Discard, conns[0]) // The oldest one is closed instead.
	n.conns.mu.Lock()
	defer n.conns.mu.Unlock()
	if _, stays := n.conns.open[conns[1].LocalAddr().String()]; !stays || len(n.conns.open) > 2 {
		t.Errorf("the open connections are %v, want only the two newest", n.conns.open)
	}
	if log := n.log.String(); !strings.Contains(log, `what="connections to the peer port" limit=2`) {
		t.Errorf("the log does not name the limit:\n%s", log)
	}
}

func TestStrangersDisplaceNoLink(t *testing.T) {
	n := alone(t)
	n.conns.mu.Lock()
	n.conns.limit = 1
	n.conns.mu.Unlock()
	peer := dialStranger(t, n.addr)
	call := peer.connect(false, helloOf(t, 1))
	<-n.ups
	c, err := net.Dial("tcp", n.addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Read(make([]byte, 1)); err == nil {
		t.Error("a connection above the limit was served")
	}
	peer.send(call, frameOf(testEpoch, &message.Prepare{}))
	var pending []message.Message
	n.next(t, &pending, 1)
}

func TestThePeerPortUnpacksNothing(t *testing.T) {
	n := alone(t)
	conn, err := grpc.NewClient(wire.Target(n.addr), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	call, err := pbftv1.NewPeerServiceClient(conn).Connect(t.Context(), grpc.UseCompressor(gzip.Name))
	if err != nil {
		t.Fatal(err)
	}
	_ = call.Send(&pbftv1.ConnectRequest{Frame: &pbftv1.PeerFrame{Hello: helloOf(t, 1)}}) // Recv reports the error.
	_, err = call.Recv()
	wantStatus(t, err, codes.Internal, "no compressed messages")
}

func TestStrangerCannotSendMuch(t *testing.T) {
	n := alone(t)
	err := end(dialStranger(t, n.addr).open(false, make([]byte, 2*maxIntroduction)))
	if status.Code(err) != codes.Unavailable {
		t.Errorf("got %v, want a closed connection", err)
	}
}

// Frames may be in flight when a link ends. If they closed the connection, the peer would not learn the reason.
func TestPeerIsNoStrangerAfterItsLinkEnded(t *testing.T) {
	n := alone(t)
	ours, theirs := net.Pipe()
	c := n.conns.add(ours)
	defer func() { _ = c.Close() }()
	n.conns.linkBegan(ours.RemoteAddr().String())
	n.conns.linkEnded(ours.RemoteAddr().String())
	go func() { _, _ = theirs.Write(make([]byte, 2*maxIntroduction)) }()
	if _, err := io.CopyN(io.Discard, c, 2*maxIntroduction); err != nil {
		t.Error(err)
	}
}

func TestConnectionWithoutLinkExpires(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		n := alone(t)
		idle, linked := dialStranger(t, n.addr), dialStranger(t, n.addr)
		err := end(idle.open(false, nil))
		wantStatus(t, err, codes.InvalidArgument, "hello")
		call := linked.connect(false, helloOf(t, 1))
		<-n.ups
		n.conns.mu.Lock()
		var open []*conn
		for _, c := range n.conns.open {
			open = append(open, c)
		}
		n.conns.mu.Unlock()
		if len(open) != 2 {
			t.Fatalf("%d connections are open, want 2", len(open))
		}
		for _, c := range open {
			c.expire()
		}
		linked.send(call, frameOf(testEpoch, &message.Prepare{}))
		var pending []message.Message
		n.next(t, &pending, 1)
		n.conns.mu.Lock()
		defer n.conns.mu.Unlock()
		if len(n.conns.open) != 1 {
			t.Errorf("%d connections remain open, want 1", len(n.conns.open))
		}
	})
}
