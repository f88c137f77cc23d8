// Package etcdproxy is an implementation detail that serves etcd's v3 API, over gRPC and JSON, on behalf of a cluster
// that runs the etcd application. It implements "pbft serve --etcd", which docs/etcd.md describes.
//
// The proxy is an ordinary client of the cluster. It translates each call into an operation of package op, and passes
// on only results and events that enough replicas have confirmed. It stores nothing, so any number of proxies can serve
// one cluster, and a caller can move from one to another at any time. Its callers must trust it, and it trusts them.
//
// A call passes through grpc.go and decode.go, then through the file of its service, such as kv.go or watch.go,
// and reaches the cluster in store.go, where a write may wait in a lane. A JSON request becomes a gRPC call in
// json.go. The events of all watches are fetched in feed.go. The files flags*.go read the command line.
//
// This is the only package that imports etcd's API module. That module registers protobuf files whose names could
// collide with those in a user's own code, so no package that the manual teaches may depend on this one.
package etcdproxy

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	grpcprom "github.com/grpc-ecosystem/go-grpc-middleware/providers/prometheus"
	"github.com/prometheus/client_golang/prometheus"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/time/rate"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/test/bufconn"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/net/oneport"
)

const (
	// Application is the value of state_machine that the proxy needs.
	Application = "etcd"
	// version is the release of etcd that the proxy reports. Clients use it to decide which features they may use.
	version = "3.7.0"
	// pipeBytes is the size of the buffer between the JSON handlers and the gRPC server.
	pipeBytes = 256 << 10
)

// Configure sets what a proxy needs in the options of its client.
func Configure(o *pbftclient.Options) {
	o.Service = true
	o.Unchecked = true // The application's results are binary, and the proxy decodes them.

	shared := private.Of(o)
	shared.IDSuffix = "/etcd-"
	private.Set(o, shared)
}

// Options configure a proxy.
type Options struct {
	// Client is the client of the cluster. Its options must have been passed to Configure.
	Client *pbftclient.Client
	// Succession, if it is not nil, lets the proxy replace Client when the cluster has replaced its key.
	Succession *door.Succession
	// Name is the name that was granted to the client's key, with the right to submit. It is empty if clients have no
	// keys.
	Name string
	// Config is the cluster's configuration.
	Config *config.Config
	// URL is the endpoint under which the proxy appears in the member list, and MemberName its optional name there.
	URL, MemberName string
	// Advertised lists the endpoints of all members, including URL. If it is empty, the proxy is the only member.
	Advertised []string
	// Probes lists further ports, which serve only the health paths and metrics.
	Probes []door.Port
	// StopDelay is how long a stopping proxy goes on taking calls, while it reports that it is not ready.
	StopDelay time.Duration
	// ReadOnly makes the proxy refuse every call that could change the store.
	ReadOnly bool
	// Strict makes the proxy follow etcd 3.7 even where callers that already use the proxy may rely on a difference.
	Strict bool
	// Users, if it is not nil, holds the users whose passwords the proxy requires. The caller must bind it.
	Users *users.Registry
	// AccessLog, if it is not nil, gets a line for each call.
	AccessLog *door.AccessLog
	// MaxTxnOps and MaxRequestBytes replace etcd's default limits on a request, unless they are 0.
	MaxTxnOps, MaxRequestBytes int
	// NotifyInterval, if it is not 0, replaces the constant of the same name.
	NotifyInterval time.Duration
	// Logger receives warnings about the cluster.
	Logger *slog.Logger
	// Ready, if it is not nil, is called once the cluster has accepted the proxy.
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
	monitor  *door.Monitor
	door     *door.Door

	passwordWarning rate.Sometimes

	clusterID, memberID uint64

	stopping   context.Context    //nolint:containedctx // it ends the streams, which have contexts of their own
	endStreams context.CancelFunc // endStreams ends stopping.

	guard         *grpclimit.Guard
	decoded, json limit // These count the bytes of the requests in progress.
	joined        limit // joined counts the bytes of the responses that are being assembled from pages or sent as JSON.
}

