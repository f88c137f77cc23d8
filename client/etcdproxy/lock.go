package etcdproxy

import (
	"context"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
)

// registerLocks registers etcd's own implementations of the Lock and Election services. They are built from
// transactions and watches, for which they call the proxy's methods through a client without a connection.
func (p *proxy) registerLocks(s *grpc.Server) {
	c := clientv3.NewCtxClient(p.store.life)
	c.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(p), c)
	c.Watcher = clientv3.NewWatchFromWatchClient(adapter.WatchServerToWatchClient(p), c)
	c.Lease = unrenewed{Lease: clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(p), c, 0)}
	context.AfterFunc(p.store.life, func() { _ = c.Close() }) // The error only says that the context has ended.

	p.register(s, v3lock.NewLockServer(c), v3lockpb.Lock_ServiceDesc, "Lock", "Unlock")
	p.register(s, elections{ElectionServer: v3election.NewElectionServer(c)}, v3electionpb.Election_ServiceDesc,
		"Campaign", "Proclaim", "Leader", "Observe", "Resign")
}

// unrenewed leaves the renewal of leases to their holders. The services start to renew the lease of each call, and stop
// at once, which would cost an ordered request now and then.
type unrenewed struct{ clientv3.Lease }

func (unrenewed) KeepAlive(context.Context, clientv3.LeaseID) (<-chan *clientv3.LeaseKeepAliveResponse, error) {
	none := make(chan *clientv3.LeaseKeepAliveResponse)
	close(none)
	return none, nil
}

// interruptible wraps a call that may wait indefinitely, so that it ends for the same reasons as a stream.
func (p *proxy) interruptible(handle grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (out any, err error) {
		err = p.whileServing(ctx, func(ctx context.Context) error {
			out, err = handle(srv, ctx, recv, i)
			return err
		})
		return out, err
	}
}

// maxObserverLag is how far the caller of Observe may fall behind. etcd's service would queue its events without limit.
const maxObserverLag = 5 * time.Second

// elections is etcd's Election service, with a limit on the lag of its observers.
type elections struct{ v3electionpb.ElectionServer }

func (e elections) Observe(q *v3electionpb.LeaderRequest, s v3electionpb.Election_ObserveServer) error {
	ctx, cancel := context.WithCancel(s.Context())
	defer cancel()
	return e.ElectionServer.Observe(q, &observer{Election_ObserveServer: s, ctx: ctx, cancel: cancel})
}

// An observer cancels its context once it has spent maxObserverLag more on sending than on waiting for events.
type observer struct {
	v3electionpb.Election_ObserveServer
	ctx    context.Context
	cancel func()
	lag    time.Duration
	sent   time.Time
}

func (o *observer) Context() context.Context { return o.ctx }

func (o *observer) Send(m *v3electionpb.LeaderResponse) error {
	began := time.Now()
	lag := max(o.lag-time.Since(o.sent), 0)
	deadline := time.AfterFunc(maxObserverLag-lag, o.cancel)
	defer deadline.Stop()

	err := o.Election_ObserveServer.Send(m)
	o.lag = lag + time.Since(began)
	o.sent = time.Now()
	return err
}
