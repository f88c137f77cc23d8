package etcdproxy

import (
	"context"
	"net/http"
	"path"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// This file applies an ingress.Dismisser to etcd's calls, while the proxy is cut off from the cluster.

// cutOff returns the error for a call that the proxy refuses because it has lost the cluster, or nil.
func (s *store) cutOff() error {
	if reason := s.dismisser.CutOff(); reason != nil {
		return dismissal(reason)
	}
	return nil
}

// dismissal returns an error after which etcd's clients resume their watches and keep-alives. "No leader" would end
// them for good.
func dismissal(reason error) error { return status.Errorf(codes.Unavailable, "pbft: %v", reason) }

// dismissible wraps the handler of a unary method, so that its calls do not wait at a proxy that is cut off.
func (p *proxy) dismissible(serviceName string, handle grpc.MethodHandler) grpc.MethodHandler {
	switch serviceName {
	case "etcdserverpb.Auth", "etcdserverpb.Cluster", "grpc.health.v1.Health": // These work without the cluster.
		return handle
	}

	return func(srv any, ctx context.Context, recv func(any) error, i grpc.UnaryServerInterceptor) (any, error) {
		ctx, release := p.store.untilDismissed(ctx)
		defer release()
		if err := p.store.cutOff(); err != nil {
			return nil, err
		}
		return handle(srv, ctx, recv, i)
	}
}

// untilDismissed returns a context that ends at the next round. Its cause tells etcd's clients that a write may have
// been executed.
func (s *store) untilDismissed(ctx context.Context) (_ context.Context, release func()) {
	return wait.While(ctx, s.dismisser.NextRound(), rpctypes.ErrGRPCTimeoutDueToConnectionLost)
}

// interruptOnDismissal arranges for a stream to be ended at the next round, or at once if the proxy is cut off already.
// A watch always lasts until the round, because older clients reopen it without a pause.
func (p *proxy) interruptOnDismissal(call context.Context, end context.CancelCauseFunc) (unregister func() bool) {
	round := p.store.dismisser.NextRound()

	method, _ := grpc.Method(call)
	if err := p.store.cutOff(); err != nil && path.Base(method) != "Watch" {
		end(err)
	}
	return context.AfterFunc(round, func() { end(dismissal(context.Cause(round))) })
}

// redirectPatroni makes Patroni leave a proxy that is cut off. Patroni tries its next endpoint only after a failed
// connection. After an error response it repeats the call at the same one, until it has to demote its database.
func (p *proxy) redirectPatroni(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.UserAgent(), "Patroni/") {
			w = hangingUp{ResponseWriter: w, store: p.store}
		}
		next.ServeHTTP(w, r)
	}
}

// hangingUp closes the connection instead of reporting that the proxy is cut off.
type hangingUp struct {
	http.ResponseWriter
	store *store
}

func (w hangingUp) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func (w hangingUp) WriteHeader(code int) {
	if code == http.StatusServiceUnavailable && w.store.cutOff() != nil {
		panic(http.ErrAbortHandler)
	}
	w.ResponseWriter.WriteHeader(code)
}
