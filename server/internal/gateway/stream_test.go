package gateway

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// caller is the client's end of a session stream. It uses the hand-written codec.
type caller struct {
	t *testing.T
	grpc.ClientStream
	in     wire.SessionResponse // in holds what has been received but not yet consumed.
	cancel context.CancelFunc
}

// patient returns a context for a stream. It is cancelled if the test hangs, so that a wait for a message fails. It has
// no deadline, which the server would see.
func patient(t *testing.T) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(t.Context())
	timer := time.AfterFunc(testport.Patience, func() {
		if ctx.Err() == nil {
			t.Errorf("a stream is still open after %v", testport.Patience)
		}
		cancel()
	})
	t.Cleanup(func() { timer.Stop() })
	return ctx, cancel
}

func (p *port) session(t *testing.T) *caller {
	t.Helper()
	conn := p.dial(t, wire.DialOptions(64<<20)...)
	ctx, cancel := patient(t)
	desc := &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}
	s, err := conn.NewStream(ctx, desc, pbftv1.ClientService_Session_FullMethodName)
	if err != nil {
		t.Fatal(err)
	}
	c := &caller{t: t, ClientStream: s, cancel: cancel}
	c.receive()
	if c.in.Info == nil || c.in.Info.Replicas != 4 || c.in.Info.Index != 2 {
		t.Fatalf("the first message is %+v, want the server's info", c.in)
	}
	return c
}

func (c *caller) send(m wire.SessionRequest) {
	c.t.Helper()
	if err := c.SendMsg(&wire.Segments{Parts: [][]byte{m.Append(nil)}}); err != nil {
		c.t.Fatal(err)
	}
}

func (c *caller) receive() {
	c.t.Helper()
	if err := c.tryReceive(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *caller) tryReceive() error {
	var raw wire.Raw
	if err := c.RecvMsg(&raw); err != nil {
		return err
	}
	var m wire.SessionResponse
	if err := m.Parse(raw.Data); err != nil {
		return err
	}
	if m.Info != nil {
		c.in.Info = m.Info
	}
	c.in.Blocks = append(c.in.Blocks, m.Blocks...)
	c.in.Singles = append(c.in.Singles, m.Singles...)
	c.in.Refusals = append(c.in.Refusals, m.Refusals...)
	c.in.Reads = append(c.in.Reads, m.Reads...)
	return nil
}

func (c *caller) block() wire.Block {
	c.t.Helper()
	for len(c.in.Blocks) == 0 {
		c.receive()
	}
	b := c.in.Blocks[0]
	c.in.Blocks = c.in.Blocks[1:]
	return b
}

func (c *caller) single() wire.Single {
	c.t.Helper()
	for len(c.in.Singles) == 0 {
		c.receive()
	}
	x := c.in.Singles[0]
	c.in.Singles = c.in.Singles[1:]
	return x
}

func (c *caller) refusal() wire.Refusal {
	c.t.Helper()
	for len(c.in.Refusals) == 0 {
		c.receive()
	}
	r := c.in.Refusals[0]
	c.in.Refusals = c.in.Refusals[1:]
	return r
}

func oneRequest(number uint64, op string) request.Request {
	return request.Request{Number: number, Kind: request.KindOperation, Op: []byte(op), ClientTime: request.NoClientTime}
}

func group(handle uint32, numbers ...uint64) wire.Group {
	g := wire.Group{Handle: handle}
	for _, n := range numbers {
		g.Requests = append(g.Requests, oneRequest(n, fmt.Sprint(n)))
	}
	return g
}

func TestSessionGetsBlocksInFullOrByDigest(t *testing.T) {
	p := start(t)
	c := p.session(t)
	many := make([]uint64, 30)
	for i := range many {
		many[i] = uint64(i + 1)
	}
	c.send(wire.SessionRequest{
		Opens:  []wire.Open{{Handle: 1, Client: "a", Session: 11}, {Handle: 2, Client: "b", Session: 22, Digests: true}},
		Groups: []wire.Group{group(1, 5, 6), group(2, many...)},
	})
	b := c.block()
	if b.Handle != 1 || b.N != 1 || len(b.Results) != 2 || string(b.Results[1].Value) != "1:6" {
		t.Errorf("the first block is %+v, want two full results for handle 1 in batch 1", b)
	}
	b = c.block()
	if b.Handle != 2 || b.N != 2 || b.Results != nil || b.Digest.IsZero() {
		t.Errorf("the second block is %+v, want only a digest for handle 2 in batch 2", b)
	}
	var list []byte
	for _, x := range many {
		r := request.Result{N: 2, Number: x, Status: request.StatusOK, Value: fmt.Append(nil, "2:", x)}
		list = request.AppendResult(list, 22, &r)
	}
	if want := request.BlockDigest(p.server.cluster, list); b.Digest != want {
		t.Errorf("digest %v, want %v", b.Digest, want)
	}
}

func TestSessionGroupsHaveNoOrigin(t *testing.T) {
	p := start(t)
	got := make(chan request.GroupView, 1)
	p.locked(func() {
		p.admit = func(g request.GroupView) consensus.Reason {
			got <- g
			return consensus.OK
		}
	})
	c := p.session(t)
	g := group(7, 1)
	g.Alone, g.Retry, g.Signature = true, true, make([]byte, 64)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 7, Client: "a", Session: 11}}, Groups: []wire.Group{g}})
	view := <-got
	want := request.Group{Client: "a", Session: 11, Requests: g.Requests, Signature: g.Signature}
	if string(view.Raw) != string(want.Append(nil)) {
		t.Errorf("the core received the group %+v, want the canonical encoding without an origin", view)
	}
	p.locked(func() {
		if want := (consensus.Source{Alone: true, Retry: true}); p.sources[0] != want {
			t.Errorf("source %+v, want %+v", p.sources[0], want)
		}
	})
}

