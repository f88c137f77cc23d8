package transport

import (
	"bytes"
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// received is one call of Receive.
type received struct {
	from message.ReplicaID
	msgs []message.Message
}

// node is a transport with a handler that records its calls.
type node struct {
	*Transport
	addr   string
	log    *logBuffer
	frames chan received
	ups    chan message.ReplicaID // links that came up
	downs  chan message.ReplicaID
	gate   chan struct{} // if not nil, Receive blocks until it is closed
	served chan error
	epochs chan *message.EpochStart // receives the epochs that peers have proven; may be nil

	beforeStart func() // beforeStart, if set, may alter the new transport.
}

func (n *node) Receive(from message.ReplicaID, _ uint64, msgs []message.Message, _ int) {
	if n.gate != nil {
		<-n.gate
	}
	n.frames <- received{from, msgs}
}

func (n *node) EpochBegan(m *message.EpochStart) {
	select {
	case n.epochs <- m:
	default:
	}
}

func (n *node) Connected(peer message.ReplicaID, up bool) {
	if up {
		n.ups <- peer
	} else {
		n.downs <- peer
	}
}

// next returns the next message, and fails the test unless it comes from the given peer. pending holds the rest of the
// current frame between calls.
func (n *node) next(t *testing.T, pending *[]message.Message, from message.ReplicaID) message.Message {
	t.Helper()
	for len(*pending) == 0 {
		select {
		case r := <-n.frames:
			if r.from != from {
				t.Fatalf("got a message from replica %d, want one from replica %d", r.from, from)
			}
			*pending = r.msgs
		case <-time.After(testport.Patience):
			t.Fatalf("no message has arrived from replica %d", from)
		}
	}
	m := (*pending)[0]
	*pending = (*pending)[1:]
	return m
}

// logBuffer is a log that tests read.
type logBuffer struct {
	mu   sync.Mutex
	b    bytes.Buffer
	more chan struct{} // closed when the next line is written
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.more != nil {
		close(l.more)
		l.more = nil
	}
	return l.b.Write(p)
}

// await waits until the log contains text.
func (l *logBuffer) await(t *testing.T, what, text string) {
	t.Helper()
	late := time.After(time.Minute)
	for {
		l.mu.Lock()
		if l.more == nil {
			l.more = make(chan struct{})
		}
		log, more := l.b.String(), l.more
		l.mu.Unlock()
		if strings.Contains(log, text) {
			return
		}
		select {
		case <-more:
		case <-late:
			t.Fatalf("%s: the log does not say %q:\n%s", what, text, log)
		}
	}
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// testConfig returns a configuration of four replicas, with extra appended to its YAML.
func testConfig(t testing.TB, extra string) *config.Config {
	t.Helper()
	var b strings.Builder
	fmt.Fprintf(&b, "cluster_id: %s\nnodes:\n", hex.EncodeToString(testCluster[:]))
	for i := range 4 {
		fmt.Fprintf(&b, "  - {host: localhost, port: %d}\n", 30000+i)
	}
	c, err := config.Parse("test", []byte(b.String()+extra))
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// addrsOf opens n listeners, and returns them with their addresses.
func addrsOf(t testing.TB, n int) (lns []net.Listener, addrs []string) {
	for range n {
		ln := testport.Listen(t)
		lns, addrs = append(lns, ln), append(addrs, ln.Addr().String())
	}
	return lns, addrs
}

// serve runs the transport of replica i, after applying the functions in change to its options.
func serve(t testing.TB, i int, ln net.Listener, addrs []string, change ...func(*Options, *node)) *node {
	t.Helper()
	n := &node{
		addr: ln.Addr().String(), log: &logBuffer{}, frames: make(chan received, 4096),
		ups: make(chan message.ReplicaID, 64), downs: make(chan message.ReplicaID, 64), served: make(chan error, 1),
	}
	o := Options{
		Config: testConfig(t, ""), Index: i, Verifier: testVerifier(), Limits: testLimits, Addrs: addrs,
		Logger: slog.New(slog.NewTextHandler(n.log, nil)),
	}
	for _, f := range change {
		f(&o, n)
	}
	var err error
	if n.Transport, err = New(o, n); err != nil {
		t.Fatal(err)
	}
	if n.beforeStart != nil {
		n.beforeStart()
	}
	go func() { n.served <- n.Serve(ln) }()
	n.Start()
	t.Cleanup(func() { n.close(t) })
	return n
}

// close stops a node. Further calls do nothing.
func (n *node) close(t testing.TB) {
	if n.served == nil {
		return
	}
	n.Stop()
	if err := <-n.served; err != nil {
		t.Errorf("serving: %v", err)
	}
	n.served = nil
}

// cluster runs the first n of four replicas and waits for all their links.
func cluster(t testing.TB, n int, change ...func(*Options, *node)) []*node {
	t.Helper()
	lns, addrs := addrsOf(t, n)
	addrs = append(addrs, make([]string, 4-n)...)
	var nodes []*node
	for i := range n {
		nodes = append(nodes, serve(t, i, lns[i], addrs, change...))
	}
	for _, node := range nodes {
		for range n - 1 {
			<-node.ups
		}
	}
	return nodes
}

// stranger is a raw connection to a peer port, on which a test sends frames of its choice.
type stranger struct {
	t      *testing.T
	conn   *grpc.ClientConn
	client pbftv1.PeerServiceClient
	ctx    context.Context
}

// dialStranger opens a connection that lasts as long as the test.
func dialStranger(t *testing.T, addr string) *stranger {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, append(wire.PeerDialOptions(64<<20),
		grpc.WithTransportCredentials(insecure.NewCredentials()))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return &stranger{t: t, conn: conn, client: pbftv1.NewPeerServiceClient(conn), ctx: t.Context()}
}

// open opens a stream and sends a first frame.
func (s *stranger) open(bulk bool, first []byte) stream {
	s.t.Helper()
	var call stream
	var err error
	if bulk {
		call, err = s.client.Bulk(s.ctx)
	} else {
		call, err = s.client.Connect(s.ctx)
	}
	if err != nil {
		s.t.Fatal(err)
	}
	s.send(call, first)
	return call
}

func (s *stranger) send(call stream, frame []byte) {
	s.t.Helper()
	if err := call.SendMsg(&wire.Raw{Data: frame}); err != nil {
		s.t.Fatal(err)
	}
}

// connect opens a stream with a hello that must be accepted, and reads the hello in response.
func (s *stranger) connect(bulk bool, h *pbftv1.Hello) stream {
	s.t.Helper()
	call := s.open(bulk, frameWith(h))
	if _, err := readHello(call); err != nil {
		s.t.Fatal(err)
	}
	return call
}

// end reads a stream until it ends, and returns the error that ended it.
func end(call stream) error {
	for {
		if err := call.RecvMsg(&wire.Raw{}); err != nil {
			return err
		}
	}
}

// helloOf returns the hello that the given replica sends to replica 0.
func helloOf(t testing.TB, from int) *pbftv1.Hello {
	return newHello(&Options{Config: testConfig(t, ""), Index: from}, 0)
}

func frameWith(h *pbftv1.Hello) []byte {
	b, err := helloFrame(h)
	if err != nil {
		panic(err)
	}
	return b
}
