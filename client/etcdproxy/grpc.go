package etcdproxy

import (
	"context"
	"path"
	"slices"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// The flow-control windows are static, because gRPC's estimate of the right size costs a ping for each read.
	streamWindow     = 256 << 10
	connectionWindow = 4 << 20
	// pingAfter is how long a connection may be idle before it is pinged, and pingTimeout is how long the answer may take.
	// Without pings, the watches of a caller whose machine has failed would never be removed.
	pingAfter   = 5 * time.Minute
	pingTimeout = time.Minute
)

// newGRPCServer returns a server for the calls that the proxy supports. Any other call fails with an error that
// suggests an alternative.
func (p *proxy) newGRPCServer() *grpc.Server {
	options := append(grpclimit.ServerOptions(),
		grpc.ForceServerCodecV2(p.feed.bulk.codec(wire.Codec())),
		grpc.MaxRecvMsgSize(p.o.messageBytes()),
		grpc.MaxSendMsgSize(maxResponseBytes),
		grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.MaxConcurrentStreams(maxConnectionCalls),
		grpc.StaticStreamWindowSize(streamWindow),
		grpc.StaticConnWindowSize(connectionWindow),
		grpc.NumStreamWorkers(api.ProxyWorkers),
		grpc.WaitForHandlers(true),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingAfter, Timeout: pingTimeout}),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: time.Second, PermitWithoutStream: true}),
		grpc.UnaryInterceptor(p.calls.UnaryServerInterceptor()),
		grpc.UnknownServiceHandler(p.door.WrapStream(func(_ any, stream grpc.ServerStream) error {
			id := p.identify(tokenOf(stream.Context()))
			id.note(stream.Context())
			if id.refusal != nil {
				return id.refusal
			}

			method, _ := grpc.MethodFromServerStream(stream)
			return unsupported(strings.TrimPrefix(method, "/"), adviceFor(method))
		})),
	)
	s := grpc.NewServer(options...)

	p.register(s, p, pb.KV_ServiceDesc, "Range", "RangeStream", "Put", "DeleteRange", "Txn", "Compact")
	p.register(s, p, pb.Watch_ServiceDesc, "Watch")
	p.register(s, p, pb.Lease_ServiceDesc, "LeaseGrant", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive", "LeaseLeases")
	p.register(s, p, pb.Cluster_ServiceDesc, "MemberList")
	p.register(s, p, pb.Maintenance_ServiceDesc, "Alarm", "Status", "Defragment", "Hash", "HashKV", "Snapshot")
	p.register(s, p, pb.Auth_ServiceDesc, "AuthStatus", "Authenticate")
	p.register(s, p.store.quorum.health, healthv1.Health_ServiceDesc, "Check", "List", "Watch")
	p.registerLocks(s)

	p.calls.InitializeMetrics(s)
	return s
}

// register registers the named methods of a service. Unlike an interceptor, the wrappers that it adds run before a
// request is read, so a call beyond the limit takes no memory.
func (p *proxy) register(s *grpc.Server, service any, all grpc.ServiceDesc, names ...string) {
	some := all
	some.Methods = nil
	some.Streams = nil

	for _, m := range all.Methods {
		if !slices.Contains(names, m.MethodName) {
			continue
		}

		waitsIndefinitely := m.MethodName == "Lock" || m.MethodName == "Campaign"
		if waitsIndefinitely {
			m.Handler = p.interruptible(m.Handler)
		}
		m.Handler = p.door.WrapUnary(p.admitCall(p.dismissible(all.ServiceName, m.Handler)))
		some.Methods = append(some.Methods, m)
	}

	for _, m := range all.Streams {
		if slices.Contains(names, m.StreamName) {
			m.Handler = p.countStream(all.ServiceName, m, resumable(p.admitStream(p.followToken(m.Handler))))
			m.Handler = p.door.WrapStream(m.Handler)
			some.Streams = append(some.Streams, m)
		}
	}

	s.RegisterService(&some, service)
}

// admitCall wraps the handler of a unary method in the check of the caller's token, and in the limits on its calls and
// on the memory of their requests.
func (p *proxy) admitCall(handle grpc.MethodHandler) grpc.MethodHandler {
	limits := newCallLimits()
	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
		p.countRequest(ctx, "unary")

		id := p.identify(tokenOf(ctx))
		ctx, refusal := p.authorise(ctx, id)
		if refusal != nil {
			return nil, refusal
		}

		calls := limits.of(id)
		if !calls.take(1) {
			return nil, rpctypes.ErrGRPCRequestTooManyRequests
		}
		defer calls.release(1)

		if srv != p.store.quorum.health { // A health check must answer at once.
			if err := p.awaitCheck(ctx); err != nil {
				return nil, err
			}
		}

		// A client logs in before it reopens a watch, and "no leader" would make it give that watch up.
		if p.store.quorum.lost() && requiresLeader(ctx) && !p.store.dismisser.Moving() {
			return nil, rpctypes.ErrGRPCNoLeader
		}

		held := reservation{of: id.memory(&p.decoded)}
		defer held.end()
		recv = door.ReceiveWhile(whileListed(ctx), recv, rpctypes.ErrGRPCInvalidAuthToken)
		return handle(srv, ctx, func(m any) error { return p.decode(ctx, recv, m, &held) }, i)
	}
}

