package api

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cluster/config"
	"github.com/pbft-go/pbft/internal/net/httpguard"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// hosts is a set of host names and addresses, each normalised by hostKey.
type hosts map[string]bool

// anyLoopback stands for all loopback addresses in a set of hosts. No URL can have it as its host.
const anyLoopback = "/loopback"

// replyHosts returns the hosts that reply URLs may name.
func replyHosts(c *config.Config, loopback bool) hosts {
	h := hosts{"localhost": loopback, anyLoopback: loopback}
	for _, e := range c.Clients {
		h[hostKey(e.Host)] = true
	}
	for _, name := range c.AllowReplyHosts {
		h[hostKey(name)] = true
	}
	return h
}

// SetHosts sets the names under which pages may call the server: the given ones, and those that a configuration lists
// for that purpose.
func (s *Server) SetHosts(c *config.Config, names ...string) {
	names = slices.Concat(names, []string{c.Listen}, c.PublicHosts)
	for _, e := range c.Clients {
		names = append(names, e.Host)
	}
	s.ownHosts.Store(&names)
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

// allows reports whether this server may POST replies to a host, which is given without a port. The list keeps clients
// from making the server call arbitrary hosts (SSRF).
func (h hosts) allows(host string) bool {
	key := hostKey(host)
	a, err := netip.ParseAddr(key)
	return h[key] || (h[anyLoopback] && err == nil && a.IsLoopback())
}

// parse parses and validates a reply URL. Its error is a gRPC status that names the field, the
// value and what is allowed.
func (h hosts) parse(field, raw string) (*url.URL, error) {
	if len(raw) > request.MaxReplyURL {
		return nil, Invalid(field, "has %d bytes, but the limit is %d", len(raw), request.MaxReplyURL)
	}

	u, err := url.Parse(raw)
	shown := func() string { return escape.Redact(strconv.Quote(raw)) }
	switch {
	case err != nil || u.Opaque != "":
		return nil, Invalid(field, "%s is not a valid URL; use one such as http://localhost:20001/reply", shown())
	case u.Scheme != "http" && u.Scheme != "https":
		return nil, Invalid(field, "%s has the scheme %q, but only http and https are supported", shown(), u.Scheme)
	case u.User != nil:
		// A user name without a password is usually a token.
		return nil, Invalid(field, "the URL for %q contains a user name, which is not allowed", u.Host)
	case u.Hostname() == "":
		return nil, Invalid(field, "%s has no host; use a URL such as http://localhost:20001/reply", shown())
	case !h.allows(u.Hostname()):
		text := fmt.Sprintf("host %q is not allowed; it must be listed under clients or allow_reply_hosts in this "+
			"server's configuration", u.Hostname())
		return nil, Violation(codes.PermissionDenied, field, text)
	}
	return u, nil
}

// refuseOtherSites responds with an error and returns true if r comes from another site's page, or is a reply.
func (s *Server) refuseOtherSites(w http.ResponseWriter, r *http.Request) bool {
	err := cmp.Or(httpguard.CheckReply(r), s.checkSite(r))
	if err != nil {
		s.crossSite.Add(1)
		writeError(w, status.Error(codes.PermissionDenied, err.Error()))
	}
	return err != nil
}

// checkSite protects browser users against cross-site requests (CSRF) and DNS rebinding: a page of another site must
// not submit operations or read data.
func (s *Server) checkSite(r *http.Request) error {
	if s.door.Protects(r) { // The door has applied its stricter rule for pages, and needs none for names.
		return nil
	}

	// Our own clients call a replica by whatever name their file has, either with TLS or with a POST to one of
	// these two paths. In both cases a browser adds one of these headers, which a page can neither change nor remove.
	anyName := s.o.TLS || r.URL.Path == "/request" || r.URL.Path == "/view_change_request"
	if anyName && r.Header["Origin"] == nil && r.Header["Sec-Fetch-Site"] == nil {
		return nil
	}

	// After DNS rebinding, the browser believes that this port is the page's own origin. Only the Host header, which
	// still has the other site's name, gives such a request away.
	if err := httpguard.CheckHost(r, *s.ownHosts.Load()); err != nil {
		return err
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

// CheckReplyURL returns an error unless the server may post to the URL in a field.
func (s *Server) CheckReplyURL(field, raw string) error {
	_, err := s.hosts.parse(field, raw)
	return err
}

// admitOrigin lets a request pass the check for other sites, and lets its page read the response (CORS), if it comes
// from one of Options.WebOrigins. The check of the Host header still applies.
func (s *Server) admitOrigin(w http.ResponseWriter, r *http.Request) {
	origin := r.Header.Get("Origin")
	if !slices.Contains(s.o.WebOrigins, origin) {
		return
	}

	// checkSite believes this header, so it will take the request for one from the port's own origin.
	r.Header.Set("Sec-Fetch-Site", "same-origin")

	h := w.Header()
	h.Set("Vary", "Origin")
	h.Set("Access-Control-Allow-Origin", origin)
	if s.door.Protects(r) { // Browsers send client certificates and stored passwords only as credentials.
		h.Set("Access-Control-Allow-Credentials", "true")
	}
	h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Grpc-Timeout, "+keyHeader)
	h.Set("Access-Control-Expose-Headers", "Retry-After, "+keyHeader+", "+replayedHeader)
	h.Set("Access-Control-Max-Age", "600")
}
