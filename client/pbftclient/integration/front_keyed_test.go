//go:build !quick

package integration_test

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"crypto/tls"
	"errors"
	"io"
	"path"
	"sync"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A keyedFront holds a replica's key, and passes all calls on with the administrator's key. It counts them, can hold
// them up, and can change the replica that stands behind the key.
type keyedFront struct {
	t      *testing.T
	addr   string
	key    ed25519.PrivateKey
	server *grpc.Server

	mu      sync.Mutex
	replica grpc.ClientConnInterface
	gate    chan struct{} // gate is nil unless nothing may pass.
	streams int           // streams is the number of open session streams.

	// work counts the calls by method, the groups that were sent to all as "retry", and roll calls as "roll call".
	work map[string]int

	// tamper, if it is not nil, may change what the replica sends on a session stream.
	tamper func(*wire.SessionResponse)
}

func startKeyedFronts(t *testing.T, c *replicatest.Cluster) (all []*keyedFront) {
	for i := range c.Config.Nodes {
		key, err := keys.ReadKey(c.Keys[i])
		check(t, err)

		f := &keyedFront{t: t, addr: testport.Addr(testport.Reserve(t)), key: key, work: map[string]int{}}
		f.standFor(c, i)
		f.start()
		t.Cleanup(func() { f.server.Stop() })
		all = append(all, f)
	}
	return all
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// dialKeyedFronts returns an administrator's client that reaches each replica through its front.
func dialKeyedFronts(
	t *testing.T, c *replicatest.Cluster, fronts []*keyedFront, id string, streams pbftclient.Streams,
	adjust ...func(*pbftclient.Options),
) *pbftclient.Client {
	o := pbftclient.FromConfig(c.Config)
	o.Key = c.Admin
	o.ClientID = id
	o.Streams = streams
	for _, change := range adjust {
		change(&o)
	}
	for i, f := range fronts {
		o.Replicas[i] = f.addr
	}

	k, err := pbftclient.New(o)
	check(t, err)
	t.Cleanup(func() { _ = k.Close() })
	return k
}

func (f *keyedFront) start() {
	own, err := keys.Certificate(f.key, "127.0.0.1")
	check(f.t, err)

	secure := credentials.NewTLS(&tls.Config{Certificates: []tls.Certificate{own}, MinVersion: tls.VersionTLS13})
	server := grpc.NewServer(append(wire.ServerOptions(4<<20), grpc.Creds(secure), grpc.UnknownServiceHandler(f.serve))...)
	f.server = server

	ln := testport.ListenOn(f.t, f.addr)
	go func() { _ = server.Serve(ln) }()
}

// standFor makes new calls go to replica i of a cluster.
func (f *keyedFront) standFor(c *replicatest.Cluster, i int) {
	dialer := membership.Dialer{Key: c.Admin, Name: request.AdminClient, Options: wire.DialOptions(4 << 20)}
	link, err := dialer.Dial(membership.Endpoint{Index: i, Key: c.Config.Nodes[i].Key, Addrs: []string{c.Addr(i)}})
	check(f.t, err)
	f.t.Cleanup(func() { _ = link.Close() })

	f.do(func() { f.replica = link })
}

func (f *keyedFront) do(change func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	change()
}

// block holds up all calls and messages until unblock is called. The streams stay open.
func (f *keyedFront) block() { f.do(func() { f.gate = make(chan struct{}) }) }

func (f *keyedFront) unblock() {
	f.do(func() {
		if f.gate != nil {
			close(f.gate)
		}
		f.gate = nil
	})
}

func (f *keyedFront) awaitGate(ctx context.Context) {
	var gate chan struct{}
	f.do(func() { gate = f.gate })
	if gate == nil {
		return
	}

	select {
	case <-gate:
	case <-ctx.Done():
	}
}

func (f *keyedFront) serve(_ any, client grpc.ServerStream) error {
	ctx := client.Context()
	method, _ := grpc.MethodFromServerStream(client)
	name := path.Base(method)
	if name == "Session" {
		f.do(func() { f.streams++ })
		defer f.do(func() { f.streams-- })
	}

	var to grpc.ClientConnInterface
	f.awaitGate(ctx)
	f.do(func() {
		f.work[name]++
		to = f.replica
	})

	replica, err := to.NewStream(ctx, &grpc.StreamDesc{ServerStreams: true, ClientStreams: true}, method)
	if err != nil {
		return err
	}

	up, down := func(*wire.Raw) {}, func(*wire.Raw) {}
	if name == "Session" {
		up, down = f.countRequest, f.tamperWith
	}
	go func() {
		_ = f.pass(ctx, client.RecvMsg, replica.SendMsg, up)
		_ = replica.CloseSend()
	}()

	if err := f.pass(ctx, replica.RecvMsg, client.SendMsg, down); !errors.Is(err, io.EOF) {
		return err
	}
	return nil
}

func (f *keyedFront) pass(ctx context.Context, receive, send func(any) error, inspect func(*wire.Raw)) error {
	for {
		var m wire.Raw
		err := receive(&m)
		f.awaitGate(ctx)

		// What was held up until the stream ended is lost.
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}

		inspect(&m)
		if err := send(&m); err != nil {
			return err
		}
	}
}

func (f *keyedFront) countRequest(m *wire.Raw) {
	var in wire.SessionRequest
	if in.Parse(m.Data) != nil {
		return
	}

	if hasRetry(&in) {
		f.do(func() { f.work["retry"]++ })
	}
	if in.RollCall != nil {
		f.do(func() { f.work["roll call"]++ })
	}
}

func (f *keyedFront) tamperWith(m *wire.Raw) {
	var tamper func(*wire.SessionResponse)
	f.do(func() { tamper = f.tamper })

	var out wire.SessionResponse
	if tamper != nil && out.Parse(m.Data) == nil {
		tamper(&out)
		m.Data = out.Append(nil)
	}
}

// pretendCrowd makes a single client behave as one of a crowd.
func pretendCrowd(out *wire.SessionResponse) {
	if out.Info != nil {
		out.Info.ManyClients = true
	}
}

// tamperAs makes the front pretend that there is a crowd, and then apply a further change.
func (f *keyedFront) tamperAs(change func(*wire.SessionResponse)) {
	f.do(func() {
		f.tamper = func(out *wire.SessionResponse) {
			pretendCrowd(out)
			change(out)
		}
	})
}

// takeWork returns what the fronts have counted since the last call.
func takeWork(fronts []*keyedFront) map[string]int {
	total := map[string]int{}
	for _, f := range fronts {
		f.do(func() {
			for name, n := range f.work { //maporder: a sum
				total[name] += n
			}
			clear(f.work)
		})
	}
	return total
}

func openStreams(fronts []*keyedFront) (n int) {
	for _, f := range fronts {
		f.do(func() { n += f.streams })
	}
	return n
}
