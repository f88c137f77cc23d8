//go:build !quick

package etcdproxy

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"log/slog"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A lab is a cluster of the etcd application on a fake clock.
type lab struct {
	*replicatest.Cluster
	t    *testing.T
	name string             // name is the name granted to the proxies' key, or empty if clients have no keys.
	key  ed25519.PrivateKey // key is shared by all proxies.
	tls  *door.TLS          // tls secures the proxies that start from now on.
	via  []string           // via replaces the addresses of the replicas, unless it is nil.
}

func withoutKeys(t *testing.T, test func(*testing.T, *lab)) {
	testport.Simulate(t, func(t *testing.T) {
		test(t, &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nview_change_timeout: 2"), t: t})
	})
}

// withKeys grants the proxies' key the given number of client ids, besides the name itself.
func withKeys(t *testing.T, ids uint32, test func(*testing.T, *lab)) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.StartSigned(t, 4, "state_machine: etcd\nview_change_timeout: 2"), t: t, name: "web"}
		_, l.key, _ = ed25519.GenerateKey(nil)
		l.grant(request.RightSubmit, 1+ids)
		test(t, l)
	})
}

func (l *lab) grant(rights request.Rights, ids uint32) {
	g := pbftclient.Grant{Name: l.name, Key: [32]byte(l.key.Public().(ed25519.PublicKey)), Rights: rights, IDs: ids}
	r, err := l.AdminClient().Grant(l.t.Context(), g)
	if err != nil {
		l.t.Fatalf("grant: %s, %v", r.Value, err)
	}
}

// upgradeAndRestart raises rules_version to 3, and then restarts the replicas one by one. The cluster must have keys.
func (l *lab) upgradeAndRestart() {
	ctx, admin := l.t.Context(), l.AdminClient()
	edit := pbftclient.SetValues(config.Value{Name: "rules_version", Value: "3"})
	must(admin.Apply(ctx, must(admin.PlanEdit(ctx, edit, false))(l.t)))(l.t)
	if err := admin.AwaitEpoch(ctx, 1); err != nil {
		l.t.Fatal(err)
	}
	for i := range l.Config.Nodes {
		l.Restart(i)
		l.WaitReady(i)
	}
}

func (l *lab) client() *pbftclient.Client {
	o := pbftclient.FromConfig(l.Config)
	o.Key, o.ClientID = l.key, l.name
	Configure(&o)
	o.Unchecked = true
	if l.via != nil {
		o.Replicas = l.via
	}
	client := must(pbftclient.New(o))(l.t)
	l.t.Cleanup(func() { client.Close() })
	return client
}

// clientBytes returns the traffic between the replicas and their clients so far.
func (l *lab) clientBytes() (total int) {
	for _, port := range testport.ClientTraffic(l.t, l.Config.Nodes) {
		total += port.In + port.Out
	}
	return total
}

// running is a proxy that has been started, together with a connection to it.
type running struct {
	pb.KVClient
	pb.LeaseClient
	t    *testing.T
	addr string
	conn *grpc.ClientConn
	stop func()
}

func (l *lab) start() *running { return must(l.tryStart(Options{}))(l.t) }

func (l *lab) tryStart(o Options) (*running, error) {
	ln, ready, ended := testport.Listen(l.t), make(chan struct{}), make(chan error, 1)
	o.Client, o.Name, o.Config, o.URL = l.client(), l.name, l.Config, cmp.Or(o.URL, "http://"+ln.Addr().String())
	o.Logger, o.Ready = cmp.Or(o.Logger, slog.New(slog.DiscardHandler)), func() { close(ready) }
	ctx, cancel := context.WithCancel(context.Background())
	go func() { ended <- Serve(ctx, []door.Port{{Listener: ln, TLS: l.tls}}, o) }()
	select {
	case err := <-ended:
		cancel()
		o.Client.Close()
		return nil, err
	case <-ready:
	}
	r := &running{t: l.t, addr: ln.Addr().String()}
	r.conn = must(grpc.NewClient("passthrough:///"+r.addr, grpc.WithContextDialer(testport.Dial),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithStaticStreamWindowSize(64<<10),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes))))(l.t)
	r.KVClient, r.LeaseClient = pb.NewKVClient(r.conn), pb.NewLeaseClient(r.conn)
	r.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil {
			l.t.Errorf("the proxy ended with %v", err)
		}
		o.Client.Close()
	})
	l.t.Cleanup(func() {
		r.conn.Close()
		r.stop()
	})
	return r, nil
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

