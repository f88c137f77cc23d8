package door

import (
	"context"
	"encoding/base64"
	"errors"
	"net"
	"net/http"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// This file checks the password that comes with each call to the proxy for JSON and gRPC. The callers of etcd's API log
// in instead, as they would at etcd.

var (
	errNoPassword = status.Error(codes.Unauthenticated, `this proxy requires a user's name and password: `+
		`use "curl -u NAME:PASSWORD", or send the header "authorization: Bearer NAME:PASSWORD"`)
	errRemoved = status.Error(codes.Unauthenticated, "the user has been removed, or has another password")
)

// AdmitRequest decides on an HTTP request before its body is read. It returns the context in which to serve it, and a
// function to call afterwards. The error is a gRPC status, for which it may have set headers of the response.
func (d *Door) AdmitRequest(w http.ResponseWriter, r *http.Request) (_ context.Context, release func(), _ error) {
	if !d.Protects(r) || d.o.IsProbe(r) {
		return r.Context(), func() {}, nil
	}

	// Pages are refused first, because a browser adds a password that it has once been given without being asked.
	if err := d.CheckSite(r); err != nil {
		return nil, nil, status.Error(codes.PermissionDenied, err.Error())
	}
	isPreflight := r.Method == http.MethodOptions && d.admitsPage(r)
	if d.o.Users == nil || isPreflight {
		return r.Context(), func() {}, nil
	}

	user, err := d.checkPassword(r.Context(), ingress.ConnOf(r).RemoteAddr(), r.Header["Authorization"])
	if status.Code(err) == codes.Unauthenticated { // wget sends its password only after this challenge.
		w.Header().Set("WWW-Authenticate", `Basic realm="pbft", charset="UTF-8"`)
	}

	// Any call but a stream soon ends, and a write that was accepted should get its answer.
	if err != nil || !d.o.IsStream(r) {
		return r.Context(), func() {}, err
	}
	ctx, release := wait.While(r.Context(), user.WhileListed(), errRemoved)
	return ctx, release, nil
}

// GuardUnary is like WrapUnary, and also checks the caller's password.
func (d *Door) GuardUnary(handle grpc.MethodHandler) grpc.MethodHandler {
	return d.WrapUnary(d.admitUnary(handle))
}

// GuardStream is like GuardUnary. It also ends the stream if its user is removed.
func (d *Door) GuardStream(handle grpc.StreamHandler) grpc.StreamHandler {
	return d.WrapStream(d.admitStream(handle))
}

func (d *Door) admitUnary(handle grpc.MethodHandler) grpc.MethodHandler {
	if d.o.Users == nil {
		return handle
	}

	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
		if isHealthCall(ctx) {
			return handle(srv, ctx, recv, i)
		}
		user, err := d.checkCall(ctx)
		if err != nil {
			return nil, err
		}
		return handle(srv, ctx, ReceiveWhile(user.WhileListed(), recv, errRemoved), i)
	}
}

func (d *Door) admitStream(handle grpc.StreamHandler) grpc.StreamHandler {
	if d.o.Users == nil {
		return handle
	}

	return func(srv any, stream grpc.ServerStream) error {
		if isHealthCall(stream.Context()) {
			return handle(srv, stream)
		}
		user, err := d.checkCall(stream.Context())
		if err != nil {
			return err
		}

		ctx, release := wait.While(stream.Context(), user.WhileListed(), errRemoved)
		defer release()

		// Only returning from here interrupts a handler that waits for its caller, so it needs another goroutine.
		ended := make(chan error, 1)
		go func() { ended <- handle(srv, streamWith{ServerStream: stream, ctx: ctx}) }()
		select {
		case err = <-ended:
		case <-user.WhileListed().Done():
		}

		if user.WhileListed().Err() != nil {
			return errRemoved
		}
		return err
	}
}

// A streamWith is a stream with a context of its own.
type streamWith struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // it replaces the context of the embedded stream
}

func (s streamWith) Context() context.Context { return s.ctx }

func isHealthCall(ctx context.Context) bool {
	method, _ := grpc.Method(ctx)
	return strings.HasPrefix(method, "/grpc.health.v1.Health/")
}

func (d *Door) checkCall(ctx context.Context) (*users.User, error) {
	from, _ := peer.FromContext(ctx) // Every call has a peer.
	return d.checkPassword(ctx, from.Addr, metadata.ValueFromIncomingContext(ctx, "authorization"))
}

// checkPassword returns the user that a call's headers name, or a gRPC status.
func (d *Door) checkPassword(ctx context.Context, from net.Addr, headers []string) (*users.User, error) {
	name, password, ok := parseAuthorization(headers)
	if !ok {
		return nil, errNoPassword
	}

	user, err := d.o.Users.Admit(ctx, users.Login{Name: name, Password: password, From: from})
	switch {
	case errors.Is(err, users.ErrWrongPassword):
		return nil, status.Error(codes.Unauthenticated, err.Error())
	case errors.Is(err, users.ErrBusy):
		return nil, status.Error(codes.ResourceExhausted, "too many passwords are waiting to be checked; try again later")
	case err != nil:
		return nil, status.FromContextError(err).Err()
	}

	CallOf(ctx).NoteUser(name)
	return user, nil
}

// parseAuthorization accepts HTTP's Basic scheme, and the same text without base64 as a bearer token, which is easier
// to write in a stub.
func parseAuthorization(headers []string) (name, password string, ok bool) {
	if len(headers) != 1 {
		return "", "", false
	}

	scheme, text, _ := strings.Cut(headers[0], " ")
	text = strings.TrimLeft(text, " ")
	if strings.EqualFold(scheme, "Bearer") {
		return strings.Cut(text, ":")
	}

	plain, err := base64.StdEncoding.DecodeString(text)
	if err != nil || !strings.EqualFold(scheme, "Basic") {
		return "", "", false
	}
	return strings.Cut(string(plain), ":")
}
