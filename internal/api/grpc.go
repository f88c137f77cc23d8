package api

import (
	"context"
	"net"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/net/oneport"
	"github.com/pbft-go/pbft/internal/wire"
)

// maxSmallMessage is the size limit for requests that carry no operation, in bytes.
const maxSmallMessage = 16 << 10

// messageBytes is the size limit for received gRPC messages, unless max_batch_bytes requires more. It equals gRPC's
// default. Clients put many groups into one message.
const messageBytes = 4 << 20

// MaxResponse is the size limit for sent gRPC messages, unless that for received ones is higher. A response of a
// session stream holds at least one block, which may have many large results.
const MaxResponse = 33 << 20

// ProxyWorkers is the number of goroutines that a proxy keeps for gRPC calls. A new one would grow its stack each time.
const ProxyWorkers = 512

// largeMethods lists the methods whose requests may be as large as a batch.
var largeMethods = []string{
	pbftv1.CompatService_Order_FullMethodName,
	pbftv1.CompatService_RequestViewChange_FullMethodName,
	pbftv1.ClientService_Submit_FullMethodName,
	pbftv1.ClientService_Session_FullMethodName,
	pbftv1.ClusterService_SubmitGroup_FullMethodName,
	pbftv1.ClusterService_ReadText_FullMethodName,
	pbftv1.ReadService_Read_FullMethodName,
	pbftv1.RehearsalService_Rehearse_FullMethodName,
}

// IsLarge reports whether the requests of a gRPC method may be as large as a batch.
func IsLarge(method string) bool { return slices.Contains(largeMethods, method) }

func (s *Server) newGRPC() *grpc.Server {
	options := slices.Concat(wire.ServerOptions(s.maxMessage), grpclimit.ServerOptions())
	options = append(options, grpc.MaxSendMsgSize(max(MaxResponse, s.maxMessage)))
	if s.o.Door != nil {
		options = append(options, grpc.NumStreamWorkers(ProxyWorkers))
	}
	if s.o.Methods != nil {
		options = append(options, grpc.UnknownServiceHandler(s.door.GuardStream(func(_ any, ss grpc.ServerStream) error {
			method, _ := grpc.MethodFromServerStream(ss)
			return s.o.Unserved(clip(method, maxErrorText/4))
		})))
	}
	return grpc.NewServer(options...)
}

// register registers the methods of a service that the server offers, so that all go through admitCall and
// call.receive. Interceptors would not do, because gRPC reads and parses a unary request before it calls them.
func (s *Server) register(desc *grpc.ServiceDesc, impl any) {
	guarded := *desc
	guarded.Methods = nil
	guarded.Streams = nil

	for _, m := range desc.Methods {
		if name := "/" + desc.ServiceName + "/" + m.MethodName; s.serves(name) {
			m.Handler = s.door.GuardUnary(s.guardUnary(name, m.Handler))
			guarded.Methods = append(guarded.Methods, m)
		}
	}
	for _, m := range desc.Streams {
		if name := "/" + desc.ServiceName + "/" + m.StreamName; s.serves(name) {
			m.Handler = s.door.GuardStream(s.guardStream(name, m.Handler))
			guarded.Streams = append(guarded.Streams, m)
		}
	}

	if len(guarded.Methods)+len(guarded.Streams) > 0 {
		s.grpc.RegisterService(&guarded, impl)
	}
}

// admitCall admits or refuses a gRPC call before any of its messages is read. The caller must end the call.
func (s *Server) admitCall(ctx context.Context, method string) (context.Context, *call, error) {
	ctx, who, err := s.gate.AdmitCall(ctx, method)
	if err != nil {
		return nil, nil, err
	}

	admitted := &call{account: s.AccountOf(who.Name), limit: maxSmallMessage}
	if IsLarge(method) {
		admitted.limit = s.maxMessage
	}

	admitted.load = &Load{s: s, account: admitted.account}
	if who.Stranger {
		// Compressing a response costs us far more than requesting it costs a stranger. The error can be ignored, because it
		// occurs only once headers have been sent.
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)

		// Eviction from the lobby ends only this call, because other calls on the same connection may be signed.
		admitted.load = &Load{s: s, source: evict.Source(grpclimit.ConnOf(ctx).RemoteAddr())}
		ctx, admitted.load.abort = context.WithCancel(ctx)
	}

	if admitted.account.calls.Add(1) > who.MaxCalls && who.MaxCalls > 0 {
		admitted.end()
		return nil, nil, Later(codes.ResourceExhausted, time.Second, "client %q has reached its limit of %d open calls at "+
			"this replica; wait for some of them to finish", who.Name, who.MaxCalls)
	}
	return withLoad(WithCaller(ctx, who.Name), admitted.load), admitted, nil
}

// A call is a gRPC call that was admitted.
type call struct {
	account *Account
	load    *Load // load accounts for the message that is being handled.
	limit   int   // limit is the size limit of a message, in bytes.
}

func (c *call) end() { c.account.calls.Add(-1) }

