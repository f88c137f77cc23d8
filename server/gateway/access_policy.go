package gateway

import (
	"cmp"
	"context"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

const (
	// maxSmallMessage is the size limit for requests that carry no operation, in bytes.
	maxSmallMessage = 16 << 10

	// A client may have callsPerID open gRPC calls for each of its client ids. The total is clamped to the range from
	// minClientCalls to maxClientCalls.
	callsPerID     = 256
	minClientCalls = 1024
	maxClientCalls = maxCalls / 2
)

// A policy says who may begin a call, and how much the caller may send. It is applied before the request is read, for
// gRPC and JSON alike. The zero policy admits small requests from callers who are not strangers, and leaves the exact
// check of rights to the handler.
type policy struct {
	open     bool           // open admits strangers, and leaves any refusal to the handler.
	members  bool           // members also admits the keys of all replicas.
	unsigned bool           // unsigned admits nobody if clients have keys.
	right    request.Rights // right, if set, is needed to begin the call.
	large    bool           // large admits requests that are as large as a batch.
	acts     bool           // acts refuses tokens, because the call has an effect and carries no signature.
}

// policies holds the methods that do not have the zero policy.
var policies = map[string]policy{
	// The request's own signature determines whether it is allowed.
	pbftv1.ClientService_Submit_FullMethodName:       {open: true, large: true},
	pbftv1.ClusterService_SubmitGroup_FullMethodName: {open: true, large: true},
	// This replica may not have executed the client's grant yet, or the client may need to be told that it has none.
	pbftv1.ClientService_Session_FullMethodName: {open: true, large: true},
	// A question may carry its own token.
	pbftv1.ClusterService_Prove_FullMethodName: {open: true},
	// These handlers give better refusals, which name the client id and the command that grants it.
	pbftv1.ClientService_GetClientInfo_FullMethodName: {open: true},
	pbftv1.ClientService_GetOutcome_FullMethodName:    {open: true},
	pbftv1.ReceiptService_GetReceipt_FullMethodName:   {open: true},

	pbftv1.ConfigurationService_GetConfiguration_FullMethodName: {members: true},

	pbftv1.AdminService_GetStatus_FullMethodName:        {right: statusRights},
	pbftv1.AdminService_ListLog_FullMethodName:          {right: request.RightHistory},
	pbftv1.AdminService_Dump_FullMethodName:             {right: request.RightHistory},
	pbftv1.AccessService_ListGrants_FullMethodName:      {right: grantsRights},
	pbftv1.ProposalService_ListProposals_FullMethodName: {right: request.RightRead},
	pbftv1.TraceService_GetTrace_FullMethodName:         {right: request.RightRead},
	pbftv1.ClusterService_ListActs_FullMethodName:       {right: request.RightRead},
	pbftv1.ClusterService_GetProgram_FullMethodName:     {right: request.RightRead},
	pbftv1.ClusterService_ListSpaces_FullMethodName:     {right: request.RightRead | request.RightSubmit},
	pbftv1.ClusterService_ListEvidence_FullMethodName:   {right: request.RightRead},
	pbftv1.ClusterService_ReadHistory_FullMethodName:    {right: request.RightHistory},
	pbftv1.ClusterService_AttestHistory_FullMethodName:  {right: request.RightHistory},
	pbftv1.BackupService_PrepareBackup_FullMethodName:   {right: request.RightBackup},
	pbftv1.BackupService_ReadBackup_FullMethodName:      {right: request.RightBackup},

	pbftv1.CompatService_Order_FullMethodName:             {unsigned: true, large: true},
	pbftv1.CompatService_RequestViewChange_FullMethodName: {right: request.RightSubmit, large: true, acts: true},
	pbftv1.HandoverService_HandOver_FullMethodName:        {acts: true},
	pbftv1.ClusterService_Accuse_FullMethodName:           {acts: true},
	pbftv1.ClusterService_Found_FullMethodName:            {acts: true},
	pbftv1.RehearsalService_Rehearse_FullMethodName:       {large: true}, // Any key may rehearse its own revocation.
	pbftv1.ClusterService_ReadText_FullMethodName:         {right: request.RightQuery, large: true},
	pbftv1.ReadService_Read_FullMethodName:                {right: request.RightQuery, large: true},
}

// policyOf returns the policy of a gRPC method.
func policyOf(method string) policy {
	if strings.HasPrefix(method, "/grpc.") { // Health checks and reflection need no key.
		return policy{open: true}
	}
	return policies[method]
}

var errUnsigned = status.Error(codes.Unauthenticated,
	"clients sign their requests in this cluster: run \"pbft serve\" with a key, and send this to it")

// permit returns nil if the caller may begin a call with the given policy.
func (s *Server) permit(ctx context.Context, p policy) error {
	switch {
	case p.unsigned && s.auth != nil:
		return errUnsigned
	case p.acts && ctx.Value(byTokenKey{}) != nil:
		return status.Error(codes.PermissionDenied, "a token gives only read access: show the key as a client certificate")
	case p.open, !p.large && s.caller(ctx).operator:
		return nil
	case p.members:
		return s.mayFollow(ctx)
	}
	return s.may(ctx, cmp.Or(p.right, anyRight))
}

// A call is a gRPC call that was admitted.
type call struct {
	account *account
	load    *load // load accounts for the message that is being handled.
	limit   int   // limit is the size limit of a message, in bytes.
}

// admitCall admits or refuses a gRPC call before any of its messages is read. The caller must end the call.
func (s *Server) admitCall(ctx context.Context, method string) (context.Context, *call, error) {
	ctx, err := s.withToken(ctx, metadata.ValueFromIncomingContext(ctx, "authorization"), &connOf(ctx).tokens)
	if err != nil {
		return nil, nil, err
	}

	// The caller is looked up after the check, which may have caught up with its grant. The connection is claimed even
	// if the call is refused, so that a revoked key's connection goes back to the strangers.
	p := policyOf(method)
	err = s.permit(ctx, p)
	who := s.caller(ctx)
	conn := connOf(ctx)
	s.claim(conn, who)
	if err != nil {
		return nil, nil, err
	}

	if who.stranger() {
		// Compressing a response costs us far more than requesting it costs a stranger. The error can be ignored, because it
		// occurs only once headers have been sent.
		_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	}

	admitted := &call{account: s.accounts.of(who), limit: maxSmallMessage}
	if p.large {
		admitted.limit = s.maxMessage
	}

	// Eviction from the lobby ends only this call, because other calls on the same connection may be signed.
	ctx, cancel := context.WithCancel(ctx)
	admitted.load = s.newLoad(who, conn.source, cancel)

	ids, _ := s.auth.Full(who.name)
	most := min(max(callsPerID*int64(ids), minClientCalls), maxClientCalls)
	if admitted.account.calls.Add(1) > most {
		admitted.end()
		return nil, nil, later(codes.ResourceExhausted, time.Second,
			"client %q has reached its limit of %d open calls at this replica; wait for some of them to finish", who.name, most)
	}

	return withLoad(WithCaller(ctx, who.name), admitted.load), admitted, nil
}

func (c *call) end() { c.account.calls.Add(-1) }

// receive reads the next message into raw, unpacks it, and adds it to the call's load.
func (c *call) receive(ctx context.Context, recv func(any) error, raw *wire.Raw) error {
	if err := recv(raw); err != nil {
		return err
	}

	packed, err := grpclimit.Take(ctx, raw.Data, c.limit)
	if err == nil {
		err = c.load.add(len(raw.Data))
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
			return invalid("id", "has too many numbers; it must have exactly two: [client, number]")
		}
		message = message[n:]
	}
	return nil
}