// admitStream is like admitCall, for a streaming method.
func (p *proxy) admitStream(handle grpc.StreamHandler) grpc.StreamHandler {
	limits := newCallLimits()
	return func(srv any, stream grpc.ServerStream) error {
		p.countRequest(stream.Context(), "stream")

		id := p.identify(tokenOf(stream.Context()))
		ctx, refusal := p.authorise(stream.Context(), id)
		serve := handle
		if refusal != nil {
			serve = p.refuseStream(refusal)
		}

		streams := limits.of(id)
		if !streams.take(1) {
			return rpctypes.ErrGRPCRequestTooManyRequests
		}
		defer streams.release(1)

		if err := p.awaitCheck(ctx); err != nil {
			return err
		}

		return p.whileServing(ctx, func(ctx context.Context) error {
			s := &admittedStream{ServerStream: stream, p: p, held: reservation{of: id.memory(&p.decoded)}, ctx: ctx}
			defer s.held.end()
			if err := serve(srv, s); err != nil {
				return err
			}
			return ctx.Err() // Observe may return nil when it is interrupted.
		})
	}
}

// receive reads a call's next message, and returns it unpacked but not yet decoded.
func (p *proxy) receive(ctx context.Context, recv func(any) error) ([]byte, error) {
	var raw wire.Raw
	if err := recv(&raw); err != nil {
		return nil, err
	}
	return p.guard.Open(ctx, raw.Data, p.o.messageBytes(), rpctypes.ErrGRPCRequestTooManyRequests)
}

// whileServing runs a call, and cancels its context when the proxy stops, when its caller loses its access or, if the
// caller requires a leader, when the cluster loses its quorum. The context's cause then becomes the call's error.
func (p *proxy) whileServing(ctx context.Context, call func(context.Context) error) error {
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	ignoreStop := p.interruptOnStop(ctx, func() { end(rpctypes.ErrGRPCStopped) })
	defer ignoreStop()

	// "No leader" would end a watch for good, although its caller may be about to reach another proxy.
	if requiresLeader(ctx) && !p.store.dismisser.Moving() {
		present := p.store.quorum.whilePresent()
		if present.Err() != nil {
			return rpctypes.ErrGRPCNoLeader
		}
		ignoreLoss := context.AfterFunc(present, func() { end(rpctypes.ErrGRPCNoLeader) })
		defer ignoreLoss()
	}

	ignoreDismissal := p.interruptOnDismissal(ctx, end)
	defer ignoreDismissal()

	ignoreRemoval := context.AfterFunc(whileListed(ctx), func() { end(rpctypes.ErrGRPCInvalidAuthToken) })
	defer ignoreRemoval()

	certified := door.WhileCertified(ctx)
	ignoreLapse := context.AfterFunc(certified, func() { end(context.Cause(certified)) })
	defer ignoreLapse()

	err := call(ctx)
	if err != nil && ctx.Err() != nil {
		return endedBy(ctx)
	}
	return err
}

// An admittedStream reserves memory for each request that it receives, and has the context from whileServing.
type admittedStream struct {
	grpc.ServerStream
	p    *proxy
	held reservation     // held covers the latest request.
	ctx  context.Context //nolint:containedctx // it replaces the context of the embedded stream
}

func (s *admittedStream) Context() context.Context { return s.ctx }

func (s *admittedStream) RecvMsg(m any) error {
	_ = s.held.resize(0) // This fails only if the stream has ended, and then so does decode.
	return s.p.decode(s.ctx, s.ServerStream.RecvMsg, m, &s.held)
}

// SendMsg sends nothing to a user that has been removed, even if the handler already has the data, as for a snapshot.
func (s *admittedStream) SendMsg(m any) error {
	if whileListed(s.ctx).Err() != nil {
		return rpctypes.ErrGRPCInvalidAuthToken
	}
	return s.ServerStream.SendMsg(m)
}

// requiresLeader reports whether a caller prefers an error to waiting while the cluster is unavailable.
func requiresLeader(ctx context.Context) bool {
	values := metadata.ValueFromIncomingContext(ctx, rpctypes.MetadataRequireLeaderKey)
	return len(values) > 0 && values[0] == rpctypes.MetadataHasLeader
}

// adviceFor says what to use instead of an unsupported method, which is given as "/package.Service/Method".
func adviceFor(method string) string {
	service, name := path.Split(method)
	switch {
	case service == "/etcdserverpb.Auth/":
		return `list the users in the proxy's --users-file; in place of roles, give each proxy a key with "pbft grant", ` +
			"as in docs/etcd.md"
	case service == "/etcdserverpb.Cluster/":
		return `change the replicas with "pbft member"`
	case name == "MoveLeader":
		return `move the primary with "pbft handover"`
	case name == "Downgrade":
		return "see docs/upgrade.md for the versions of a cluster"
	}
	return "docs/reference/etcd.md lists the supported calls"
}
