//go:build !quick

package etcdproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

var cuts = map[string]func(*testport.Forwarder){
	"dropped": (*testport.Forwarder).Drop,
	"reset":   (*testport.Forwarder).Reset,
}

// startRouted starts a proxy that can be cut off from the replicas.
func (l *lab) startRouted() (*running, testport.Route) {
	route := testport.NewRoute(l.t, pbftclient.FromConfig(l.Config).Replicas...)
	routed := *l
	routed.via = route.Addrs()
	return routed.start(), route
}

// balance starts a balancer that prefers the first proxy, until that has not been ready for the given time. If the time
// is 0, it has no health checks, and takes turns.
func (l *lab) balance(first, second *running, delay time.Duration) *testport.Forwarder {
	var mu sync.Mutex
	wasReady := time.Now()
	var probes sync.WaitGroup
	l.t.Cleanup(probes.Wait)
	probes.Go(func() {
		web := http.Client{Transport: testport.Transport()}
		for l.t.Context().Err() == nil {
			response, err := web.Get("http://" + first.addr + "/readyz")
			if err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK {
				mu.Lock()
				wasReady = time.Now()
				mu.Unlock()
			}
			time.Sleep(300 * time.Millisecond)
		}
	})

	turn := 0
	return testport.Forward(l.t, func() string {
		mu.Lock()
		defer mu.Unlock()
		turn++
		if time.Since(wasReady) < delay || (delay == 0 && turn%2 == 1) {
			return first.addr
		}
		return second.addr
	})
}

// A tenant is a client of etcd's own library that keeps a lease alive, and watches a key.
type tenant struct {
	*clientv3.Client
	lease  clientv3.LeaseID
	events chan error // events has nil for each event, and the error that has ended the watch for good.
}

// newTenants starts n tenants, whose watches use ctx.
func (l *lab) newTenants(ctx context.Context, addr string, n int, ttl int64) (all []tenant) {
	t := l.t
	for range n {
		c := must(clientv3.New(clientv3.Config{
			Endpoints: []string{addr}, Logger: zap.NewNop(),
			DialOptions: []grpc.DialOption{grpc.WithContextDialer(testport.Dial)},
		}))(t)
		t.Cleanup(func() { _ = c.Close() })

		lease := must(c.Grant(t.Context(), ttl))(t).ID
		must(c.KeepAlive(t.Context(), lease))(t)
		events := make(chan error, n+1)
		go func() { events <- keepWatching(ctx, pb.NewWatchClient(c.ActiveConnection()), events) }()
		all = append(all, tenant{Client: c, lease: lease, events: events})
	}
	return all
}

// keepWatching resumes a watch after the same errors as etcd's library, whose own watches stop the fake clock.
func keepWatching(ctx context.Context, watches pb.WatchClient, events chan<- error) error {
	for next := int64(2); ; {
		stream, err := watches.Watch(ctx, grpc.WaitForReady(true))
		if err == nil {
			_ = stream.Send(create(&pb.WatchCreateRequest{Key: []byte("k"), StartRevision: next})) // Recv reports the error.
		}

		for err == nil {
			var response *pb.WatchResponse
			if response, err = stream.Recv(); response.GetCanceled() {
				return fmt.Errorf("the watch was cancelled: %s", response.CancelReason)
			}
			for range response.GetEvents() {
				next++
				events <- nil
			}
		}
		if status.Code(err) != codes.Unavailable || errors.Is(err, rpctypes.ErrGRPCNoLeader) {
			return err
		}
	}
}

// wantIntact checks that the tenants still have their leases and their watches, and can write.
func wantIntact(t *testing.T, tenants []tenant) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	for i, x := range tenants {
		if _, err := x.Put(ctx, "k", fmt.Sprint(i), clientv3.WithLease(x.lease)); err != nil {
			t.Fatalf("client %d cannot use its lease: %v", i, err)
		}
	}
	for i, x := range tenants {
		for range tenants {
			if err := <-x.events; err != nil {
				t.Fatalf("the watch of client %d has ended: %v", i, err)
			}
		}
	}
}

