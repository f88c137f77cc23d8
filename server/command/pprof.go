package command

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	_ "net/http/pprof" // registers its handlers on http.DefaultServeMux
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/net/httpguard"
)

// servePprof serves profiles at addr until stop is called.
func servePprof(addr string, log *slog.Logger) (stop func(), err error) {
	addr, err = pprofAddr(addr)
	if err != nil {
		return nil, cli.Misused(err)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("--pprof: %w: choose another address", err)
	}

	host, _, _ := net.SplitHostPort(addr) // pprofAddr has validated the address.
	guard := func(w http.ResponseWriter, r *http.Request) {
		err := cmp.Or(httpguard.CheckReply(r), httpguard.CheckHost(r, []string{host}))
		// The index of the profiles is itself a page, and its links must work.
		if err != nil || (r.Header.Get("Sec-Fetch-Site") != "same-origin" && httpguard.CheckPage(r) != nil) {
			http.Error(w, "profiles are not served to other sites, or under an unknown host name: "+
				"use localhost or an IP address", http.StatusForbidden)
			return
		}
		http.MaxBytesHandler(http.DefaultServeMux, 1<<20).ServeHTTP(w, r)
	}

	server := &http.Server{
		Handler: http.HandlerFunc(guard), ReadTimeout: 10 * time.Second, MaxHeaderBytes: 16 << 10,
		ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn),
	}
	go httpguard.Serve(server, ln) //nolint:errcheck // Serve returns an error once closed
	log.Info("serving profiles", "url", "http://"+ln.Addr().String()+"/debug/pprof/")

	return func() {
		_ = server.Close()
		_ = ln.Close()
	}, nil
}

// pprofAddr turns the value of --pprof into a full address. The host defaults to 127.0.0.1, because profiles reveal the
// contents of memory.
func pprofAddr(s string) (string, error) {
	if !strings.Contains(s, ":") {
		s = ":" + s
	}
	host, port, err := net.SplitHostPort(s)
	if err != nil || port == "" {
		return "", fmt.Errorf("--pprof must be PORT or HOST:PORT, got %q", s)
	}
	if host == "" {
		host = "127.0.0.1"
	}
	return net.JoinHostPort(host, port), nil
}
