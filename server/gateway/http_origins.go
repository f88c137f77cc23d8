package gateway

import (
	"net/http"
	"slices"
)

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
	if s.role.door().Protects(r) { // Browsers send client certificates and stored passwords only as credentials.
		h.Set("Access-Control-Allow-Credentials", "true")
	}
	h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Grpc-Timeout, "+keyHeader)
	h.Set("Access-Control-Expose-Headers", "Retry-After, "+keyHeader+", "+replayedHeader)
	h.Set("Access-Control-Max-Age", "600")
}
