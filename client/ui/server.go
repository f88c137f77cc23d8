// Package ui is an implementation detail that serves the web page of "pbft ui" and "pbftd demo". The server is a client
// of the cluster: it holds the user's key, asks every replica, and compares the answers. The browser only draws what
// the server has concluded.
//
// No replica is trusted alone. A figure about the cluster needs f+1 voters, and anything else is shown as the claim of
// the replica that made it. Each replica is polled by a goroutine of its own, so one that hangs delays nothing else.
//
// Where the voters report different figures, such as their throughput, the page shows the (f+1)th highest, which f
// liars cannot inflate. Its diagrams come from the replicas' traces, aligned to within a round trip.
//
// The page is plain JavaScript, with types in JSDoc comments. It must never treat text from clients or replicas as
// markup, because a script on the page could submit requests with the user's key.
//
// The files are:
//   - server.go, address.go, guard.go: the HTTP interface, and the checks that keep strangers away from the key.
//   - watch.go, readings.go: polling the members. Package health judges their answers.
//   - overview.go, verdict.go, journal.go, proposals.go: the state of the cluster, in figures and in words.
//   - diagram.go, clocks.go, request.go, viewchange.go, traces.go, stopwatch.go: the space-time diagrams.
//   - lies.go, account.go: lies in those diagrams, and the lasting account of a view change.
//   - log.go, submit.go: the log and the form.
//   - controls.go, yours.go: the demo's buttons, and its list of the user's requests.
//   - words.go: helpers for sentences and for untrusted text.
//   - page/: the page itself, which is embedded as is, without a build step.
package ui

import (
	"cmp"
	"context"
	"crypto/rand"
	"embed"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"path"
	"strconv"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/privateapi"
	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/net/httpguard"
)

//go:embed page
var embedded embed.FS

// Options configure a Server.
type Options struct {
	// Client describes the cluster and the user's key. The server opens connections of its own.
	Client pbftclient.Options
	// Host is a host name, other than localhost, under which browsers may ask for the page. It may be empty.
	Host string
	// Controls, if it is not nil, adds buttons that act on the replicas' processes. Only the demo sets it.
	Controls Controls
	// LoadClient is the client id of the demo's load. If it is set, the page singles out all other requests as the user's.
	LoadClient string
	// Logger receives the errors of the HTTP server. If it is nil, they are discarded.
	Logger *slog.Logger
}

// A Server serves the page for one cluster. Its methods are safe for concurrent use.
type Server struct {
	o      Options
	secret string // secret is the part of the page's URL that entitles a browser to use the key.

	pool      membership.Pool
	client    *pbftclient.Client
	watcher   watcher
	stopwatch stopwatch
	traces    traceCache
	proposals proposalList
	yours     yourList
	acting    sync.Mutex // acting is held during each action of the demo, and guards wiped.
	wiped     wipeGuard
}

// New returns a server. It does not wait for the cluster. The caller must call Serve, which releases the server's
// resources when it returns.
func New(o Options) (*Server, error) {
	s := &Server{o: o, secret: rand.Text()}
	s.pool.Intercept = s.stopwatch.intercept
	// With a stream to every replica, the diagrams can show when each reply arrived.
	s.o.Client.Streams = pbftclient.AllStreams
	s.o.Client.Unchecked = true
	private.Set(&s.o.Client, privateapi.Shared{Pool: &s.pool})
	client, err := pbftclient.New(s.o.Client)
	if err != nil {
		return nil, err
	}
	s.client = client
	return s, nil
}

// URL returns the address of the page, including the secret. Browsers never send the fragment of a URL to a server, so
// the secret stays out of logs and Referer headers.
func (s *Server) URL(listening net.Addr) string {
	addr := listening.String()
	if tcp, ok := listening.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		addr = net.JoinHostPort("127.0.0.1", strconv.Itoa(tcp.Port))
	}
	return "http://" + addr + "/#key=" + s.secret
}

// Serve watches the cluster and serves the page on ln until ctx ends. It must be called exactly once.
func (s *Server) Serve(ctx context.Context, ln net.Listener) error {
	defer s.client.Close()
	ctx, view, done, err := private.Of(s.client).OpenView(ctx)
	if err != nil {
		return err
	}
	defer done()
	s.watcher.view = new(*view)
	s.watcher.polled = make(map[int]replica)
	s.watcher.onSeal = func() {
		s.traces.clear()
		s.stopwatch.clear()
	}
	ctx, cancel := context.WithCancel(ctx)
	log := cmp.Or(s.o.Logger, slog.New(slog.DiscardHandler))
	server := &http.Server{
		Handler: s.handler(), BaseContext: func(net.Listener) context.Context { return ctx },
		ReadTimeout: 10 * time.Second, IdleTimeout: time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	var wg sync.WaitGroup
	wg.Go(func() { s.watcher.run(ctx, view) })
	wg.Go(func() { s.watchProposals(ctx) })
	wg.Go(func() { s.watchYours(ctx) })
	wg.Go(func() {
		<-ctx.Done()
		_ = server.Close()
	})
	err = httpguard.Serve(server, ln)
	cancel()
	wg.Wait()
	if errors.Is(err, http.ErrServerClosed) {
		return nil
	}
	return err
}

func (s *Server) handler() http.Handler {
	api := http.NewServeMux()
	api.Handle("GET /api/overview", endpoint(func(*http.Request) (any, error) { return s.overview(), nil }))
	api.Handle("GET /api/request", endpoint(s.getRequest))
	api.Handle("GET /api/view-change", endpoint(func(*http.Request) (any, error) {
		return s.watcher.viewChange(), nil
	}))
	api.HandleFunc("GET /api/log", s.streamLog)
	api.Handle("POST /api/submit", endpoint(s.postSubmit))
	if s.o.Controls != nil {
		api.Handle("POST /api/replicas/{index}/{action}", endpoint(s.postAction))
		api.Handle("POST /api/early-commit/{value}", endpoint(s.postEarlyCommit))
		api.Handle("POST /api/forget-lies", endpoint(s.postForgetLies))
	}
	all := http.NewServeMux()
	all.Handle("/api/", s.requireSecret(api))
	all.HandleFunc("/", servePage)
	return s.guard(all)
}

// servePage serves the embedded files, which hold nothing secret.
func servePage(w http.ResponseWriter, r *http.Request) {
	files, _ := fs.Sub(embedded, "page") // The directory is always there.
	// The system's table of types can be wrong, notably on Windows, and browsers refuse a module of the wrong type.
	switch path.Ext(r.URL.Path) {
	case ".js":
		w.Header().Set("Content-Type", "text/javascript; charset=utf-8")
	case ".css":
		w.Header().Set("Content-Type", "text/css; charset=utf-8")
	}
	http.FileServerFS(files).ServeHTTP(w, r)
}

// A failure is an error with an HTTP status.
type failure struct {
	status int
	text   string
}

func (f failure) Error() string { return f.text }

// An endpoint is a handler that answers with JSON.
type endpoint func(*http.Request) (any, error)

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	value, err := e(r)
	if err != nil {
		fail(w, err)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(value) // If the browser has gone, there is nobody to tell.
}

func fail(w http.ResponseWriter, err error) {
	f := failure{status: http.StatusBadGateway, text: quote(err.Error())}
	errors.As(err, &f)
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(f.status)
	_ = json.NewEncoder(w).Encode(map[string]string{"error": f.text})
}
