package gateway

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is a Backend that simulates a cluster of four replicas in one goroutine. It orders every request at once, and
// all replicas agree unless a test says otherwise. The result of a request is its sequence number and its operation.
type fake struct {
	bareMember

	server *Server
	tasks  chan func()
	ended  chan struct{}

	mu      sync.Mutex
	info    wire.ServerInfo
	ready   error
	next    uint64
	table   map[waitKey]executed
	low     uint64                                        // low is the lowest number that is still open.
	admit   func(request.GroupView) consensus.Reason      // admit decides on each group. Nil admits all.
	replies func(m message.Reply, to func(message.Reply)) // replies sends a reply. If nil, all four reply.
	full    bool                                          // full makes the inbox refuse every group.
	stuck   bool                                          // stuck admits groups but never orders them.
	forgets bool                                          // forgets leaves executed requests out of the log.
	results map[string]string                             // results holds the results of some operations.
	sources []consensus.Source
	relayed int
	asked   int
	blamed  int

	noReceipt error // noReceipt is why the history has no receipt for an executed request.
}

type executed struct {
	session uint64
	result  request.Result
	op      []byte
}

func newFake(c *config.Config) *fake {
	f := &fake{
		tasks: make(chan func(), 4096), ended: make(chan struct{}), table: map[waitKey]executed{},
		info: wire.ServerInfo{
			Index: 2, Replicas: 4, View: 0, Cluster: c.ClusterID, ClientWindow: 1024, MaxGroup: request.MaxGroup,
			MaxGroupBytes: request.MaxGroupBytes, MaxOperationBytes: c.MaxOperationBytes(), Normal: true,
		},
	}
	go func() {
		defer close(f.ended)
		for t := range f.tasks {
			t()
		}
	}()
	return f
}

// locked calls change with the fake's mutex held, so that it can configure or inspect the fake.
func (f *fake) locked(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

func (f *fake) Info() wire.ServerInfo {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.info
}

func (f *fake) Ready() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.ready
}

func (f *fake) Accepts() error { return f.Ready() }

func (f *fake) Submit(g request.GroupView, src consensus.Source, admitted func(consensus.Reason)) consensus.Reason {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.full {
		return consensus.Overloaded
	}
	f.sources = append(f.sources, src)
	admit, stuck := f.admit, f.stuck
	f.tasks <- func() {
		if admit != nil {
			if r := admit(g); r != consensus.OK {
				admitted(r)
				return
			}
		}
		admitted(consensus.OK)
		if !stuck {
			f.order(g)
		}
	}
	return consensus.OK
}

func (f *fake) order(g request.GroupView) {
	client := string(g.Client)
	b := execution.Block{Client: client, Session: g.Session}
	var r request.Request
	f.mu.Lock()
	f.next++
	for c := g.Cursor(); c.Next(&r); {
		old, seen := f.table[waitKey{client, r.Number}]
		res := request.Result{N: f.next, Number: r.Number, Status: request.StatusOK,
			Value: fmt.Appendf(nil, "%d:%s", f.next, r.Op)}
		if result, ok := f.results[string(r.Op)]; ok {
			res.Value = []byte(result)
		}
		switch {
		case r.Number < f.low:
			res = request.Result{Number: r.Number, Status: request.StatusExpired}
		case seen && old.session == g.Session:
			res = old.result
		case seen:
			res = request.Result{N: old.result.N, Number: r.Number, Status: request.StatusRejected}
		default:
			f.table[waitKey{client, r.Number}] = executed{g.Session, res, bytes.Clone(r.Op)}
		}
		b.Results = append(b.Results, res)
		b.Singles = append(b.Singles,
			execution.Single{Origin: g.Origin, URL: r.ReplyURL, Op: r.Op, ClientTime: r.ClientTime, Executed: true})
	}
	n, view := f.next, f.info.View
	f.mu.Unlock()
	var list []byte
	for i := range b.Results {
		list = request.AppendResult(list, b.Session, &b.Results[i])
	}
	b.Digest = request.BlockDigest(f.server.cluster, list)
	f.server.DeliverBlock(n, view, &b)
	for i, it := range b.Singles {
		if it.Origin != 0 {
			f.reply(message.Reply{View: view, Client: client, Session: g.Session, Result: b.Results[i]})
		}
		if len(it.URL) > 0 && b.Results[i].Status == request.StatusOK {
			f.server.PostReply(Posting{View: view, Client: client, Number: b.Results[i].Number, N: b.Results[i].N,
				URL: it.URL, ClientTime: it.ClientTime, Op: it.Op, Result: b.Results[i]})
		}
	}
}