// guardedServer is a gRPC server whose methods all go through admitCall and call.receive.
// Interceptors would not do, because gRPC reads and parses a unary request before it calls them.
type guardedServer struct {
	*grpc.Server
	s *Server
}

// RegisterService implements grpc.ServiceRegistrar.
func (g guardedServer) RegisterService(desc *grpc.ServiceDesc, impl any) {
	guarded := *desc
	guarded.Methods = nil
	guarded.Streams = nil

	door := g.s.role.door()
	for _, m := range desc.Methods {
		m.Handler = door.GuardUnary(g.s.guardUnary("/"+desc.ServiceName+"/"+m.MethodName, m.Handler))
		guarded.Methods = append(guarded.Methods, m)
	}
	for _, m := range desc.Streams {
		m.Handler = door.GuardStream(g.s.guardStream("/"+desc.ServiceName+"/"+m.StreamName, m.Handler))
		guarded.Streams = append(guarded.Streams, m)
	}

	g.Server.RegisterService(&guarded, impl)
}

func (s *Server) guardUnary(method string, handler grpc.MethodHandler) grpc.MethodHandler {
	return func(impl any, ctx context.Context, recv func(any) error, next grpc.UnaryServerInterceptor) (any, error) {
		ctx, c, err := s.admitCall(ctx, method)
		if err != nil {
			return nil, err
		}
		defer c.end()
		defer c.load.release()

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
	defer g.call.load.release()
	return g.call.decode(g.ctx, g.ServerStream.RecvMsg, m)
}