func TestCallersLeaveACutOffProxyInTimeToKeepTheirLeases(t *testing.T) {
	for balancer, c := range map[string]struct {
		delay   time.Duration
		ttl     int64
		clients int
	}{
		"with quick checks": {delay: time.Second, ttl: 10, clients: 2},
		"with slow checks":  {delay: 11 * time.Second, ttl: 25, clients: 2},
		"without checks":    {ttl: 25, clients: longtest.Pick(8, 32)},
	} {
		for name, cut := range cuts {
			t.Run(balancer+"/"+name, func(t *testing.T) {
				withKeys(t, 4, func(t *testing.T, l *lab) {
					first, route := l.startRouted()
					balancer := l.balance(first, l.start(), c.delay)
					ctx := clientv3.WithRequireLeader(t.Context()) // etcdctl does this.
					tenants := l.newTenants(ctx, balancer.Addr, c.clients, c.ttl)

					// The worst moment is just before a renewal.
					ttl := time.Duration(c.ttl) * time.Second
					time.Sleep(ttl / 3)
					route.Each(cut)
					time.Sleep(ttl + 5*time.Second)
					wantIntact(t, tenants)
				})
			})
		}
	}
}

func TestCallersStayAtAProxyThatStillWorks(t *testing.T) {
	for name, disturb := range map[string]func(*lab, testport.Route){
		"the primary stops": func(l *lab, _ testport.Route) { l.StopReplica(0) },
		"the primary falls silent": func(l *lab, route testport.Route) {
			route[0].Drop()
			l.StopReplica(0)
		},
		"the primary hands over": func(l *lab, _ testport.Route) {
			must(l.AdminClient().HandOver(l.t.Context()))(l.t)
		},
		"two replicas are out of reach": func(_ *lab, route testport.Route) { route[:2].Each((*testport.Forwarder).Drop) },
		"all are out of reach for a moment": func(_ *lab, route testport.Route) {
			route.Each((*testport.Forwarder).Drop)
			time.Sleep(1500 * time.Millisecond)
			route.Each((*testport.Forwarder).Mend)
		},
	} {
		t.Run(name, func(t *testing.T) {
			withKeys(t, 2, func(t *testing.T, l *lab) {
				p, route := l.startRouted()
				balancer := testport.NewRoute(t, p.addr)[0]
				tenants := l.newTenants(t.Context(), balancer.Addr, 1, 25)

				time.Sleep(time.Second)
				disturb(l, route)
				time.Sleep(30 * time.Second)
				wantIntact(t, tenants)
				if n := balancer.Connections(); n != 1 {
					t.Errorf("the client has connected %d times, want once", n)
				}
			})
		})
	}
}

func TestAnOutageOfTheWholeClusterCausesNoStormOfConnections(t *testing.T) {
	withKeys(t, 4, func(t *testing.T, l *lab) {
		const clients = 4
		first, firstRoute := l.startRouted()
		second, secondRoute := l.startRouted()
		route := append(firstRoute, secondRoute...)
		balancer := l.balance(first, second, 0)
		tenants := l.newTenants(t.Context(), balancer.Addr, clients, 3600)

		time.Sleep(time.Second)
		route.Each((*testport.Forwarder).Reset)
		for minute, most := range []int{30, 12} {
			before := balancer.Connections()
			time.Sleep(time.Minute)
			each := float64(balancer.Connections()-before) / clients
			t.Logf("%.1f connections for each client in minute %d", each, minute+1)
			if each > float64(most) {
				t.Errorf("want at most %d", most)
			}
		}

		route.Each((*testport.Forwarder).Mend)
		time.Sleep(5 * time.Second)
		before := balancer.Connections()
		wantIntact(t, tenants)
		time.Sleep(20 * time.Second)
		if n := balancer.Connections() - before; n > 0 {
			t.Errorf("%d connections were opened after the outage", n)
		}
	})
}

