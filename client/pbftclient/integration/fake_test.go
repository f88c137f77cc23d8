//go:build !quick

package integration_test

import (
	"bytes"
	"context"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fakes is a cluster of fake gRPC replicas, which agree because they share one log. Each of them can be made to
// lie, to refuse requests or to stay silent.
type fakes struct {
	t        *testing.T
	id       crypto.ClusterID
	info     wire.ServerInfo // the description that all replicas report
	replicas []*fake

	mu  sync.Mutex
	n   uint64                    // the number of batches ordered so far
	log map[requestID]orderedItem // the executed requests
}

type requestID struct {
	client string
	number uint64
}

type orderedItem struct {
	session uint64
	result  request.Result
}

// fake is one replica.
type fake struct {
	pbftv1.UnimplementedClientServiceServer
	pbftv1.UnimplementedAdminServiceServer
	c     *fakes
	index int
	addr  string
	got   chan wire.SessionRequest // the received messages, in order; dropped if the channel is full

	server *grpc.Server
	served chan struct{}

	// These fields are guarded by the cluster's mutex. A test may set them at any time.
	introduce func(*wire.ServerInfo)           // modifies the replica's first message
	say       func(*wire.SessionResponse) bool // modifies an outgoing message, or drops it by returning false
	tells     func(uint64) uint64              // modifies the next number that the replica reports
	refuse    func(*wire.Group) *wire.Refusal
	ignore    bool                        // set if the replica does not order what it receives
	forgets   bool                        // set if the replica reports an empty log
	read      func(*wire.ReadAnswer) bool // modifies the answer to a read, or drops it by returning false
	streams   map[*fakeStream]bool
}

// fakeStream is one client's stream to a replica.
type fakeStream struct {
	out   chan []byte
	opens map[uint32]wire.Open
}

// resultOf returns the result of an operation that is ordered.
func resultOf(op []byte) []byte { return append([]byte("done "), op...) }

func startFakes(t *testing.T, n int) *fakes {
	c := &fakes{t: t, id: crypto.ClusterID{1, 2, 3}, log: map[requestID]orderedItem{}}
	c.info = wire.ServerInfo{
		Replicas: n, Cluster: c.id, ClientWindow: 64, MaxGroup: 16, MaxGroupBytes: 4096, MaxOperationBytes: 10_000,
		Normal: true, Reads: true,
	}
	for i := range n {
		f := &fake{
			c: c, index: i, addr: testport.Addr(testport.Reserve(t)), got: make(chan wire.SessionRequest, 4096),
			streams: map[*fakeStream]bool{},
		}
		c.replicas = append(c.replicas, f)
		f.start()
	}
	t.Cleanup(func() {
		for _, f := range c.replicas {
			f.stop()
		}
	})
	return c
}

func (f *fake) start() {
	ln := testport.ListenOn(f.c.t, f.addr)
	f.server = grpc.NewServer(wire.ServerOptions(4 << 20)...)
	pbftv1.RegisterClientServiceServer(f.server, f)
	pbftv1.RegisterAdminServiceServer(f.server, f)
	f.served = make(chan struct{})
	go func() {
		defer close(f.served)
		_ = f.server.Serve(ln) // returns when stop is called
	}()
}

func (f *fake) stop() {
	if f.server != nil {
		f.server.Stop()
		<-f.served
		f.server = nil
	}
}

func (c *fakes) addrs() (all []string) {
	for _, f := range c.replicas {
		all = append(all, f.addr)
	}
	return all
}

// client returns a client that is connected to all fakes. If change is not nil, it modifies the options first.
func (c *fakes) client(change func(*pbftclient.Options)) *pbftclient.Client {
	o := pbftclient.Options{Replicas: c.addrs(), ClusterID: &c.id, Retry: 40 * time.Millisecond}
	if change != nil {
		change(&o)
	}
	k, err := pbftclient.New(o)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = k.Close() })
	return k
}