// receive reads the next message into raw, unpacks it, and adds it to the call's load.
func (c *call) receive(ctx context.Context, recv func(any) error, raw *wire.Raw) error {
	if err := recv(raw); err != nil {
		return err
	}

	packed, err := grpclimit.Take(ctx, raw.Data, c.limit)
	if err == nil {
		err = c.load.Add(len(raw.Data))
	}
	if err == nil && packed {
		raw.Data, err = c.load.unpack(raw.Data, c.limit)
	}
	return err
}

// decode reads the next message into m.
func (c *call) decode(ctx context.Context, recv func(any) error, m any) error {
	var raw wire.Raw
	if err := c.receive(ctx, recv, &raw); err != nil {
		return err
	}

	if _, ok := m.(*pbftv1.OrderRequest); ok {
		if err := checkOrderID(raw.Data); err != nil {
			return err
		}
	}

	if err := proto.Unmarshal(raw.Data, m.(proto.Message)); err != nil {
		return status.Errorf(codes.Internal, "grpc: error unmarshalling request: %v", err)
	}
	return nil
}

// checkOrderID refuses an encoded OrderRequest whose id is far too long. The id is the only list in any large unary
// request, and parsing it could take eight times its size in memory.
func checkOrderID(message []byte) error {
	const idField, mostBytes = 1, 256
	size := 0
	for len(message) > 0 {
		number, _, n := protowire.ConsumeField(message)
		if n < 0 {
			return nil // Unmarshal will report the error.
		}

		if number == idField {
			size += n
		}
		if size > mostBytes {
			return Invalid("id", "has too many numbers; it must have exactly two: [client, number]")
		}
		message = message[n:]
	}
	return nil
}

func (s *Server) guardUnary(method string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, recv func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		ctx, c, err := s.admitCall(ctx, method)
		if err != nil {
			return nil, err
		}
		defer c.end()
		defer c.load.Release()

		ctx, release, err := s.untilDismissed(ctx, method)
		if err != nil {
			return nil, err
		}
		defer release()

		return handler(impl, ctx, func(m any) error { return c.decode(ctx, recv, m) }, next)
	}
}

func (s *Server) guardStream(method string, handler grpc.StreamHandler) grpc.StreamHandler {
	return func(impl any, ss grpc.ServerStream) error {
		ctx, c, err := s.admitCall(ss.Context(), method)
		if err != nil {
			return err
		}
		defer c.end()

		return handler(impl, &guardedStream{ServerStream: ss, ctx: ctx, call: c})
	}
}

// A guardedStream is the stream of an admitted call.
type guardedStream struct {
	grpc.ServerStream
	ctx  context.Context //nolint:containedctx // a stream carries its context
	call *call
}

func (g *guardedStream) Context() context.Context { return g.ctx }

// RecvMsg reads the next message into a protobuf message or a *wire.Raw. A raw message counts in the call's load until
// the receiver releases it.
func (g *guardedStream) RecvMsg(m any) error {
	if raw, ok := m.(*wire.Raw); ok {
		return g.call.receive(g.ctx, g.ServerStream.RecvMsg, raw)
	}
	defer g.call.load.Release()
	return g.call.decode(g.ctx, g.ServerStream.RecvMsg, m)
}

// These limits bound what gRPC holds for all connections; see grpclimit.Limits. Strangers may hold as many bytes in
// each direction as fit into the lobby.
const (
	// maxRecvBytes bounds the received data of known clients that no call has read.
	maxRecvBytes = 128 << 20
	// maxUnsentBytes bounds the responses that known clients have not read.
	maxUnsentBytes = 256 << 20
	// MaxCalls bounds the open calls of known clients, because even an idle call takes about 30 KiB.
	MaxCalls = 16384
	// maxStrangerCalls is the equivalent of MaxCalls for strangers. Health watches and reflection calls count towards it.
	maxStrangerCalls = 2048
)

// limiterOptions returns the limits on what gRPC holds. If clients have no keys, all callers count as known clients.
func (s *Server) limiterOptions() grpclimit.Options {
	return grpclimit.Options{
		Clients:   grpclimit.Limits{Unfinished: maxRecvBytes, Unread: maxUnsentBytes, Calls: MaxCalls},
		Strangers: grpclimit.Limits{Unfinished: s.LobbyBytes(), Unread: s.LobbyBytes(), Calls: maxStrangerCalls},
		Buffered:  s.o.TLS, Logger: s.o.Logger,
	}
}

// maxConns derives two limits from the process's file descriptor limit: one for open connections, and one for
// connections that have not sent anything yet. A replica halts if it cannot open its next log segment, so half of the
// descriptors are reserved for the disk, peers and webhooks. The replicas in this process share the other half.
func maxConns(files uint64, replicas int) (open, silent int) {
	share := files / 2 / uint64(replicas)
	silent = int(min(share/5, oneport.DefaultMax))
	open = int(min(share-share/5, oneport.DefaultMaxOpen))
	return max(open, 1), max(silent, 1)
}

// grpcListener subjects each connection to the limits.
type grpcListener struct {
	net.Listener
	s *Server
}

func (l grpcListener) Accept() (net.Conn, error) {
	raw, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return l.s.limiter.Track(l.s.gate.Greet(raw)), nil
}
