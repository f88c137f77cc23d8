package etcdproxy

import (
	"cmp"
	"context"
	"errors"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/etcd/users"
)

// This file decides who may call a proxy that has a file of users. Its errors must be etcd's own, because clients log
// in again when they see them.

// AuthStatus implements pb.AuthServer.
func (p *proxy) AuthStatus(context.Context, *pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	header := p.header(p.store.reported.Load())
	return &pb.AuthStatusResponse{Header: header, Enabled: p.o.Users != nil, AuthRevision: 1}, nil
}

// Authenticate implements pb.AuthServer.
func (p *proxy) Authenticate(ctx context.Context, in *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if p.o.Users == nil {
		p.warnOfPassword()
		return nil, rpctypes.ErrGRPCAuthNotEnabled // Clients take this to mean that they can continue without a token.
	}

	login := users.Login{Name: in.GetName(), Password: in.GetPassword(), Token: tokenOf(ctx), From: addressOf(ctx)}
	token, err := p.o.Users.LogIn(ctx, login)
	switch {
	case errors.Is(err, users.ErrWrongPassword):
		return nil, rpctypes.ErrGRPCAuthFailed
	case errors.Is(err, users.ErrBusy):
		return nil, rpctypes.ErrGRPCRequestTooManyRequests
	case err != nil:
		return nil, endedBy(ctx)
	}

	door.CallOf(ctx).NoteUser(login.Name)
	return &pb.AuthenticateResponse{Header: p.header(p.store.reported.Load()), Token: token}, nil
}

// rebindTokens makes the auth tokens derive from the proxy's new key, as they do at a proxy that has started with it.
func (p *proxy) rebindTokens(ctx context.Context, key keys.Signer) {
	if p.o.Users == nil {
		return
	}
	if err := p.o.Users.Rebind(ctx, p.o.Config.ClusterID, key); err != nil {
		p.o.Logger.Warn("other proxies will refuse this one's auth tokens until it is restarted", "err", err)
	}
}

// tokenOf returns the token that a call carries, or "".
func tokenOf(ctx context.Context) string {
	for _, name := range [...]string{rpctypes.TokenFieldNameGRPC, rpctypes.TokenFieldNameSwagger} {
		if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 && values[0] != "" {
			return strings.TrimPrefix(values[0], bearerPrefix)
		}
	}
	return ""
}

// An identity is what a token says about a caller. It is zero if the proxy has no users.
type identity struct {
	user    *users.User // user is set if the token is genuine, even if it has expired.
	inDoubt *users.User // inDoubt is set instead if the user's password may have changed since.
	refusal error       // refusal is nil if the token is current.
}

// isStranger reports whether the caller has yet to show that it knows a password. Strangers must not use up anything
// that other callers need.
func (id identity) isStranger() bool { return id.user == nil && id.refusal != nil }

// note names the caller in the access log, if its token is genuine.
func (id identity) note(ctx context.Context) {
	if holder := cmp.Or(id.user, id.inDoubt); holder != nil {
		door.CallOf(ctx).NoteUser(holder.Name())
	}
}

// memory returns the limit that the caller's requests count towards. A stranger can send only those that are too small
// to be counted.
func (id identity) memory(shared *limit) *limit {
	if id.isStranger() {
		return new(limit)
	}
	return shared
}

func (p *proxy) identify(token string) identity {
	switch {
	case p.o.Users == nil:
		if token != "" {
			p.warnOfPassword()
		}
		return identity{}
	case token == "":
		return identity{refusal: rpctypes.ErrGRPCUserEmpty}
	}

	user, current := p.o.Users.Check(token)
	switch {
	case user == nil:
		return identity{inDoubt: p.o.Users.InDoubt(token), refusal: rpctypes.ErrGRPCInvalidAuthToken}
	case !current:
		return identity{user: user, refusal: rpctypes.ErrGRPCInvalidAuthToken}
	}
	return identity{user: user}
}

// userKey is the context key for the *users.User on whose authority a call runs.
type userKey struct{}

// authorise returns the context in which a call may run, or the error with which to refuse it. Every method needs a
// current token unless it is named here.
func (p *proxy) authorise(ctx context.Context, id identity) (context.Context, error) {
	id.note(ctx)
	user := id.user
	refusal := id.refusal

	switch method, _ := grpc.Method(ctx); method {
	case pb.Auth_Authenticate_FullMethodName, pb.Auth_AuthStatus_FullMethodName,
		healthv1.Health_Check_FullMethodName, healthv1.Health_List_FullMethodName, healthv1.Health_Watch_FullMethodName:
		return ctx, nil

	// Older versions of etcd need no token for the next two, and the versions of Patroni from that time depend on it.
	// They list the members before they log in, and give up their database's lock if a keep-alive is refused.
	case pb.Cluster_MemberList_FullMethodName:
		if !p.o.Strict {
			return ctx, nil
		}
	case pb.Lease_LeaseKeepAlive_FullMethodName:
		if holder := cmp.Or(id.user, id.inDoubt); holder != nil && !p.o.Strict {
			user = holder
			refusal = nil
		}
	}

	if user != nil {
		ctx = context.WithValue(ctx, userKey{}, user)
	}
	return ctx, refusal
}

// whileListed returns a context that ends when the user of a call is removed or gets another password. A call outlasts
// the expiry of its token, because a stream has no way to present a new one.
func whileListed(ctx context.Context) context.Context {
	if user, ok := ctx.Value(userKey{}).(*users.User); ok {
		return user.WhileListed()
	}
	return context.Background()
}
