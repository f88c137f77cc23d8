// Package door is the front door of both proxies: it opens their ports, secures them with TLS, answers probes, and
// drains the ports when a proxy stops.
package door

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/base/ingress"
	"github.com/pbft-go/pbft/internal/base/localhttp"
	"github.com/pbft-go/pbft/internal/frontend/service"
	"github.com/pbft-go/pbft/wire/oneport"
)

const (
	// maxProbes limits the connections of a port for probes. At the limit, the one that has been idle longest is closed.
	maxProbes = 128
	// probeTimeout is how long such a connection may take to send a request, and how long it may be idle.
	probeTimeout = 2 * time.Minute
	// maxProbeStreams limits the requests in progress on such a connection, if it uses HTTP/2.
	maxProbeStreams = 8
	// maxProbeBytes limits the headers of a request on such a connection.
	maxProbeBytes = 16 << 10
)

// onlyProbes explains a call for the API at a port for probes.
const onlyProbes = "this port serves only the proxy's health paths, such as /readyz, and /metrics: " +
	"send calls to its main port"

// A Port is a listener of a proxy.
type Port struct {
	net.Listener
	// TLS, if it is not nil, secures every connection.
	TLS *tls.Config
	// Shutter, if it is not nil, underlies Listener, and is to refuse connections while the proxy has lost the cluster.
	Shutter *Shutter
}

// Close closes the listeners of the ports. They may have been closed before.
func Close(ports []Port) {
	for _, p := range ports {
		p.Close()
	}
}

// Split separates the gRPC and HTTP connections of a port, of which at most maxOpen may be open.
func Split(m *service.Monitor, p Port, maxOpen int) *oneport.Mux {
	pending := min(maxOpen, oneport.DefaultMax)
	o := oneport.Options{
		MaxOpen: maxOpen, Max: pending, MaxSource: pending, // Usually all callers have the same address.
		AcceptFailed: m.AcceptFailed,
	}
	if p.TLS != nil {
		o.Secure = func(raw net.Conn) (net.Conn, error) {
			conn := tls.Server(raw, p.TLS)
			return conn, conn.Handshake()
		}
	}
	return oneport.New(m.Watch(p.Listener), o)
}

// ServeProbes serves the health paths and metrics in h until ctx ends, and closes the ports. Their callers need not be
// authenticated, so h must neither reveal nor change any keys or values.
func ServeProbes(ctx context.Context, m *service.Monitor, ports []Port, h *http.ServeMux) {
	web := &http.Server{ReadTimeout: probeTimeout, MaxHeaderBytes: maxProbeBytes}
	ingress.AllowHTTP2(web, maxProbeStreams) // An ingress checks a backend over the protocol of its calls.
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := cmp.Or(localhttp.CheckReply(r), localhttp.CheckPage(r)); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}

		switch _, pattern := h.Handler(r); {
		case ingress.IsGRPC(r):
			ingress.RefuseGRPC(w, codes.Unimplemented, onlyProbes)
		case pattern == "":
			http.Error(w, onlyProbes, http.StatusNotFound)
		default:
			h.ServeHTTP(w, r)
		}
	})

	var running sync.WaitGroup
	for _, p := range ports {
		port := Split(m, p, maxProbes)
		// The servers end only when their listeners are closed.
		running.Go(func() { _ = port.Serve() })
		running.Go(func() { _ = web.Serve(port.HTTP) })
		running.Go(func() { _ = web.Serve(port.GRPC) })
	}
	<-ctx.Done()
	Close(ports)
	_ = web.Close() // Nothing can be done about an error.
	running.Wait()
}
