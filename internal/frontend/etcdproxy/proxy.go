// Package etcdproxy serves etcd's v3 API, over gRPC and JSON, on behalf of a cluster that runs the etcd application. It
// implements "pbft serve --etcd", which docs/etcd.md describes.
//
// The proxy is an ordinary client of the cluster. It translates each call into an operation of package op, and passes
// on only results and events that enough replicas have confirmed. It stores nothing, so any number of proxies can serve
// one cluster, and a caller can move from one to another at any time. Its callers must trust it, and it trusts them.
//
// A call passes through grpc.go and decode.go, then through the file of its service, such as kv.go or watch.go,
// and reaches the cluster in store.go, where a write may wait in a lane. A JSON request becomes a gRPC call in
// json.go. The events of all watches are fetched in feed.go.
//
// This is the only package that imports etcd's API module. That module registers protobuf files whose names could
// collide with those of a user's program, so no importable package may depend on this one.
package etcdproxy

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/grpclimit"
	"github.com/pbft-go/pbft/wire/oneport"
)

const (
	// Application is the value of state_machine that the proxy needs.
	Application = "etcd"
	// version is the release of etcd that the proxy reports. Clients use it to decide which features they may use.
	version = "3.7.0"
	// stopTimeout is how long calls may take to finish once the proxy is stopping.
	stopTimeout = 5 * time.Second
	// pipeBytes is the size of the buffer between the JSON handlers and the gRPC server.
	pipeBytes = 256 << 10
)

// Options configure a proxy.
type Options struct {
	// Client is the client of the cluster. It must use pbftclient.AllStreams.
	Client *pbftclient.Client
	// Name is the name that was granted to the client's key, with the right to submit. It is empty if clients have no
	// keys.
	Name string
	// Config is the cluster's configuration.
	Config *config.Config
	// URL is the endpoint at which callers reach the proxy. The proxy lists it as the cluster's only member.
	URL string
	// TLS, if it is not nil, secures every connection. See [LoadTLS].
	TLS *tls.Config
	// ReadOnly makes the proxy refuse every call that could change the store.
	ReadOnly bool
	// Strict makes the proxy follow etcd 3.7 even where programs that already use the proxy may rely on a difference.
	Strict bool
	// MaxTxnOps and MaxRequestBytes replace etcd's default limits on a request, unless they are 0.
	MaxTxnOps, MaxRequestBytes int
	// NotifyInterval, if it is not 0, replaces the constant of the same name.
	NotifyInterval time.Duration
	// Logger receives warnings about the cluster.
	Logger *slog.Logger
	// Ready, if it is not nil, is called once the proxy has begun to serve.
	Ready func()
}

// A proxy implements etcd's services. Its methods are called concurrently, by the gRPC server.
type proxy struct {
	pb.UnimplementedKVServer
	pb.UnimplementedWatchServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedAuthServer

	o        Options
	store    *store
	reads    *gatherer
	feed     *feed
	calls    *grpcprom.ServerMetrics
	requests *prometheus.CounterVec

	clusterID, memberID uint64
	stopping            context.Context //nolint:containedctx // it ends the streams, which have contexts of their own

	guard         *grpclimit.Guard
	decoded, json limit // These count the bytes of the requests in progress.
	joined        limit // joined counts the bytes of the responses that are being assembled from pages or sent as JSON.
}

// Serve serves etcd's API on ln until ctx ends, and closes ln. It fails if the cluster runs another application or
// refuses the client's key. If the cluster is unreachable, Serve waits for it.
func Serve(ctx context.Context, ln net.Listener, o Options) error {
	defer ln.Close()
	s := newStore(o)
	defer s.close()
	if err := s.connect(ctx, o.ReadOnly); err != nil || ctx.Err() != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()
	p := newProxy(ctx, s, o)
	s.learnRules(ctx)
	background.Go(func() { s.awaitRules(ctx) })
	background.Go(func() { s.quorum.monitor(ctx, s) })
	background.Go(func() { p.feed.run(ctx) })
	background.Go(func() { p.feed.trackHead(ctx) })
	return p.serve(ctx, ln, stop)
}

