package httpguard

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/net/oneport"
)

// This file protects the HTTP ports whose only access check is that a caller can reach them. Two kinds of programs on
// the same machine make requests on behalf of others: browsers do so for any web page, and replicas for any client that
// names a reply URL.

// ReplyAgent is the User-Agent header with which every release posts to reply URLs. A client cannot change it.
const ReplyAgent = "pbft"

// CheckReply returns an error if r is a replica's reply. Anybody may have chosen its path.
func CheckReply(r *http.Request) error {
	if r.UserAgent() != ReplyAgent {
		return nil
	}
	return errors.New(`the User-Agent "pbft" marks a replica's reply, and this port accepts no replies; ` +
		"a reply URL must name a listener of your own")
}

// CheckPage returns an error if a web page has caused r. It is for ports that serve no scripts.
func CheckPage(r *http.Request) error {
	// The value "none" means that the user has typed the address.
	if from := r.Header.Get("Sec-Fetch-Site"); r.Header.Get("Origin") != "" || (from != "" && from != "none") {
		return errors.New("requests from web pages are not allowed, and this one has the header Origin or Sec-Fetch-Site")
	}
	return nil
}

var machine, _ = os.Hostname() // If this fails, only the other names are accepted.

// CheckHost returns an error if the Host header has a name that another site could have pointed at this port (DNS
// rebinding). Such a page has the same origin as the port, and nothing else reliably tells its requests from those of a
// program. names lists the hosts that the operator vouches for.
func CheckHost(r *http.Request, names []string) error {
	host := strings.ToLower(strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), "."))
	is := func(name string) bool { return strings.EqualFold(strings.TrimSuffix(name, "."), host) }
	// An IP address cannot be rebound. Browsers always send the header, but the health checks of load balancers may not.
	if _, err := netip.ParseAddr(host); err == nil || r.Host == "" || is("localhost") || is(machine) ||
		slices.ContainsFunc(names, is) {
		return nil
	}
	// Containers reach each other by names that public DNS does not have. Whoever controls such a name is on the local
	// network, and so can reach any address but loopback anyway.
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	top := host[strings.LastIndexByte(host, '.')+1:]
	if ok && !local.IP.IsLoopback() && slices.Contains([]string{host, "local", "internal", "svc"}, top) {
		return nil
	}
	return fmt.Errorf("the Host header must be an IP address, localhost, this machine's name, or a name under "+
		"public_hosts in the configuration, got %.100q; a load balancer must pass on its caller's header", r.Host)
}

// maxConns limits the connections of a port that only a few people use. Half of them are reserved for connections
// that have not sent a request yet.
const maxConns = 256

// Serve is like s.Serve, but limits the connections. At the limit, the one that has been idle longest is closed.
func Serve(s *http.Server, ln net.Listener) error {
	port := oneport.New(ln, oneport.Options{Max: maxConns / 2, MaxOpen: maxConns / 2})
	failed := make(chan error, 1)
	port.GRPC.Close()
	go func() { failed <- port.Serve() }()
	err := s.Serve(port.HTTP)
	return errors.Join(err, port.Close(), <-failed)
}
