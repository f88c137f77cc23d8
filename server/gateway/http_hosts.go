package gateway

import (
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/request"
)

// hosts is a set of host names and addresses, each normalised by hostKey.
type hosts map[string]bool

// newHosts returns a set that contains localhost, the hosts of the configured clients, and the names in more.
func newHosts(c *config.Config, more []string) hosts {
	h := hosts{"localhost": true}
	for _, e := range c.Clients {
		h[hostKey(e.Host)] = true
	}
	for _, name := range more {
		h[hostKey(name)] = true
	}
	return h
}

// hostKey normalises the spelling of a host.
func hostKey(host string) string {
	host = strings.Trim(host, "[]")
	if a, err := netip.ParseAddr(host); err == nil {
		return a.Unmap().String()
	}
	// Fold only ASCII letters. Unicode lower-cases some other letters, such as İ, to ASCII, even though a name that
	// contains them resolves to a different host.
	key := []byte(host)
	for i, c := range key {
		if 'A' <= c && c <= 'Z' {
			key[i] = c - 'A' + 'a'
		}
	}
	return string(key)
}

// allows reports whether this replica may POST replies to a host, which is given without a port. The list keeps clients
// from making the replica call arbitrary hosts (SSRF). Loopback addresses are always allowed.
func (h hosts) allows(host string) bool {
	key := hostKey(host)
	a, err := netip.ParseAddr(key)
	return h[key] || err == nil && a.IsLoopback()
}

// parse parses and validates a reply URL. Its error is a gRPC status that names the field, the
// value and what is allowed.
func (h hosts) parse(field, raw string) (*url.URL, error) {
	if len(raw) > request.MaxReplyURL {
		return nil, invalid(field, "has %d bytes, but the limit is %d", len(raw), request.MaxReplyURL)
	}
	u, err := url.Parse(raw)
	switch {
	case err != nil || u.Opaque != "":
		return nil, invalid(field, "%q is not a valid URL; use one such as http://localhost:20001/reply", raw)
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, invalid(field, "%q has the scheme %q, but only http and https are supported", raw, u.Scheme)
	case u.User != nil:
		return nil, invalid(field, "%q contains a user name, which is not allowed", u.Redacted())
	case u.Hostname() == "":
		return nil, invalid(field, "%q has no host; use a URL such as http://localhost:20001/reply", raw)
	case !h.allows(u.Hostname()):
		text := fmt.Sprintf("host %q is not allowed; it must be a loopback address, or be listed under clients or "+
			"allow_reply_hosts in the replicas' configuration", u.Hostname())
		return nil, violation(codes.PermissionDenied, field, text)
	}
	return u, nil
}

// refuseOtherSites responds with an error and returns true if r was sent by a web page from another site.
func (s *Server) refuseOtherSites(w http.ResponseWriter, r *http.Request) bool {
	err := s.checkSite(r)
	if err != nil {
		s.crossSite.Add(1)
		writeError(w, status.Error(codes.PermissionDenied, err.Error()))
	}
	return err != nil
}

// checkSite protects browser users against cross-site requests (CSRF) and DNS rebinding: a
// page of another site must not submit operations or read data. It does not affect other
// programs. With DNS rebinding the page has the same origin as this server, so checkSite also
// compares the Host header with the known names.
func (s *Server) checkSite(r *http.Request) error {
	if !fromBrowser(r) {
		return nil
	}
	host := hostKey(strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), "."))
	// An IP address cannot be rebound, so only names need to be on the list.
	if _, err := netip.ParseAddr(host); err != nil && !(*s.ownHosts.Load())[host] {
		return fmt.Errorf("the Host header is %q, but a browser must use an IP address, localhost, a replica's host, or a "+
			"name that is listed under public_hosts in the configuration", clip(r.Host, maxErrorText/4))
	}
	// The standard check lets every GET through. But even a GET causes work, and is served with the rights of the user's
	// key or proxy, so check it as if it were a POST.
	asPost := *r
	asPost.Method = http.MethodPost
	if new(http.CrossOriginProtection).Check(&asPost) != nil {
		return fmt.Errorf("the Origin header is %q and Sec-Fetch-Site is %q, but Host is %q; requests from pages of other "+
			"sites are not allowed",
			clip(r.Header.Get("Origin"), maxErrorText/4), clip(r.Header.Get("Sec-Fetch-Site"), maxErrorText/4), r.Host)
	}
	return nil
}

// fromBrowser reports whether a browser sent r. With a POST, browsers send Origin. With
// a GET, the only sign may be Accept-Language, which a page can change but not remove.
// Node.js sends Accept-Language as well, but with Sec-Fetch-Mode and without
// Sec-Fetch-Site, which no browser does.
func fromBrowser(r *http.Request) bool {
	h := r.Header
	if h.Get("Origin") != "" || h.Get("Sec-Fetch-Site") != "" {
		return true
	}
	return r.Method != http.MethodPost && h.Get("Accept-Language") != "" && h.Get("Sec-Fetch-Mode") == ""
}
