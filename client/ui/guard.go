package ui

import (
	"crypto/subtle"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// Anyone who can call this server acts with the user's key. Two kinds of strangers can reach a loopback port: other
// users of the machine, and the scripts of any site that the browser has open. The secret in the page's URL keeps out
// both. It travels in a header rather than a cookie, because browsers send cookies to every port of a host, and attach
// them to requests that other sites cause. The checks of Host and Origin are a second line of defence.

// contentPolicy allows the page to load only its own files, and forbids turning strings into markup or code.
const contentPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

var securityHeaders = map[string]string{
	"Content-Security-Policy":      contentPolicy,
	"Cross-Origin-Opener-Policy":   "same-origin",
	"Cross-Origin-Resource-Policy": "same-origin",
	"X-Content-Type-Options":       "nosniff",
	"X-Frame-Options":              "DENY",
	"Referrer-Policy":              "no-referrer",
	"Cache-Control":                "no-store",
}

// guard adds the security headers, and refuses requests for a foreign host name. A site that points its own name at
// this address (DNS rebinding) would otherwise count as the same origin.
func (s *Server) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		for name, value := range securityHeaders {
			w.Header().Set(name, value)
		}
		host := (&url.URL{Host: r.Host}).Hostname()
		if !s.isOwnHost(host) {
			fail(w, failure{
				status: http.StatusForbidden,
				text: fmt.Sprintf("this page is not served under the name %q; "+
					"use localhost, an IP address, or the name that was given to --listen", host),
			})
			return
		}
		next.ServeHTTP(w, r)
	})
}

// isOwnHost reports whether a host is one that no other site can control. The port does not matter, so that the page
// works through a tunnel.
func (s *Server) isOwnHost(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil || strings.EqualFold(host, "localhost") || (host != "" && strings.EqualFold(host, s.o.Host))
}

// requireSecret refuses requests that come from another origin or lack the secret.
func (s *Server) requireSecret(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		origin := r.Header.Get("Origin")
		site := r.Header.Get("Sec-Fetch-Site")
		given, _ := strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		switch {
		case origin != "" && origin != "null" && origin != "http://"+r.Host,
			origin == "null" && site != "same-origin", // Under no-referrer, some browsers hide even the page's own origin.
			site != "" && site != "same-origin":
			fail(w, failure{status: http.StatusForbidden, text: "requests from other sites are refused"})
		case subtle.ConstantTimeCompare([]byte(given), []byte(s.secret)) != 1:
			fail(w, failure{
				status: http.StatusUnauthorized,
				text:   "Open the whole URL that the command printed, including the part after #. It changes with every start.",
			})
		default:
			next.ServeHTTP(w, r)
		}
	})
}
