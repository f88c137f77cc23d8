package door

import (
	"cmp"
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc/codes"

	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/net/ingress"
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

// serveProbes serves the ports for probes with h until ctx ends, and closes them.
func (d *Door) serveProbes(ctx context.Context, h *http.ServeMux) {
	web := &http.Server{ReadTimeout: probeTimeout, MaxHeaderBytes: maxProbeBytes, ErrorLog: d.errorLog()}
	ingress.AllowHTTP2(web, maxProbeStreams) // An ingress checks a backend over the protocol of its calls.
	web.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		passOf(conn) // This has the connection closed once its certificate lapses.
		return ctx
	}
	web.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := cmp.Or(httpguard.CheckReply(r), httpguard.CheckPage(r)); err != nil {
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
	for _, p := range d.o.Probes {
		port := d.split(p, maxProbes, maxProbes)
		// The servers end only when their listeners are closed.
		running.Go(func() { _ = port.Serve() })
		running.Go(func() { _ = web.Serve(port.HTTP) })
		running.Go(func() { _ = web.Serve(port.GRPC) })
	}
	<-ctx.Done()
	Close(d.o.Probes)
	_ = web.Close() // Nothing can be done about an error.
	running.Wait()
}