// put writes a key, and returns the revision of the write.
func (r *running) put(key, value string) int64 {
	r.t.Helper()
	return must(r.Put(r.t.Context(), &pb.PutRequest{Key: []byte(key), Value: []byte(value)}))(r.t).Header.Revision
}

func (r *running) get(key string) *pb.RangeResponse {
	r.t.Helper()
	return must(r.Range(r.t.Context(), &pb.RangeRequest{Key: []byte(key)}))(r.t)
}

func wantError(t *testing.T, err error, code codes.Code, text string) {
	t.Helper()
	if s := status.Convert(err); s.Code() != code || !strings.Contains(s.Message(), text) {
		t.Errorf("got the error %v, want %v with %q", err, code, text)
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestProxiesWithOneKeyLeaveHalfOfItsIDsFreeHoweverOftenTheyRestart(t *testing.T) {
	withKeys(t, 5, func(t *testing.T, l *lab) {
		proxies, revision := make([]*running, 3), int64(1)
		var together sync.WaitGroup
		for i := range proxies {
			together.Go(func() { proxies[i] = l.start() })
		}
		together.Wait()
		for round := range 6 {
			for _, p := range proxies {
				revision++
				if got := p.put("k", "v"); got != revision {
					t.Fatalf("a put got revision %d, want %d", got, revision)
				}
			}
			proxies[round%3].stop()
			time.Sleep(time.Second)
			proxies[round%3] = l.start()
		}
		want := []string{"web", "web/etcd-0", "web/etcd-1"} // The third proxy shares the name.
		if got := must(l.client().IDs(t.Context(), "web"))(t); !slices.Equal(got, want) {
			t.Errorf("the proxies have used the ids %v, want %v", got, want)
		}
	})
}

func TestAProxyWhoseClientIDWasTakenClaimsAnother(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		time.Sleep(time.Second)
		other := must(l.client().Session("web/etcd-0"))(t)
		must(other.Submit(t.Context(), statusOp))(t)
		if err := errorOf(p.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})); !errors.Is(err, rpctypes.ErrGRPCTimeout) {
			t.Errorf("a put under the lost id gave %v, want an unknown outcome", err)
		}
		if got := p.put("k", "v"); got != 2 {
			t.Errorf("the next put got revision %d, want 2", got)
		}
	})
}

func TestARevokedKeyEndsCallsAndWatches(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		p := l.start()
		w := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k")})
		l.grant(0, 0)
		time.Sleep(5 * time.Second)
		wantError(t, errorOf(p.Put(t.Context(), &pb.PutRequest{Key: []byte("k")})), codes.PermissionDenied, "proxy's key")
		wantError(t, errorOf(w.Recv()), codes.PermissionDenied, "proxy's key")
		ctx := metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true")
		wantError(t, errorOf(p.Range(ctx, &pb.RangeRequest{Key: []byte("k")})), codes.PermissionDenied, "proxy's key")
		l.grant(request.RightSubmit, 3)
		time.Sleep(5 * time.Second)
		p.put("k", "v")
	})
}

func TestAProxyDoesNotStartWithoutTheRightToSubmit(t *testing.T) {
	withKeys(t, 2, func(t *testing.T, l *lab) {
		l.grant(request.RightRead, 3)
		_, err := l.tryStart(Options{})
		if !errors.As(err, new(*pbftclient.RefusedError)) || !strings.Contains(err.Error(), "submit") {
			t.Errorf("got %v, want a refusal that names the right", err)
		}
	})
}