// do calls change with the cluster's mutex held.
func (c *fakes) do(change func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change()
}

// Session serves a stream. Replies are queued, so that reading never waits for writing.
func (f *fake) Session(g grpc.BidiStreamingServer[pbftv1.SessionRequest, pbftv1.SessionResponse]) error {
	s := &fakeStream{out: make(chan []byte, 4096), opens: map[uint32]wire.Open{}}
	f.c.do(func() {
		f.streams[s] = true
		info := f.c.info
		info.Index = f.index
		if f.introduce != nil {
			f.introduce(&info)
		}
		s.send(&wire.SessionResponse{Info: &info})
	})
	defer f.c.do(func() { delete(f.streams, s) })
	ctx, cancel := context.WithCancel(g.Context())
	defer cancel()
	go func() {
		defer cancel()
		for {
			var raw wire.Raw
			var in wire.SessionRequest
			if g.RecvMsg(&raw) != nil || in.Parse(raw.Data) != nil {
				return
			}
			f.take(s, &in)
		}
	}()
	for {
		select {
		case b := <-s.out:
			if err := g.SendMsg(&wire.Raw{Data: b}); err != nil {
				return err
			}
		case <-ctx.Done():
			return nil
		}
	}
}

// GetClientInfo returns a client's next number.
func (f *fake) GetClientInfo(
	_ context.Context, in *pbftv1.GetClientInfoRequest,
) (*pbftv1.GetClientInfoResponse, error) {
	out := &pbftv1.GetClientInfoResponse{Client: in.GetClient()}
	f.c.do(func() {
		for id := range f.c.log {
			if id.client == in.GetClient() {
				out.Next = max(out.Next, id.number+1)
			}
		}
		if f.tells != nil {
			out.Next = f.tells(out.Next)
		}
	})
	return out, nil
}

// ListLog returns the requests of a batch.
func (f *fake) ListLog(_ context.Context, in *pbftv1.ListLogRequest) (*pbftv1.ListLogResponse, error) {
	e := &pbftv1.LogEntry{Header: &pbftv1.Header{N: in.GetFrom()}}
	f.c.do(func() {
		for id, item := range f.c.log {
			if item.result.N == in.GetFrom() && !f.forgets {
				e.Requests = append(e.Requests, &pbftv1.LoggedRequest{
					Client: id.client, Number: id.number, Op: bytes.TrimPrefix(item.result.Value, resultOf(nil)), Executed: true,
				})
			}
		}
	})
	return &pbftv1.ListLogResponse{Entries: []*pbftv1.LogEntry{e}}, nil
}

func (s *fakeStream) send(m *wire.SessionResponse) {
	select {
	case s.out <- m.Append(nil):
	default: // the queue is full, so the message is lost
	}
}

// take handles a message from a client, like a much simplified replica.
func (f *fake) take(s *fakeStream, in *wire.SessionRequest) {
	select {
	case f.got <- *in:
	default:
	}
	f.c.do(func() {
		for _, o := range in.Opens {
			s.opens[o.Handle] = o
		}
		for i := range in.Groups {
			f.group(s, &in.Groups[i])
		}
		for _, q := range in.Outcomes {
			if _, known := s.opens[q.Handle]; !known {
				f.c.t.Errorf("replica %d: asked for number %d under handle %d, which is not open", f.index, q.Number, q.Handle)
			}
			f.single(s, q.Handle, q.Number, q.Session)
		}
		for _, q := range in.Reads {
			a := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Result: readOf(q.Op)}
			if q.Digest {
				a.Digest, a.Result = f.c.id.ValueDigest(a.Result), nil
			}
			if f.read == nil || f.read(&a) {
				s.send(&wire.SessionResponse{Reads: []wire.ReadAnswer{a}})
			}
		}
	})
}

// readOf returns the result of an operation that is not ordered.
func readOf(op []byte) []byte { return append([]byte("read "), op...) }

