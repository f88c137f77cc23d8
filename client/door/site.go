package door

import (
	"net/http"
	"slices"

	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/net/ingress"
)

// CheckSite returns an error for the request of a web page, and for a reply that a replica posts to a URL. Either would
// let a stranger act with the proxy's key.
func (d *Door) CheckSite(r *http.Request) error {
	if err := httpguard.CheckReply(r); err != nil {
		return err
	}
	if err := httpguard.CheckPage(r); err != nil && !d.admitsPage(r) {
		return err
	}

	// A health check has the name by which its balancer knows the proxy.
	if d.Protects(r) || d.o.IsProbe(r) {
		return nil
	}
	return httpguard.CheckHost(r, d.o.Hosts)
}

// admitsPage reports whether a request comes from one of Options.Origins.
func (d *Door) admitsPage(r *http.Request) bool {
	listed := func(origin string) bool { return slices.Contains(d.o.Origins, origin) }

	// A browser does not name the origin of a GET if it is the one that is called.
	origin := r.Header.Get("Origin")
	if origin == "" && r.Header.Get("Sec-Fetch-Site") == "same-origin" {
		return listed("https://"+r.Host) || listed("http://"+r.Host)
	}
	return listed(origin)
}

// Protects reports whether a request would be of no use to a page that has pointed its own name at the proxy. Such a
// page has no password, does not get past the proxy's certificate, and cannot reach a Unix socket.
func (d *Door) Protects(r *http.Request) bool {
	conn := ingress.ConnOf(r)
	return d.o.Users != nil || usesTLS(conn) || conn.LocalAddr().Network() == "unix"
}
