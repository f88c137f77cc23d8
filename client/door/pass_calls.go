package door

import (
	"cmp"
	"context"
	"io"
	"net/http"

	"google.golang.org/grpc"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// This file applies a connection's pass to the calls of both servers.

// WhileCertified returns a context that ends, with a gRPC status as its cause, when the client certificate of a gRPC
// call lapses.
func WhileCertified(ctx context.Context) context.Context {
	if p := portOf(ctx).pass; p != nil {
		return p.valid
	}
	return context.Background()
}

// ReceiveWhile makes recv refuse a request that arrives after access has ended. A caller could otherwise begin calls in
// advance, and supply their writes later.
func ReceiveWhile(access context.Context, recv func(any) error, refusal error) func(any) error {
	return func(m any) error {
		if err := recv(m); err != nil || access.Err() == nil {
			return err
		}
		return refusal
	}
}

// certifyRequests wraps the handler of the HTTP server.
func (d *Door) certifyRequests(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		p := passOf(ingress.ConnOf(r))
		if p == nil {
			next.ServeHTTP(w, r)
			return
		}

		if err := p.begin(); err != nil {
			w.Header().Set("Connection", "close")
			http.Error(w, status.Convert(err).Message(), http.StatusServiceUnavailable)
			return
		}

		ctx := r.Context()
		release := p.end
		if d.o.IsStream(r) {
			p.end()
			ctx, release = wait.While(ctx, p.valid, errLapsed)
		}
		defer release()

		r = r.WithContext(ctx)
		r.Body = certifiedBody{ReadCloser: r.Body, pass: p}
		next.ServeHTTP(w, r)
	}
}

// A certifiedBody does for a request what ReceiveWhile does for a gRPC call.
type certifiedBody struct {
	io.ReadCloser
	pass *pass
}

func (b certifiedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	if b.pass.valid.Err() != nil {
		return 0, errLapsed
	}
	return n, err
}

func certifyUnary(handle grpc.MethodHandler) grpc.MethodHandler {
	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
		p := portOf(ctx).pass
		if p == nil {
			return handle(srv, ctx, recv, i)
		}

		if err := p.begin(); err != nil {
			return nil, err
		}
		defer p.end()
		return handle(srv, ctx, ReceiveWhile(p.valid, recv, errLapsed), i)
	}
}

func certifyStream(handle grpc.StreamHandler) grpc.StreamHandler {
	return func(srv any, stream grpc.ServerStream) error {
		p := portOf(stream.Context()).pass
		if p == nil {
			return handle(srv, stream)
		}
		if p.valid.Err() != nil {
			return errLapsed
		}

		ctx, release := wait.While(stream.Context(), p.valid, errLapsed)
		defer release()
		err := handle(srv, certifiedStream{ServerStream: streamWith{ServerStream: stream, ctx: ctx}, pass: p})
		return cmp.Or(context.Cause(p.valid), err)
	}
}

// A certifiedStream carries nothing once its pass has lapsed. A handler that is waiting for its caller then ends with
// the connection.
type certifiedStream struct {
	grpc.ServerStream
	pass *pass
}

func (s certifiedStream) RecvMsg(m any) error {
	return cmp.Or(s.ServerStream.RecvMsg(m), context.Cause(s.pass.valid))
}

func (s certifiedStream) SendMsg(m any) error {
	if s.pass.valid.Err() != nil {
		return errLapsed
	}
	return s.ServerStream.SendMsg(m)
}
