package gateway

import (
	"cmp"
	"context"
	"net"
	"strings"
	"sync"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A client may have callsPerID open gRPC calls for each of its client ids. The total is clamped to the range from
// minClientCalls to maxClientCalls.
const (
	callsPerID     = 256
	minClientCalls = 1024
	maxClientCalls = api.MaxCalls / 2
)

// A policy says who may begin a call. It is applied before the request is read, for
// gRPC and JSON alike. The zero policy admits callers who are not strangers, and leaves the exact
// check of rights to the handler.
type policy struct {
	open     bool           // open admits strangers, and leaves any refusal to the handler.
	members  bool           // members also admits the keys of all replicas.
	unsigned bool           // unsigned admits nobody if clients have keys.
	right    request.Rights // right, if set, is needed to begin the call.
	acts     bool           // acts refuses tokens, because the call has an effect and carries no signature.
}

// policies holds the methods that do not have the zero policy.
var policies = map[string]policy{
	// The request's own signature determines whether it is allowed.
	pbftv1.ClientService_Submit_FullMethodName:       {open: true},
	pbftv1.ClusterService_SubmitGroup_FullMethodName: {open: true},
	// This replica may not have executed the client's grant yet, or the client may need to be told that it has none.
	pbftv1.ClientService_Session_FullMethodName: {open: true},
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

	pbftv1.CompatService_Order_FullMethodName:             {unsigned: true},
	pbftv1.CompatService_RequestViewChange_FullMethodName: {right: request.RightSubmit, acts: true},
	pbftv1.HandoverService_HandOver_FullMethodName:        {acts: true},
	pbftv1.ClusterService_Accuse_FullMethodName:           {acts: true},
	pbftv1.ClusterService_Found_FullMethodName:            {acts: true},
	pbftv1.ClusterService_ReadText_FullMethodName:         {right: request.RightQuery},
	pbftv1.ReadService_Read_FullMethodName:                {right: request.RightQuery},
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

// permit returns nil if the caller may begin a call of a gRPC method.
func (s *Server) permit(ctx context.Context, method string) error {
	switch p := policyOf(method); {
	case p.unsigned && s.auth != nil:
		return errUnsigned
	case p.acts && ctx.Value(byTokenKey{}) != nil:
		return status.Error(codes.PermissionDenied, "a token gives only read access: show the key as a client certificate")
	case p.open, !api.IsLarge(method) && s.caller(ctx).operator:
		return nil
	case p.members:
		return s.mayFollow(ctx)
	default:
		return s.may(ctx, cmp.Or(p.right, request.AnyRight))
	}
}

// gate implements api.Gate.
type gate struct{ s *Server }

func (g gate) May(ctx context.Context, r request.Rights) error      { return g.s.may(ctx, r) }
func (g gate) MayNow(ctx context.Context, r request.Rights) error   { return g.s.mayNow(ctx, r) }
func (g gate) MayWatch(ctx context.Context, r request.Rights) error { return g.s.mayWatch(ctx, r) }
func (g gate) MaySeeWrites(ctx context.Context) error               { return g.s.maySeeWrites(ctx) }
func (g gate) MaySeeWritesNow(ctx context.Context) error            { return g.s.maySeeWritesNow(ctx) }
func (g gate) RightToMirror() request.Rights                        { return g.s.rightToMirror() }

func (g gate) AdmitCall(ctx context.Context, method string) (context.Context, api.Caller, error) {
	s := g.s
	ctx, err := s.withToken(ctx, metadata.ValueFromIncomingContext(ctx, "authorization"), &connOf(ctx).tokens)
	if err != nil {
		return nil, api.Caller{}, err
	}

	// The caller is looked up after the check, which may have caught up with its grant. The connection is claimed even
	// if the call is refused, so that a revoked key's connection goes back to the strangers.
	err = s.permit(ctx, method)
	who := s.caller(ctx)
	s.claim(grpclimit.ConnOf(ctx), who)

	ids, _ := s.auth.Full(who.name)
	most := min(max(callsPerID*int64(ids), minClientCalls), maxClientCalls)
	return ctx, api.Caller{Name: who.name, Stranger: who.stranger(), MaxCalls: most}, err
}

func (g gate) Identify(ctx context.Context, authorization []string) (context.Context, error) {
	return g.s.withToken(ctx, authorization, ctx.Value(tokensKey{}).(*tokens))
}

func (g gate) AdmitRequest(ctx context.Context, method string) (api.Caller, error) {
	if method != "" {
		if err := g.s.permit(ctx, method); err != nil {
			return api.Caller{}, err
		}
	}

	who := g.s.caller(ctx)
	if !who.stranger() {
		g.s.claimConn(api.ConnOf(ctx), who)
	}
	return api.Caller{Name: who.name, Stranger: who.stranger()}, nil
}

// A grpcConn is a gRPC connection, with what the server knows about its caller.
type grpcConn struct {
	net.Conn
	key    crypto.PublicKey // key is the key in the client's certificate, or nil.
	tokens tokens

	mu    sync.Mutex
	owner principal // owner is the caller to whom the connection is attributed.
}

// connOf returns the connection of a gRPC call, or nil for any other context.
func connOf(ctx context.Context) *grpcConn {
	if c := grpclimit.ConnOf(ctx); c != nil {
		return c.Conn.(*grpcConn)
	}
	return nil
}

// Greet attributes a connection to the key in its certificate.
func (g gate) Greet(raw net.Conn) (net.Conn, grpclimit.Owner) {
	key := keyShown(raw)
	c := &grpcConn{Conn: raw, key: key, owner: g.s.holderOf(key)}
	return c, c.owner.asOwner()
}

func (c principal) asOwner() grpclimit.Owner {
	return grpclimit.Owner{Name: c.name, Stranger: c.stranger()}
}

// claim attributes a connection to the caller of one of its calls. A connection may carry calls both with and without a
// key, so it goes back to the strangers only if its owner has become a stranger.
func (s *Server) claim(limited *grpclimit.Conn, who principal) {
	c := limited.Conn.(*grpcConn)
	c.mu.Lock()
	sameOwner := who.asOwner() == c.owner.asOwner()
	if sameOwner || (who.stranger() && !s.holderOf(c.owner.key).stranger()) {
		c.mu.Unlock()
		return
	}

	c.owner = who
	limited.SetOwner(who.asOwner())
	c.mu.Unlock()

	s.claimConn(c.Conn, who)
}
