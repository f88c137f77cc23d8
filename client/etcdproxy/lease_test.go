//go:build !quick

package etcdproxy

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/testhook"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A censor makes replica 0 of a cluster without keys ignore every message that contains a text. It sits in all
// connections, and begins once it has been given the cluster.
type censor struct {
	t       *testing.T
	text    string
	cluster atomic.Pointer[replicatest.Cluster]
}

func (c *censor) dial(ctx context.Context, addr string) (net.Conn, error) {
	far := must(grpc.NewClient("passthrough:///"+addr, grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials())))(c.t)
	near := bufconn.Listen(pipeBytes)
	s := grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, in grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(in)
		out, err := far.NewStream(in.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, method)
		if err != nil {
			return err
		}
		var fromPrimary atomic.Bool
		go func() {
			for m := new(emptypb.Empty); in.RecvMsg(m) == nil; m = new(emptypb.Empty) {
				var q pbftv1.ConnectRequest
				if proto.Unmarshal(m.ProtoReflect().GetUnknown(), &q) == nil && q.GetFrame().GetHello() != nil {
					fromPrimary.Store(q.Frame.Hello.GetIndex() == 0)
				}
				if l := c.cluster.Load(); !c.matches(m) || addr != l.Addr(0) && addr != l.Config.Nodes[0].PeerAddr() {
					_ = out.SendMsg(m)
				}
			}
			_ = out.CloseSend()
		}()
		for m := new(emptypb.Empty); out.RecvMsg(m) == nil; m = new(emptypb.Empty) {
			if !c.matches(m) || !fromPrimary.Load() {
				_ = in.SendMsg(m)
			}
		}
		return nil
	}))
	go func() { _ = s.Serve(near) }()
	context.AfterFunc(c.t.Context(), func() {
		far.Close()
		s.Stop()
	})
	return near.DialContext(ctx)
}

func (c *censor) matches(m proto.Message) bool {
	return c.cluster.Load() != nil && bytes.Contains(m.ProtoReflect().GetUnknown(), []byte(c.text))
}

func TestLeasesWithTheRecommendedTTLsOutlastAPrimaryThatIgnoresTheirKeepAlives(t *testing.T) {
	longtest.Slow(t)
	for ttl, valueBytes := range map[int64]int{15: 1, 45: 100 << 10} {
		t.Run(fmt.Sprint(ttl), func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				const id = 0x7878787878787878
				c := &censor{t: t, text: string((&op.Op{Kind: op.KindKeepAlive, Lease: id}).Encode()[2:9])}
				testhook.SetDialer(c.dial)
				l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nview_change_timeout: 2\nrules_version: 3"), t: t}
				p := l.start()
				must(p.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: ttl}))(t)
				go func() {
					for wait.Sleep(t.Context(), 330*time.Millisecond) {
						_, _ = p.Put(t.Context(), &pb.PutRequest{Key: []byte("k"), Value: make([]byte, valueBytes)})
					}
				}()
				time.Sleep(time.Duration(ttl) * time.Second / 3)
				c.cluster.Store(l.Cluster)
				began := time.Now()
				p.want(200, fmt.Sprintf(`"TTL":"%d"`, ttl), "/v3/lease/keepalive", fmt.Sprintf(`{"ID":%d}`, int64(id)))
				t.Log("the keep-alive took", time.Since(began))
				if l.Status(1).GetView() == 0 {
					t.Error("the keep-alive got past the primary")
				}
			})
		})
	}
}

func TestAPrimaryGainsBoundedTimeByIgnoringALargeWrite(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := &censor{t: t, text: "unwelcome"}
		testhook.SetDialer(c.dial)
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nview_change_timeout: 2"), t: t}
		p := l.start()
		c.cluster.Store(l.Cluster)
		began := time.Now()
		p.put(c.text, string(make([]byte, 256<<10)))
		if took := time.Since(began); took > 8*time.Second || l.Status(1).GetView() == 0 {
			t.Errorf("the put took %v, want 4s for the uplink, and then a view change", took)
		}
	})
}

// The deleted pairs cross the downlink twice, as the response and as events, which takes several times the TTL.
func TestAHugeDeletionCostsNobodyALease(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		const keys = 48
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3\nview_change_timeout: 2"), t: t}
		p, other := l.start(), l.start()
		for i := range keys {
			p.put(fmt.Sprint("dir/", i), string(make([]byte, 256<<10)))
		}
		all := &pb.DeleteRangeRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0"), PrevKv: true}
		watch := p.watch(t.Context(), &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, PrevKv: true})
		link := testport.Link{Delay: time.Millisecond, BytesPerSecond: 5 << 20, Downlink: new(testport.Bottleneck)}
		for i := range l.Config.Nodes {
			testport.Shape(t, l.Addr(i), link)
		}
		defer p.holdLease(op.MinTTL)()
		defer other.holdLease(op.MinTTL)()
		began := time.Now()
		pairs, events := must(p.DeleteRange(t.Context(), all))(t).PrevKvs, must(watch.Recv())(t).Events
		if took := time.Since(began); len(pairs) != keys || len(events) != keys || took < 2*op.MinTTL*time.Second {
			t.Errorf("got %d pairs and %d events in %v, want %d of each in at least twice the TTL",
				len(pairs), len(events), took, keys)
		}
	})
}

// holdLease grants a lease, and renews it after each third of its TTL, as etcd's client does, until release is called.
// The test fails if the lease ends before that.
func (r *running) holdLease(ttl int64) (release func()) {
	id := must(r.LeaseGrant(r.t.Context(), &pb.LeaseGrantRequest{TTL: ttl}))(r.t).ID
	renewals := must(r.LeaseKeepAlive(r.t.Context()))(r.t)
	ctx, cancel := context.WithCancel(r.t.Context())
	var renewing sync.WaitGroup
	renewing.Go(func() {
		for held := true; held; {
			held = wait.Sleep(ctx, time.Duration(ttl)*time.Second/3)
			_ = renewals.Send(&pb.LeaseKeepAliveRequest{ID: id}) // Recv reports any failure.
			if renewed, err := renewals.Recv(); renewed.GetTTL() <= 0 {
				r.t.Errorf("a keep-alive returned %v and the error %v", renewed, err)
				return
			}
		}
	})
	return func() {
		cancel()
		renewing.Wait()
	}
}

func TestAKeepAliveDoesNotWaitForOtherWritesToGather(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		p.want(200, "TTL", "/v3/lease/grant", `{"ID":7,"TTL":15}`)
		put := func() { p.want(200, "revision", "/v3/kv/put", `{"key":"cw=="}`) }
		for range 50 {
			put()
		}
		for i := range 4 {
			testport.Shape(t, l.Addr(i), testport.Link{Delay: 200 * time.Millisecond})
		}

		var calls sync.WaitGroup
		defer calls.Wait()
		isSentAtOnce := func(call func()) bool {
			time.Sleep(40 * time.Millisecond) // This ends any gathering.
			before := testport.TrafficOf(t, l.Addr(0)).In
			calls.Go(call)
			time.Sleep(10 * time.Millisecond)
			return testport.TrafficOf(t, l.Addr(0)).In > before
		}
		for unanswered, want := range []bool{true, true, false} {
			if got := isSentAtOnce(put); got != want {
				t.Errorf("with %d puts unanswered, the next was sent at once: %v, want %v", unanswered, got, want)
			}
		}
		if !isSentAtOnce(func() { p.want(200, `"TTL":"15"`, "/v3/lease/keepalive", `{"ID":7}`) }) {
			t.Error("a keep-alive has waited")
		}
	})
}