func TestRepliesGoToEveryStreamOfTheSession(t *testing.T) {
	p := start(t)
	a, b := p.session(t), p.session(t)
	open := wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Outcomes: []wire.OutcomeQuery{{Handle: 1, Number: 9}}}
	b.send(open)
	b.single() // The answer shows that the session is open on b.
	open.Groups = []wire.Group{group(1, 1)}
	a.send(open)
	if x, y := a.block(), b.block(); x.N != y.N {
		t.Errorf("the streams received the blocks %+v and %+v, want the same batch", x, y)
	}
}

func TestOutcomeQueries(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Groups: []wire.Group{group(1, 5)}})
	c.block()
	for _, x := range []struct {
		query   wire.OutcomeQuery
		status  request.Status
		session uint64
	}{
		{wire.OutcomeQuery{Handle: 1, Number: 5}, request.StatusOK, 11},
		{wire.OutcomeQuery{Handle: 1, Number: 5, Session: 11}, request.StatusOK, 11},
		{wire.OutcomeQuery{Handle: 1, Number: 5, Session: 12}, request.StatusRejected, 12},
		{wire.OutcomeQuery{Handle: 1, Number: 6, Session: 11}, request.StatusNotExecuted, 11},
	} {
		c.send(wire.SessionRequest{Outcomes: []wire.OutcomeQuery{x.query}})
		s := c.single()
		if s.Result.Status != x.status || s.Session != x.session || s.Replica != 2 || s.Client != "a" ||
			s.Result.Number != x.query.Number {
			t.Errorf("query %+v: got the unexpected answer %+v", x.query, s)
		}
	}
	for _, q := range []wire.OutcomeQuery{{Handle: 3, Number: 1}, {Handle: 1, Number: 1 << 53}} {
		c.send(wire.SessionRequest{Outcomes: []wire.OutcomeQuery{q}})
		if r := c.refusal(); r.First != q.Number || r.Reason != pbftv1.RefusalReason_REFUSAL_REASON_INVALID {
			t.Errorf("query %+v: got %+v, want an INVALID refusal of that number", q, r)
		}
	}
}

func TestOwnRepliesReachTheSession(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}},
		Outcomes: []wire.OutcomeQuery{{Handle: 1, Number: 1}}})
	c.single() // The answer shows that the session is open.
	m := message.Reply{View: 3, Client: "a", Session: 11, Replica: 1,
		Result: request.Result{N: 9, Number: 4, Status: request.StatusOK, Value: []byte("x")}}
	p.server.DeliverReply(&m) // Another replica's reply is not sent on this replica's streams.
	m.Replica = 2
	p.server.DeliverReply(&m)
	if s := c.single(); s.Replica != 2 || s.View != 3 || s.Result.N != 9 || string(s.Result.Value) != "x" {
		t.Errorf("got %+v, want the reply of replica 2", s)
	}
}