func TestAProxyDoesNotStartOnAnotherApplication(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: kv"), t: t}
		if _, err := l.tryStart(Options{}); !errors.Is(err, errOtherApplication) {
			t.Errorf("got %v, want errOtherApplication", err)
		}
	})
}

func TestCallersThatRequireALeaderLearnOfAnOutage(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, ctx := l.start(), metadata.AppendToOutgoingContext(t.Context(), "hasleader", "true")
		impatient := p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("k")})
		patient := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k")})
		l.StopReplica(2)
		l.StopReplica(3)
		wantError(t, errorOf(impatient.Recv()), codes.Unavailable, "etcdserver: no leader")
		q := &pb.RangeRequest{Key: []byte("k")}
		wantError(t, errorOf(p.Range(ctx, q)), codes.Unavailable, "etcdserver: no leader")
		wantError(t, errorOf(p.Range(t.Context(), q)), codes.Unavailable, "etcdserver: request timed out")
		p.stop()
		wantError(t, errorOf(patient.Recv()), codes.Unavailable, "etcdserver: server stopped")
	})
}

func TestAReadOnlyProxyChangesNothing(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		l.start().put("k", "v")
		p, ctx, key := must(l.tryStart(Options{ReadOnly: true}))(t), t.Context(), []byte("k")
		nested := &pb.TxnRequest{Failure: []*pb.RequestOp{txnOp(&pb.TxnRequest{Success: []*pb.RequestOp{putOp("k")}})}}
		renewals := must(p.LeaseKeepAlive(ctx))(t)
		for _, err := range []error{
			errorOf(p.Put(ctx, &pb.PutRequest{Key: key})), errorOf(p.DeleteRange(ctx, &pb.DeleteRangeRequest{Key: key})),
			errorOf(p.Txn(ctx, nested)), errorOf(p.Compact(ctx, &pb.CompactionRequest{Revision: 2})),
			errorOf(p.LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: 9})),
			errorOf(p.LeaseRevoke(ctx, &pb.LeaseRevokeRequest{ID: 1})),
			errors.Join(renewals.Send(&pb.LeaseKeepAliveRequest{ID: 1}), errorOf(renewals.Recv())),
		} {
			wantError(t, err, codes.PermissionDenied, "--read-only")
		}
		must(p.Txn(ctx, &pb.TxnRequest{Compare: []*pb.Compare{{Key: key}}}))(t)
		if r := p.get("k"); r.Header.Revision != 2 || string(r.Kvs[0].Value) != "v" {
			t.Errorf("got %v, want the value v at revision 2", r)
		}
	})
}

func TestUnsupportedCallsSayWhatToUseInstead(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		for method, advice := range map[string]string{
			"/etcdserverpb.Cluster/MemberAdd": "pbft member", "/etcdserverpb.Auth/UserAdd": "pbft grant",
			"/etcdserverpb.Maintenance/MoveLeader": "pbft handover",
		} {
			err := p.conn.Invoke(t.Context(), method, &pb.StatusRequest{}, &pb.StatusResponse{})
			wantError(t, err, codes.Unimplemented, advice)
		}
	})
}

// etcd's API registers the protobuf files kv.proto and auth.proto, which a user's program may have too.
func TestOnlyOurOwnProgramsLinkEtcdsAPI(t *testing.T) {
	const module = "github.com/pbft-go/pbft/"
	links := func(packages ...string) bool {
		out, err := exec.Command("go", append([]string{"list", "-deps"}, packages...)...).CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return strings.Contains(string(out), "go.etcd.io/etcd/")
	}
	if !links(".") {
		t.Fatal("the check is broken: it does not find etcd's API among the proxy's own dependencies")
	}
	public := []string{
		module + "server/pbftd", module + "server/replica/...", module + "client/pbftclient",
		module + "server/statemachine/...", module + "config",
	}
	if links(public...) {
		t.Errorf(`one of %v links etcd's API; "go mod why go.etcd.io/etcd/api/v3/etcdserverpb" helps to find out why`, public)
	}
}