// Serve serves etcd's API on the ports until ctx ends, and closes them. It fails if the cluster runs another
// application or refuses the client's key. If the cluster is unreachable, Serve waits for it, and meanwhile answers
// the health paths.
func Serve(ctx context.Context, ports []door.Port, o Options) error {
	defer door.Close(slices.Concat(ports, o.Probes))

	s := newStore(o)
	defer s.close()
	ctx, stop := context.WithCancel(ctx)
	p := newProxy(s.life, s, ports, o)

	var background sync.WaitGroup
	var refused error
	background.Go(func() {
		defer stop()

		refused = s.connect(ctx, o.ReadOnly)
		if refused != nil || ctx.Err() != nil {
			return
		}

		p.checkRequestLimit(ctx)
		if o.Ready != nil {
			o.Ready()
		}

		background.Go(func() { s.awaitRules(ctx) })
		s.monitor(ctx)
	})
	if o.Name != "" {
		background.Go(func() { s.key.Run(s.life, p.monitor) })
	}
	background.Go(func() { s.disks.Run(s.key, o.Logger) })
	background.Go(func() { s.dismisser.Run(s.life, door.ContactCheck(s.key, o.Config)) })
	background.Go(func() { p.feed.run(s.life) })
	background.Go(func() { p.feed.trackHead(s.life) })

	err := p.serve(ctx)
	stop()
	s.close()
	background.Wait()
	return errors.Join(refused, err)
}

func newProxy(life context.Context, s *store, ports []door.Port, o Options) *proxy {
	p := &proxy{
		o:        o,
		store:    s,
		reads:    &gatherer{store: s},
		calls:    grpcprom.NewServerMetrics(grpcprom.WithServerHandlingTimeHistogram()),
		requests: newRequestCounter(),

		clusterID: binary.BigEndian.Uint64(o.Config.ClusterID[:]),
		memberID:  memberID(o.URL),

		decoded: limit{max: maxDecodedBytes},
		json:    limit{max: maxJSONBytes},
		joined:  limit{max: maxJoinedBytes},
		guard:   grpclimit.NewGuard(o.Logger, maxUnfinishedBytes, maxUnreadBytes),
	}

	p.passwordWarning.Interval = passwordInterval
	p.stopping, p.endStreams = context.WithCancel(life)
	p.feed = newFeed(s, p.header)
	s.rewind = p.feed.rewind
	s.key.OnMove(p.rebindTokens)
	p.monitor = door.NewMonitor(s.key.Client, p.problem, o.Logger)
	p.door = door.New(door.Options{
		Ports: ports, Probes: o.Probes, Hosts: o.hosts(), Users: o.Users, AccessLog: o.AccessLog, IsProbe: isProbe,
		IsStream: isStream, StopDelay: o.StopDelay, Dismisser: s.dismisser, Monitor: p.monitor, Logger: o.Logger,
	})
	return p
}

// serve runs the gRPC and HTTP servers until ctx ends or one of them fails.
func (p *proxy) serve(ctx context.Context) error {
	pipe := bufconn.Listen(pipeBytes)
	conn, err := dialPipe(pipe)
	if err != nil {
		return err
	}
	defer conn.Close()

	rpc := p.newGRPCServer()
	defer rpc.Stop()

	web, err := p.newHTTPServer(ctx, conn)
	if err != nil {
		return err
	}

	// The pipe has a guard of its own, so that gRPC callers cannot get it closed.
	pipeGuard := grpclimit.NewGuard(p.o.Logger, maxUnfinishedBytes, maxUnreadBytes)
	return p.door.Serve(ctx, door.Proxy{
		Servers: ingress.Servers{
			ServeGRPC:  func(ln net.Listener) error { return rpc.Serve(p.guard.Listener(ln)) },
			HTTP:       web,
			Beside:     func() error { return rpc.Serve(pipeGuard.Listener(pipe)) },
			HangUp:     p.guard.CloseAll,
			MaxOpen:    maxConnections,
			MaxPending: oneport.DefaultMax,
		},
		Probes: p.newProbeMux(),
		Leave:  p.leave,
		Finish: func() error { p.finish(web, rpc); return nil },
	})
}

// dialPipe returns the connection on which the JSON handlers call the proxy's own gRPC server.
func dialPipe(pipe *bufconn.Listener) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///json",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return pipe.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(maxResponseBytes)),
		grpc.WithDisableRetry(),
		grpc.WithStaticStreamWindowSize(streamWindow),
		grpc.WithStaticConnWindowSize(connectionWindow),
	)
}

// header returns the header of a response that reflects the given revision, which from then on counts as reported.
func (p *proxy) header(revision int64) *pb.ResponseHeader {
	p.store.noteReported(revision)
	return &pb.ResponseHeader{ClusterId: p.clusterID, MemberId: p.memberID, Revision: revision, RaftTerm: 1}
}