func (f *fake) group(s *fakeStream, g *wire.Group) {
	if f.refuse != nil {
		if r := f.refuse(g); r != nil {
			r.Handle, r.First, r.Last = g.Handle, g.Requests[0].Number, g.Requests[len(g.Requests)-1].Number
			f.speak(s, &wire.SessionResponse{Refusals: []wire.Refusal{*r}})
			return
		}
	}
	open, known := s.opens[g.Handle]
	if !known {
		f.c.t.Errorf("replica %d: group under handle %d, which is not open", f.index, g.Handle)
		return
	}
	if !f.ignore {
		f.c.order(open, g)
	}
	if g.Retry {
		for _, r := range g.Requests {
			f.single(s, g.Handle, r.Number, open.Session)
		}
	}
}

// order executes a group as a batch of its own, unless it was executed already.
func (c *fakes) order(o wire.Open, g *wire.Group) {
	var results []request.Result
	for _, r := range g.Requests {
		id := requestID{o.Client, r.Number}
		if _, done := c.log[id]; done {
			continue
		}
		if results == nil {
			c.n++
		}
		x := request.Result{N: c.n, Number: r.Number, Status: request.StatusOK, Value: resultOf(r.Op)}
		c.log[id] = orderedItem{o.Session, x}
		results = append(results, x)
	}
	if results == nil {
		return
	}
	for _, f := range c.replicas {
		for s := range f.streams {
			for handle, open := range s.opens {
				if open.Client == o.Client && open.Session == o.Session {
					f.block(s, handle, open, c.n, results)
				}
			}
		}
	}
}

func (f *fake) block(s *fakeStream, handle uint32, o wire.Open, n uint64, results []request.Result) {
	b := wire.Block{Handle: handle, N: n, View: f.c.info.View}
	if o.Digests {
		b.Digest = f.c.digest(o.Session, results)
	} else {
		b.Results = append([]request.Result(nil), results...)
	}
	f.speak(s, &wire.SessionResponse{Blocks: []wire.Block{b}})
}

func (c *fakes) digest(session uint64, results []request.Result) crypto.Digest {
	var list []byte
	for i := range results {
		list = request.AppendResult(list, session, &results[i])
	}
	return request.BlockDigest(c.id, list)
}

// single sends the outcome of a number, as replicas do for retransmissions and queries.
func (f *fake) single(s *fakeStream, handle uint32, number, session uint64) {
	o := s.opens[handle]
	item, done := f.c.log[requestID{o.Client, number}]
	x := wire.Single{
		Handle: handle, Client: o.Client, Session: session, Replica: f.index, View: f.c.info.View, Result: item.result,
	}
	switch {
	case !done:
		x.Result = request.Result{Number: number, Status: request.StatusNotExecuted}
	case session == 0:
		x.Session = item.session
	case session != item.session:
		x.Result = request.Result{N: item.result.N, Number: number, Status: request.StatusRejected}
	}
	f.speak(s, &wire.SessionResponse{Singles: []wire.Single{x}})
}

func (f *fake) speak(s *fakeStream, m *wire.SessionResponse) {
	if f.say == nil || f.say(m) {
		s.send(m)
	}
}

// executed returns the number of executed requests.
func (c *fakes) executed() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.log)
}

// next waits for a message that satisfies want, and discards the messages before it.
func (f *fake) next(ctx context.Context, want func(*wire.SessionRequest) bool) wire.SessionRequest {
	f.c.t.Helper()
	for {
		select {
		case m := <-f.got:
			if want(&m) {
				return m
			}
		case <-ctx.Done():
			f.c.t.Fatalf("replica %d never received the request", f.index)
		}
	}
}

func hasGroups(m *wire.SessionRequest) bool { return len(m.Groups) > 0 }
func hasRetry(m *wire.SessionRequest) bool  { return len(m.Groups) > 0 && m.Groups[0].Retry }

// streams returns the number of clients connected to a replica.
func (c *fakes) streams(i int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.replicas[i].streams)
}