func (f *fake) reply(m message.Reply) {
	f.mu.Lock()
	replies := f.replies
	f.mu.Unlock()
	to := func(m message.Reply) { f.server.DeliverReply(&m) }
	if replies != nil {
		replies(m, to)
		return
	}
	for i := range 4 {
		m.Replica = message.ReplicaID(i)
		to(m)
	}
}

func (f *fake) look(client string, session, number uint64) (uint64, request.Result) {
	f.mu.Lock()
	defer f.mu.Unlock()
	e, ok := f.table[waitKey{client, number}]
	switch {
	case number < f.low:
		return session, request.Result{Number: number, Status: request.StatusExpired}
	case !ok:
		return session, request.Result{Number: number, Status: request.StatusNotExecuted}
	case session != 0 && session != e.session:
		return e.session, request.Result{N: e.result.N, Number: number, Status: request.StatusRejected}
	}
	return e.session, e.result
}

func (f *fake) FetchReplies(client string, session, number uint64) {
	f.locked(func() { f.asked++ })
	f.tasks <- func() {
		real, r := f.look(client, session, number)
		if session == 0 {
			session = real
		}
		f.reply(message.Reply{Client: client, Session: session, Result: r})
	}
}

func (f *fake) RelayAll(g request.GroupView) {
	f.locked(func() { f.relayed++ })
	f.tasks <- func() { f.order(g) }
}

func (f *fake) Lookup(_ context.Context, client string, session, number uint64) (uint64, uint64, request.Result,
	error) {
	real, r := f.look(client, session, number)
	return f.Info().View, real, r, nil
}

func (f *fake) ClientInfo(_ context.Context, client string) (low, next, last uint64, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for k := range f.table {
		if k.client == client {
			next = max(next, k.number+1)
		}
	}
	return f.low, next, f.next, nil
}

func (f *fake) Receipt(_ context.Context, _, client string, number uint64) (*pbftv1.Receipt, request.Result, error) {
	_, r := f.look(client, 0, number)
	if r.Status != request.StatusOK {
		return nil, r, nil
	}

	var err error
	f.locked(func() { err = f.noReceipt })
	return &pbftv1.Receipt{Client: client, Number: number, N: r.N, Result: r.Value}, r, err
}

func (f *fake) AnswerReads(_ int, _ string, ops [][]byte, answer func(int, uint64, []byte, bool)) {
	for i, op := range ops {
		answer(i, 0, append([]byte("read "), op...), string(op) != "write")
	}
}

func (f *fake) Configuration(context.Context) (*pbftv1.GetConfigurationResponse, error) {
	return &pbftv1.GetConfigurationResponse{Present: &pbftv1.Configuration{Epoch: 1}}, nil
}

func (f *fake) Status(context.Context) (*pbftv1.GetStatusResponse, error) {
	return &pbftv1.GetStatusResponse{Index: 2, Replicas: 4, Counters: f.server.Counters()}, nil
}

func (f *fake) Log(_ context.Context, from uint64, limit int) (*pbftv1.ListLogResponse, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out := &pbftv1.ListLogResponse{First: 1}
	for i := range limit {
		e := &pbftv1.LogEntry{Header: &pbftv1.Header{N: from + uint64(i)},
			Requests: []*pbftv1.LoggedRequest{{Op: make([]byte, 64<<10)}}}
		for k, x := range f.table {
			if x.result.N == e.GetHeader().GetN() && !f.forgets {
				e.Requests = append(e.Requests,
					&pbftv1.LoggedRequest{Client: k.client, Session: x.session, Number: k.number, Op: x.op, Executed: true})
			}
		}
		out.Entries = append(out.Entries, e)
	}
	return out, nil
}

func (f *fake) Dump(_ context.Context, from uint64, limitBytes int) (*pbftv1.DumpResponse, error) {
	return &pbftv1.DumpResponse{First: from, Next: uint64(limitBytes)}, nil
}

