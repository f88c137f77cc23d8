package etcdproxy

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"path"
	"strconv"
	"time"

	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/door"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// This file stops the proxy, in the steps that package door describes.

const (
	// webStopTimeout is the part of door.StopTimeout that JSON calls get. They need the gRPC server, which therefore
	// takes new calls until they have ended, and must have time left to finish those.
	webStopTimeout = door.StopTimeout * 2 / 3
	// briefCall is the age below which a stream, or a call that waits for a lock, is expected to end by itself.
	briefCall = 2 * time.Second
)

// problem returns the reason why the proxy is not ready, or nil.
func (p *proxy) problem() error {
	if p.door.Stopping() {
		return door.ErrStopping
	}
	if p.store.quorum.problem() == nil { // The check of the quorum takes longer to fail.
		return cmp.Or(p.store.cutOff(), p.store.quorum.ordering())
	}
	return p.store.quorum.problem()
}

// adviseBalancers adds the headers that a load balancer needs.
func (p *proxy) adviseBalancers(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "watch", "observe", "keepalive": // nginx would hold these streams back until its buffer is full.
			w.Header().Set("X-Accel-Buffering", "no")
		}

		// A caller that should go to another proxy is told so now. If the connection were closed while it is idle, the
		// next request might already be on its way.
		if p.door.Stopping() || p.store.cutOff() != nil || mayBeBalanced(r) {
			ingress.CloseAfter(w, r)
		}
		next.ServeHTTP(w, r)
	}
}

// mayBeBalanced reports whether the caller's next connection could reach another proxy. If so, no connection may carry
// a second request: should this proxy crash, curl and others would repeat that request unasked, and a write would be
// executed twice. They do not do that on a new connection.
func mayBeBalanced(r *http.Request) bool {
	local, isTCP := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	isMonitor := r.URL.Path == "/livez" || r.URL.Path == "/metrics" // These callers never write.
	if !isTCP || isMonitor {
		return false
	}

	// Any address but a loopback one may be shared by several machines.
	namesThisPort := r.Host == local.String() || r.Host == net.JoinHostPort("localhost", strconv.Itoa(local.Port))
	return !local.IP.IsLoopback() || !namesThisPort
}

// leave reports that the proxy is not ready. One that has never been ready has no callers to send away.
func (p *proxy) leave() (hasCallers bool) {
	p.store.quorum.health.Shutdown()
	return p.store.probed.Load() != nil
}

// finish ends the streams, and stops the servers once their calls have ended.
func (p *proxy) finish(web *http.Server, rpc *grpc.Server) {
	p.endStreams()

	// Closing the store cuts off the calls that remain.
	deadline := time.AfterFunc(door.StopTimeout, p.store.close)
	defer deadline.Stop()
	unregister := context.AfterFunc(p.store.life, rpc.Stop)
	defer unregister()

	ctx, cancel := context.WithTimeout(p.store.life, webStopTimeout)
	defer cancel()
	if web.Shutdown(ctx) != nil {
		_ = web.Close() // Nothing can be done about an error.
	}
	rpc.GracefulStop()
}

// interruptOnStop arranges for interrupt to be called if a call would keep the proxy from stopping. Many calls that
// could last for ever do not, such as one for a free lock, or a stream that renews a lease once.
func (p *proxy) interruptOnStop(call context.Context, interrupt func()) (unregister func() bool) {
	began := time.Now()
	return context.AfterFunc(p.stopping, func() {
		patience := briefCall - time.Since(began)
		method, _ := grpc.Method(call)
		switch path.Base(method) {
		case "Watch", "Observe":
			patience = 0
		case "RangeStream", "Snapshot":
			patience = door.StopTimeout
		}

		if wait.Sleep(call, patience) {
			interrupt()
		}
	})
}
