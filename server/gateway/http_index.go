package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// validBodies holds a valid body for each route that takes one. The index and the errors show them, so that a first,
// wrong call teaches the right one.
var validBodies = map[string]string{
	"/request":             `{"data":"hello"}`,
	"/read":                `{"data":"get colour"}`,
	"/view_change_request": `{"action":"view change"}`,
	"/v1/submit":           `{"op":"aGVsbG8="}`,
	"/v1/read":             `{"op":"Z2V0IGNvbG91cg=="}`,
	"/v1/prove":            `{"subject":"SUBJECT_READ","op":"Z2V0IGNvbG91cg==","nonce":"c2l4dGVlbiBieXRlcy4uLg=="}`,
}

// An indexPage is the response to GET /. Anybody may read it, so it says nothing about the data or the other members.
type indexPage struct {
	Service string       `json:"service"`
	About   string       `json:"about"`
	Access  string       `json:"access"`
	GRPC    string       `json:"grpc"`
	Guide   string       `json:"guide"`
	Routes  []indexEntry `json:"routes"`
}

type indexEntry struct {
	Route   string          `json:"route"`
	Purpose string          `json:"purpose"`
	Example json.RawMessage `json:"example,omitempty"`
}

// serveIndex says what this server is, and lists its main routes.
func (s *Server) serveIndex(w http.ResponseWriter, _ *http.Request) {
	body, _ := json.MarshalIndent(s.role.indexPage(), "", "  ") // This cannot fail, because the examples are valid JSON.
	writeBody(w, http.StatusOK, append(body, '\n'))
}

func (r replicaRole) indexPage() indexPage {
	page := r.s.newIndexPage(indexEntry{Route: "GET /v1/status", Purpose: "show this replica's state"})
	page.About = fmt.Sprintf("This is replica %d of a Byzantine-fault-tolerant replication service.", r.s.index)

	page.Access = "Callers need no key."
	if r.s.auth != nil {
		page.Access = "Writes need a signature (pbft sign), and queries a token (pbft token) or a client certificate. " +
			"Callers without a key call the proxy (pbft serve), which also serves POST /request."
	}
	return page
}

// newIndexPage returns a page with the routes that a newcomer needs, without those that this server always refuses.
// own lists the routes that only servers of its role have.
func (s *Server) newIndexPage(own ...indexEntry) indexPage {
	var routes []indexEntry
	add := func(method, path, purpose string) {
		routes = append(routes, indexEntry{Route: method + " " + path, Purpose: purpose, Example: s.validBody(path)})
	}

	if s.auth == nil {
		add("POST", "/request", "execute the text in data; id may be [client, number], and client_url may name a /reply URL")
	}
	add("POST", "/read", "answer the text in data, which must only read")
	add("POST", "/v1/submit", "execute op, which is in base64")
	add("POST", "/v1/read", "answer a read-only op, which is in base64")
	add("GET", "/v1/clients/{client}", "find a client's next request number")
	add("GET", "/v1/follow/log", "stream the executed operations")
	add("GET", "/v1/mirror", "stream the entries under a prefix, and then their changes")
	routes = append(routes, own...)
	add("GET", "/readyz", "check that requests can be executed")
	add("GET", "/openapi.json", "describe all routes")

	return indexPage{
		Service: "pbft",
		GRPC:    "This port also serves gRPC, with reflection. Begin with pbft.v1.ClientService/Submit.",
		Guide:   "docs/api.md",
		Routes:  routes,
	}
}

// validBody returns a body that this server accepts at a path, or nil if it has none to show.
func (s *Server) validBody(path string) json.RawMessage {
	body, ok := validBodies[path]
	if !ok || s.needsSignature(path) {
		return nil
	}
	return json.RawMessage(body)
}

// needsSignature reports whether only the holder of a key can write a valid body for a path.
func (s *Server) needsSignature(path string) bool {
	return s.auth != nil && (path == "/v1/submit" || path == "/request")
}

// adviseBody returns a clause that tells the sender of a malformed body what to send instead.
func (s *Server) adviseBody(path string) string {
	if s.needsSignature(path) {
		return `"pbft sign OP" prints a valid body`
	}
	return "a valid body is " + validBodies[path]
}

// errNoRoute returns the error for a path that is not served.
func errNoRoute(path string) error {
	advice := "GET / lists the main routes, and GET /openapi.json all of them"
	if path == "/reply" {
		advice = "clients serve it, and name it as client_url in POST /request; see docs/api.md"
	}
	return status.Errorf(codes.NotFound, "there is no route %q; %s", clip(path, maxErrorText), advice)
}