func TestSessionRefusals(t *testing.T) {
	p := start(t)
	c := p.session(t)
	open := []wire.Open{{Handle: 1, Client: "a", Session: 11}, {Handle: 2, Client: "admin", Session: 1}}
	c.send(wire.SessionRequest{Opens: open})
	invalid := pbftv1.RefusalReason_REFUSAL_REASON_INVALID
	with := func(change func(*request.Request)) wire.Group {
		g := group(1, 7)
		change(&g.Requests[0])
		return g
	}
	for _, x := range []struct {
		name        string
		in          wire.SessionRequest
		first, last uint64
		want        string
	}{
		{"unknown handle", wire.SessionRequest{Groups: []wire.Group{group(9, 7, 8)}}, 7, 8, "handle 9"},
		{"reserved client", wire.SessionRequest{Groups: []wire.Group{group(2, 7)}}, 7, 7, `"admin"`},
		{"no request", wire.SessionRequest{Groups: []wire.Group{{Handle: 1}}}, 0, 0, "0 requests"},
		{"numbers fall", wire.SessionRequest{Groups: []wire.Group{group(1, 8, 7)}}, 8, 7, "number 7 after 8"},
		{"number too large", wire.SessionRequest{Groups: []wire.Group{group(1, 1<<53)}}, 1 << 53, 1 << 53,
			"9007199254740992"},
		{"read", wire.SessionRequest{Groups: []wire.Group{with(func(r *request.Request) { r.Kind = request.KindRead })}}, 7,
			7, "REQUEST_KIND_READ"},
		{"large operation",
			wire.SessionRequest{Groups: []wire.Group{with(func(r *request.Request) { r.Op = make([]byte, 1044481) })}}, 7, 7,
			"1044481"},
		{"foreign URL",
			wire.SessionRequest{Groups: []wire.Group{
				with(func(r *request.Request) { r.ReplyURL = []byte("http://example.com") })}}, 7, 7, "example.com"},
		{"signature", wire.SessionRequest{Groups: []wire.Group{{Handle: 1, Requests: group(1, 7).Requests,
			Signature: make([]byte, 5)}}}, 7, 7, "5 bytes"},
		{"open without client", wire.SessionRequest{Opens: []wire.Open{{Handle: 3, Session: 1}}}, 0, 0, "0 bytes"},
		{"open without session", wire.SessionRequest{Opens: []wire.Open{{Handle: 3, Client: "x"}}}, 0, 0, "must not be 0"},
		{"open with odd signature", wire.SessionRequest{Opens: []wire.Open{{Handle: 3, Client: "x", Session: 1,
			Signature: []byte("s")}}}, 0, 0, "1 bytes"},
	} {
		c.send(x.in)
		r := c.refusal()
		if r.Reason != invalid || r.First != x.first || r.Last != x.last || !strings.Contains(r.Message, x.want) ||
			r.RetryAfter != 0 {
			t.Errorf("%s: got the unexpected refusal %+v", x.name, r)
		}
	}
	c.send(wire.SessionRequest{Groups: []wire.Group{group(1, 7)}})
	if b := c.block(); b.Results[0].Status != request.StatusOK {
		t.Errorf("a valid group afterwards: got %+v, want OK", b)
	}
}

func TestSessionHearsTheCoresReasons(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11}}})
	for reason, want := range map[consensus.Reason]pbftv1.RefusalReason{
		consensus.WindowExceeded: pbftv1.RefusalReason_REFUSAL_REASON_WINDOW,
		consensus.ClientQuota:    pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA,
		consensus.Overloaded:     pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED,
		consensus.NotReady:       pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY,
		consensus.BadRequest:     pbftv1.RefusalReason_REFUSAL_REASON_INVALID,
		consensus.BadSignature:   pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED,
	} {
		p.locked(func() { p.admit = func(request.GroupView) consensus.Reason { return reason } })
		c.send(wire.SessionRequest{Groups: []wire.Group{group(1, 7, 9)}})
		r := c.refusal()
		hint := want != pbftv1.RefusalReason_REFUSAL_REASON_INVALID &&
			want != pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
		if r.Reason != want || r.First != 7 || r.Last != 9 || (r.RetryAfter > 0) != hint {
			t.Errorf("%v: got the unexpected refusal %+v", reason, r)
		}
	}
	p.locked(func() { p.full = true })
	c.send(wire.SessionRequest{Groups: []wire.Group{group(1, 7)}})
	if r := c.refusal(); r.Reason != pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED || r.RetryAfter == 0 {
		t.Errorf("full inbox: got %+v, want OVERLOADED with a retry delay", r)
	}
}

func TestClosedHandleGetsNothing(t *testing.T) {
	p := start(t)
	c := p.session(t)
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 1, Client: "a", Session: 11},
		{Handle: 2, Client: "a", Session: 12}}})
	c.send(wire.SessionRequest{Opens: []wire.Open{{Handle: 2, Client: "b", Session: 13}}, Closes: []uint32{1, 99}})
	c.send(wire.SessionRequest{Groups: []wire.Group{group(1, 1), group(2, 1)}})
	if r := c.refusal(); r.Handle != 1 {
		t.Errorf("got the refusal %+v, want one for handle 1", r)
	}
	if b := c.block(); b.Handle != 2 {
		t.Errorf("got the block %+v, want one for handle 2", b)
	}
	p.server.sessions.each(sessionKey{"a", 12}, func(subscriber) { t.Error("a replaced session is still open") })
	if streams, open := p.server.sessions.size(); streams != 1 || open != 1 {
		t.Errorf("%d streams, %d sessions, want one of each", streams, open)
	}
}

func TestOpeningAgainChangesTheForm(t *testing.T) {
	p := start(t)
	c := p.session(t)
	next := uint64(0)
	send := func(digests bool, requests int) {
		g := group(1)
		for range requests {
			next++
			g.Requests = append(g.Requests, group(1, next).Requests...)
		}
		c.send(wire.SessionRequest{
			Opens:  []wire.Open{{Handle: 1, Client: "a", Session: 11, Digests: digests}},
			Groups: []wire.Group{g},
		})
	}
	for _, digests := range []bool{false, true, false} {
		send(digests, 30)
		if b := c.block(); (b.Results == nil) != digests {
			t.Errorf("digests is %v: got %+v, want results only if it is false", digests, b)
		}
	}
	send(true, 3)
	if b := c.block(); len(b.Results) != 3 {
		t.Errorf("three short results: got %+v, want them in full", b)
	}
	if _, n := p.server.sessions.size(); n != 1 {
		t.Errorf("%d sessions open, want 1", n)
	}
}