func (f *fake) PrepareBackup(_ context.Context, n uint64) (*pbftv1.PrepareBackupResponse, error) {
	return &pbftv1.PrepareBackupResponse{N: max(n, 128), Stable: 128}, nil
}

func (f *fake) ReadBackup(ctx context.Context, n uint64, _ uint32, send func([]byte) error) error {
	for range n {
		if err := send(make([]byte, 1<<20)); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

func (f *fake) Complain() { f.locked(func() { f.blamed++ }) }

const sample = `
nodes:
  - {host: localhost, port: 30000}
  - {host: localhost, port: 30001}
  - {host: localhost, port: 30002}
  - {host: localhost, port: 30003}
clients:
  - {host: client.example, port: 20001}
allow_reply_hosts: [replies.example]
loss%: 0
ckpt_interval: 10
retry_times_before_view_change: 2
sync_interval: 5
misc:
  network_timeout: 5
`

// port is a Server with a fake backend, listening on its own socket.
type port struct {
	*fake
	addr   string
	client *http.Client
}

// start serves replica 2 of a fake cluster until the test ends.
func start(t *testing.T, change ...func(*config.Config)) *port {
	t.Helper()
	c, err := config.Parse("sample", []byte(sample))
	if err != nil {
		t.Fatal(err)
	}
	c.ClientRetry = time.Minute    // No test should retry by accident.
	c.NetworkTimeout = time.Minute // No test should time out while posting a reply.
	for _, f := range change {
		f(c)
	}
	f := newFake(c)
	s, err := New(Options{Config: c, Index: 2, Version: "v0"}, f)
	if err != nil {
		t.Fatal(err)
	}
	f.server = s
	ln := testport.Listen(t)
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	transport := testport.Transport()
	transport.DisableKeepAlives = false
	p := &port{fake: f, addr: ln.Addr().String(), client: &http.Client{Transport: transport}}
	t.Cleanup(func() {
		p.client.CloseIdleConnections()
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := s.Stop(ctx); err != nil {
			t.Errorf("stop: %v", err)
		}
		if err := <-served; err != nil {
			t.Errorf("serve: %v", err)
		}
		close(f.tasks)
		<-f.ended
	})
	return p
}

// dial connects to the port by gRPC.
func (p *port) dial(t *testing.T, options ...grpc.DialOption) *grpc.ClientConn {
	t.Helper()
	options = append(options, grpc.WithTransportCredentials(insecure.NewCredentials()))
	c, err := grpc.NewClient("passthrough:///"+p.addr, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { c.Close() })
	return c
}

// answered is an HTTP response.
type answered struct {
	status int
	header http.Header
	body   string
}

func (a answered) field(t *testing.T, name string) any {
	t.Helper()
	var m map[string]any
	d := json.NewDecoder(bytes.NewReader([]byte(a.body)))
	d.UseNumber()
	if err := d.Decode(&m); err != nil {
		t.Fatalf("status %d, body %q: %v", a.status, a.body, err)
	}
	return m[name]
}

// send makes one HTTP request. header holds alternating names and values.
func (p *port) send(t *testing.T, method, path string, body io.Reader, header ...string) answered {
	t.Helper()
	a, err := p.try(method, path, body, header...)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

func (p *port) try(method, path string, body io.Reader, header ...string) (answered, error) {
	r, err := http.NewRequest(method, "http://"+p.addr+path, body)
	if err != nil {
		return answered{}, err
	}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	resp, err := p.client.Do(r)
	if err != nil {
		return answered{}, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(resp.Body)
	return answered{resp.StatusCode, resp.Header, string(b)}, errors.Join(err)
}

// curl posts as curl --data does.
func (p *port) curl(t *testing.T, path, body string, header ...string) answered {
	t.Helper()
	header = append([]string{"Content-Type", "application/x-www-form-urlencoded"}, header...)
	return p.send(t, http.MethodPost, path, bytes.NewReader([]byte(body)), header...)
}

func (f *fake) Select(ctx context.Context, s feed.Selection, from feed.Position, send func(*feed.Page) error) error {
	return f.Follow(ctx, s.Kind, from, send)
}
