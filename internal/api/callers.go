package api

import (
	"context"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	healthv1 "google.golang.org/grpc/health/grpc_health_v1"

	"github.com/pbft-go/pbft/internal/net/grpclimit"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A Caller is whoever makes a call, as far as the limits are concerned.
type Caller struct {
	Name     string // Name is empty if the caller cannot be told from others.
	Stranger bool   // Stranger is set if the caller has no key with rights, although it needs one.
	MaxCalls int64  // MaxCalls limits the caller's open gRPC calls, unless it is 0.
}

// A Gate knows the callers of a replica by their keys, and decides what they may do.
type Gate interface {
	// Greet returns the connection that gRPC is to use, and its first owner.
	Greet(net.Conn) (net.Conn, grpclimit.Owner)
	// AdmitCall admits or refuses a gRPC call before any of its messages is read.
	AdmitCall(ctx context.Context, method string) (context.Context, Caller, error)

	// GreetHTTP returns the context for the requests on an HTTP connection.
	GreetHTTP(context.Context, net.Conn) context.Context
	// Identify returns a context that records what a request's Authorization headers prove.
	Identify(ctx context.Context, authorization []string) (context.Context, error)
	// AdmitRequest is like AdmitCall, for an HTTP request. If method is empty, the check is left to the handler.
	AdmitRequest(ctx context.Context, method string) (Caller, error)

	// May returns nil if the caller has at least one of the given rights. It catches up before it refuses.
	May(context.Context, request.Rights) error
	// MayNow is like May, but uses the replica's current state, which may lag.
	MayNow(context.Context, request.Rights) error
	// MayWatch is like May, but also admits the replica's operator.
	MayWatch(context.Context, request.Rights) error
	// MaySeeWrites and MaySeeWritesNow return nil if the caller may see who has written what.
	MaySeeWrites(context.Context) error
	MaySeeWritesNow(context.Context) error
	// RightToMirror returns the rights, any one of which lets a caller have entries and changes.
	RightToMirror() request.Rights
}

// noGate is the Gate of a proxy. All who pass its door have the rights of its key, which the cluster checks.
type noGate struct{}

func (noGate) Greet(c net.Conn) (net.Conn, grpclimit.Owner)              { return c, grpclimit.Owner{} }
func (noGate) GreetHTTP(ctx context.Context, _ net.Conn) context.Context { return ctx }
func (noGate) AdmitRequest(context.Context, string) (Caller, error)      { return Caller{}, nil }
func (noGate) May(context.Context, request.Rights) error                 { return nil }
func (noGate) MayNow(context.Context, request.Rights) error              { return nil }
func (noGate) MayWatch(context.Context, request.Rights) error            { return nil }
func (noGate) MaySeeWrites(context.Context) error                        { return nil }
func (noGate) MaySeeWritesNow(context.Context) error                     { return nil }
func (noGate) RightToMirror() request.Rights                             { return request.RightBackup }

func (noGate) Identify(ctx context.Context, _ []string) (context.Context, error) { return ctx, nil }

func (noGate) AdmitCall(ctx context.Context, _ string) (context.Context, Caller, error) {
	return ctx, Caller{}, nil
}

// A Door owns the ports of a proxy, and decides who may call it. Package door describes the methods.
type Door interface {
	Stopping() bool
	Protects(r *http.Request) bool
	AdmitRequest(w http.ResponseWriter, r *http.Request) (_ context.Context, release func(), _ error)
	GuardUnary(grpc.MethodHandler) grpc.MethodHandler
	GuardStream(grpc.StreamHandler) grpc.StreamHandler
}

// noDoor is the Door of a replica, which has a port of its own.
type noDoor struct{}

func (noDoor) Stopping() bool                                      { return false }
func (noDoor) Protects(*http.Request) bool                         { return false }
func (noDoor) GuardUnary(h grpc.MethodHandler) grpc.MethodHandler  { return h }
func (noDoor) GuardStream(h grpc.StreamHandler) grpc.StreamHandler { return h }

func (noDoor) AdmitRequest(_ http.ResponseWriter, r *http.Request) (context.Context, func(), error) {
	return r.Context(), func() {}, nil
}

type (
	callerKey struct{}
	connKey   struct{}
)

// WithCaller records the name on whose behalf a call is made, so that its queries wait in that name's queue.
func WithCaller(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, callerKey{}, name)
}

// CallerName returns the name that WithCaller has recorded, or "".
func CallerName(ctx context.Context) string {
	name, _ := ctx.Value(callerKey{}).(string)
	return name
}

// withConn returns the context for the requests on an HTTP connection.
func (s *Server) withConn(ctx context.Context, c net.Conn) context.Context {
	return s.gate.GreetHTTP(context.WithValue(ctx, connKey{}, c), c)
}

// ConnOf returns the connection of an HTTP request, or nil for any other context.
func ConnOf(ctx context.Context) net.Conn {
	c, _ := ctx.Value(connKey{}).(net.Conn)
	return c
}

// untilDismissed refuses a call if the proxy is cut off from the cluster. Otherwise it returns a context that expires
// if that happens. method is the call's gRPC method, if it has one. Feeds watch for the rounds of dismissal
// themselves, and all other streams end with their connections.
func (s *Server) untilDismissed(ctx context.Context, method string) (_ context.Context, release func(), _ error) {
	d := s.o.Dismisser
	if d == nil || strings.HasPrefix(method, "/"+healthv1.Health_ServiceDesc.ServiceName) {
		return ctx, func() {}, nil
	}

	// The context comes first, so that a call cannot slip in between the check and a round.
	ctx, release = d.Expire(ctx)
	if reason := d.CutOff(); reason != nil {
		release()
		return nil, nil, NotReady(reason)
	}
	return ctx, release, nil
}
