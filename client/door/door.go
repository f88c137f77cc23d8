// Package door is an implementation detail, the front door of both proxies. It opens their ports, secures them with
// TLS, checks passwords, refuses web pages, answers probes, logs the calls, and drains the ports when a proxy stops. It
// also keeps what a proxy needs in order to run unattended: the metrics on which the alerts rely, the check of its
// contact with the cluster, and the move to its next key. A proxy brings only its two servers, and ends its own calls.
package door

import (
	"cmp"
	"context"
	"errors"
	"log"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pbft-go/pbft/internal/etcd/users"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// Options configure a Door.
type Options struct {
	// Ports serve the proxy's API, and Probes only its health paths and metrics.
	Ports, Probes []Port
	// Hosts lists further names under which the proxy may be called.
	Hosts []string
	// Origins lists the web origins whose pages may call the proxy.
	Origins []string
	// Users, if it is not nil, holds the users whose passwords are required. It must have been bound. The door runs it.
	Users *users.Registry
	// AccessLog, if it is not nil, gets a line for each call. It must stay open until Serve has returned.
	AccessLog *AccessLog
	// IsProbe reports whether a request is a health check.
	IsProbe func(*http.Request) bool
	// IsStream reports whether a request may last indefinitely. It then ends when its caller's certificate lapses.
	IsStream func(*http.Request) bool
	// ReadsProxyLine lets connections begin with a line of the PROXY protocol.
	ReadsProxyLine bool
	// StopDelay is how long a stopping proxy goes on taking calls, while it reports that it is not ready.
	StopDelay time.Duration

	Dismisser *ingress.Dismisser
	Monitor   *Monitor
	Logger    *slog.Logger
}

// A Door serves the ports of one proxy. It is safe for concurrent use.
type Door struct {
	o        Options
	tls      *TLS // tls is that of the ports that have one.
	stopping atomic.Bool
}

// New returns a Door, which does nothing until Serve is called. The monitor must not be in use yet.
func New(o Options) *Door {
	if o.AccessLog != nil {
		o.Monitor.Include(o.AccessLog.lost)
	}

	d := &Door{o: o}
	for _, port := range slices.Concat(o.Ports, o.Probes) {
		d.tls = cmp.Or(d.tls, port.TLS)
	}
	if d.tls != nil {
		o.Monitor.Include(d.tls)
	}
	return d
}

// Stopping reports whether the proxy has been told to stop.
func (d *Door) Stopping() bool { return d.stopping.Load() }

// A Proxy is what stands behind a Door.
type Proxy struct {
	ingress.Servers
	// Probes serves Options.Probes. Its callers are not authenticated, so it must neither reveal nor change any data.
	Probes *http.ServeMux
	// Leave is called as soon as Stopping is true. It reports whether there may be callers to send away.
	Leave func() (hasCallers bool)
	// Finish is called once the ports are closed. It ends the streams, and stops the servers within StopTimeout.
	Finish func() error
}

// Serve serves the ports until ctx ends or a server fails. It then stops the proxy, and closes the ports.
func (d *Door) Serve(ctx context.Context, p Proxy) error {
	defer Close(slices.Concat(d.o.Ports, d.o.Probes))

	// The proxy still serves for a while after ctx has ended.
	life, end := context.WithCancel(context.WithoutCancel(ctx))
	var background sync.WaitGroup
	defer background.Wait()
	defer end()
	d.startBackground(life, &background, p.Probes)

	d.configure(p.HTTP)
	listeners, servers := d.wire(p.Servers)

	ctx, stop := context.WithCancel(ctx)
	defer stop()
	errs := make([]error, len(servers))
	var running sync.WaitGroup
	for i, run := range servers {
		running.Go(func() {
			defer stop()
			if err := run(); ctx.Err() == nil { // A later error only says that the server has been stopped.
				errs[i] = err
			}
		})
	}

	<-ctx.Done()
	d.stopping.Store(true)
	if p.Leave() {
		drain(d.o.StopDelay, listeners)
	}
	for _, ln := range listeners {
		_ = ln.Close() // Nothing can be done about an error.
	}

	err := p.Finish()
	running.Wait()
	return errors.Join(append(errs, err)...)
}

// startBackground starts what runs beside the servers until ctx ends.
func (d *Door) startBackground(ctx context.Context, running *sync.WaitGroup, probes *http.ServeMux) {
	running.Go(func() { d.serveProbes(ctx, probes) })
	if d.tls != nil {
		running.Go(func() { d.tls.follow(ctx) })
	}
	if d.o.Users != nil {
		go d.o.Users.Run(ctx) // A check of a new hash can take seconds, for which a stop need not wait.
	}

	for _, port := range d.o.Ports {
		if port.Shutter != nil {
			running.Go(func() { port.Shutter.Follow(ctx, d.o.Dismisser.CutOff, d.o.Logger) })
		}
	}
}

// configure adapts a proxy's HTTP server.
func (d *Door) configure(web *http.Server) {
	web.ErrorLog = cmp.Or(web.ErrorLog, d.errorLog())
	web.DisableGeneralOptionsHandler = d.o.Users != nil // It would answer "OPTIONS *" without a password.
	if d.tls != nil {
		web.Handler = d.certifyRequests(web.Handler)
	}
	if d.o.AccessLog != nil {
		web.Handler = d.logRequests(web.Handler)
	}
	ingress.Configure(web)
}

// errorLog returns the log for an HTTP server, which would otherwise wait for standard error.
func (d *Door) errorLog() *log.Logger { return slog.NewLogLogger(d.o.Logger.Handler(), slog.LevelWarn) }

// wire connects the ports to the servers. It returns the ports' listeners, and the functions that serve them.
func (d *Door) wire(s ingress.Servers) (listeners []*drainable, servers []func() error) {
	var sorters []*ingress.Port
	for _, port := range d.o.Ports {
		ln := newDrainable(port.Listener)
		listeners = append(listeners, ln)
		port.Listener = ln

		split := d.split(port, s.MaxOpen, s.MaxPending)
		sorted := ingress.Split(split.GRPC, split.HTTP)
		sorters = append(sorters, sorted)
		servers = append(servers, split.Serve,
			func() error { sorted.Serve(); return nil },
			func() error { return s.ServeGRPC(labelling{sorted.GRPC}) },
			func() error { return s.HTTP.Serve(sorted.HTTP) })
	}

	d.o.Dismisser.HangUpWith(func() int {
		closed := s.HangUp()
		for _, sorted := range sorters {
			closed += sorted.CloseUndecided()
		}
		return closed
	})
	return listeners, append(servers, s.Beside)
}

// usesTLS reports whether a connection of either server is secured with TLS.
func usesTLS(conn net.Conn) bool {
	secure, ok := ingress.Original(conn).(interface{ UnderTLS() net.Conn })
	return ok && secure.UnderTLS() != nil
}