func TestACutOffProxyExplainsItselfAndAnswersItsProbes(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, route := l.startRouted()
		route.Each((*testport.Forwarder).Drop)

		began := time.Now()
		put := &pb.PutRequest{Key: []byte("k")}
		wantError(t, errorOf(p.Put(t.Context(), put)), codes.Unavailable, "timed out, possibly due to connection lost")
		if took := time.Since(began); took > 4*time.Second {
			t.Errorf("a write in progress was ended after %v, want at most 4s", took)
		}

		const reason = "this proxy has lost the cluster: 4 of 4 replicas have timed out"
		wantError(t, errorOf(p.Put(t.Context(), put)), codes.Unavailable, reason)
		p.want(503, reason, "/v3/kv/put", `{"key":"aw=="}`)
		p.want(503, reason, "/readyz", "")
		p.want(200, "ok", "/livez", "")
		p.want(200, "pbft_proxy_ready 0", "/metrics", "")
		p.want(200, "members", "/v3/cluster/member/list", "{}")

		watch := p.send("/v3/watch", `{"create_request":{"key":"aw=="}}`)
		if text := string(must(io.ReadAll(watch.Body))(t)); !strings.Contains(text, reason) {
			t.Errorf("a watch ended with %q", text)
		}
	})
}

func TestACutOffProxyDoesNotReleaseALockThatItsCallerTookElsewhere(t *testing.T) {
	longtest.Slow(t)

	l := inRealTime(t)
	first, route := l.startRouted()
	second := l.start()
	lock := func(p *running, lease int64) (*v3lockpb.LockResponse, error) {
		return v3lockpb.NewLockClient(p.conn).Lock(t.Context(), &v3lockpb.LockRequest{Name: []byte("l"), Lease: lease})
	}
	for _, id := range []int64{1, 2} {
		must(second.LeaseGrant(t.Context(), &pb.LeaseGrantRequest{ID: id, TTL: 600}))(t)
	}
	must(lock(second, 1))(t)

	dismissed := make(chan error, 1)
	go func() { dismissed <- errorOf(lock(first, 2)) }()
	testport.Until(t, "the caller waits for the lock", func() bool {
		return strings.Contains(string(must(io.ReadAll(first.send("/metrics", "").Body))(t)), "mvcc_watcher_total 1")
	})
	route.Each((*testport.Forwarder).Drop)
	wantError(t, <-dismissed, codes.Unavailable, "")

	must(second.LeaseRevoke(t.Context(), &pb.LeaseRevokeRequest{ID: 1}))(t)
	held := must(lock(second, 2))(t)

	route.Each((*testport.Forwarder).Mend)
	testport.Until(t, "the proxy writes again", func() bool {
		return errorOf(first.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})) == nil
	})
	if second.get(string(held.Key)).Count != 1 {
		t.Error("the lock has been released")
	}
}

func TestOnlyACallerOfTheProxysOwnLoopbackAddressMayReuseItsConnection(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		transport := testport.Transport()
		transport.DisableKeepAlives = false
		defer transport.CloseIdleConnections()
		web := http.Client{Transport: transport}

		for addr, closed := range map[string]bool{p.addr: false, testport.NewRoute(t, p.addr)[0].Addr: true} {
			body := strings.NewReader(`{"key":"aw=="}`)
			response := must(web.Post("http://"+addr+"/v3/kv/range", "application/json", body))(t)
			response.Body.Close()
			if response.StatusCode != http.StatusOK || response.Close != closed {
				t.Errorf("got %s and close=%v, want 200 and %v", response.Status, response.Close, closed)
			}
		}
	})
}

// etcd's client logs in before it reopens a watch, and gives the watch up if the login fails with "no leader".
func TestACutOffProxyDoesNotClaimAtOnceThatThereIsNoLeader(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p, route := l.startRouted()
		route.Each((*testport.Forwarder).Drop)

		ctx := clientv3.WithRequireLeader(t.Context())
		noLeader := func() bool {
			_, err := p.Range(ctx, &pb.RangeRequest{Key: []byte("k")}, grpc.WaitForReady(true))
			return errors.Is(err, rpctypes.ErrGRPCNoLeader)
		}

		for began := time.Now(); time.Since(began) < 12*time.Second; time.Sleep(250 * time.Millisecond) {
			if noLeader() {
				t.Fatalf("the proxy said that there is no leader after only %v", time.Since(began))
			}
		}

		time.Sleep(5 * time.Second)
		for range 2 { // One call may lose its connection in a round.
			if noLeader() {
				return
			}
		}
		t.Error("the proxy never says that there is no leader")
	})
}