func newProxy(stopping context.Context, s *store, o Options) *proxy {
	host, _ := os.Hostname() // The name only helps to tell proxies apart, so an error does not matter.
	member := fnv.New64a()
	fmt.Fprint(member, host, " ", o.URL)
	p := &proxy{
		o: o, store: s, reads: &gatherer{store: s}, requests: newRequestCounter(), stopping: stopping,
		clusterID: binary.BigEndian.Uint64(o.Config.ClusterID[:]), memberID: member.Sum64(),
		calls: grpcprom.NewServerMetrics(grpcprom.WithServerHandlingTimeHistogram()), joined: limit{max: maxJoinedBytes},
		decoded: limit{max: maxDecodedBytes}, json: limit{max: maxJSONBytes},
		guard: grpclimit.NewGuard(o.Logger, maxUnfinishedBytes, maxUnreadBytes),
	}
	p.feed = newFeed(s, p.header)
	return p
}

// serve runs the gRPC and HTTP servers until ctx ends or one of them fails, in which case it calls stop.
func (p *proxy) serve(ctx context.Context, ln net.Listener, stop func()) error {
	pipe := bufconn.Listen(pipeBytes)
	conn, err := grpc.NewClient("passthrough:///json", grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)), grpc.WithDisableRetry(),
		grpc.WithStaticStreamWindowSize(streamWindow), grpc.WithStaticConnWindowSize(connectionWindow))
	if err != nil {
		return err
	}
	defer conn.Close()
	web, err := p.newHTTPServer(ctx, conn, p.o.TLS == nil && ln.Addr().Network() != "unix")
	if err != nil {
		return err
	}
	rpc, port := p.newGRPCServer(), oneport.New(ln, p.portOptions(ctx))
	servers := []func() error{
		port.Serve,
		func() error { return rpc.Serve(p.guard.Listener(port.GRPC)) },
		// The pipe has a guard of its own, so that gRPC callers cannot get it closed.
		func() error {
			return rpc.Serve(grpclimit.NewGuard(p.o.Logger, maxUnfinishedBytes, maxUnreadBytes).Listener(pipe))
		},
		func() error { return web.Serve(port.HTTP) },
	}
	errs := make([]error, len(servers))
	var running sync.WaitGroup
	for i, run := range servers {
		running.Go(func() {
			defer stop()
			err := run()
			if ctx.Err() == nil {
				errs[i] = err
			}
		})
	}
	if p.o.Ready != nil {
		p.o.Ready()
	}
	<-ctx.Done()
	_ = port.Close() // Nothing can be done about an error.
	defer time.AfterFunc(stopTimeout, p.store.close).Stop()
	defer context.AfterFunc(p.store.life, rpc.Stop)()
	if web.Shutdown(p.store.life) != nil {
		_ = web.Close() // Nothing can be done about an error.
	}
	rpc.GracefulStop()
	running.Wait()
	return errors.Join(errs...)
}

func (p *proxy) portOptions(ctx context.Context) oneport.Options {
	o := oneport.Options{
		MaxOpen: maxConnections, MaxSource: oneport.DefaultMax, // Usually all callers have the same address.
		AcceptFailed: func(err error) { p.o.Logger.Warn("cannot accept a connection", "err", err) },
	}
	if p.o.TLS != nil {
		o.Secure = func(raw net.Conn) (net.Conn, error) {
			conn := tls.Server(raw, p.o.TLS)
			return conn, conn.HandshakeContext(ctx)
		}
	}
	return o
}

// header returns the header of a response that reflects the given revision.
func (p *proxy) header(revision int64) *pb.ResponseHeader {
	for seen := p.store.reported.Load(); revision > seen && !p.store.reported.CompareAndSwap(seen, revision); {
		seen = p.store.reported.Load()
	}
	return &pb.ResponseHeader{ClusterId: p.clusterID, MemberId: p.memberID, Revision: revision, RaftTerm: 1}
}
