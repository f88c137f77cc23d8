package api

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// exampleKey is the idempotency key of the example for a write. It differs from those in the manual, whose operations
// may be others.
const exampleKey = "example-1"

// samples holds a write and a read of the cluster's application.
type samples struct {
	write, read string
	binary      bool // binary is set if the application takes no text.
}

func (s *Server) samples() samples {
	switch s.backend.Application() {
	case "kv":
		return samples{write: "put colour green", read: "get colour"}
	case "log":
		return samples{write: "hello", read: "get colour"} // It has no reads, and says so.
	case "etcd":
		encode := func(r op.Request) string { return string((&op.Op{Kind: op.KindRequest, Request: r}).Encode()) }
		colour := op.Span{Key: []byte("colour")}
		return samples{
			write:  encode(op.Request{Kind: op.Put, Span: colour, Value: []byte("green")}),
			read:   encode(op.Request{Kind: op.Range, Span: colour}),
			binary: true,
		}
	}
	return samples{write: "YOUR OPERATION", read: "YOUR QUERY"} // Only its authors know its operations.
}

// sampleBody returns a valid body for a route that takes one, or "". The index and the errors show them, so that a
// first, wrong call teaches the right one.
func (s *Server) sampleBody(path string) string {
	ops := s.samples()
	asText := func(op string) string {
		if ops.binary {
			return ""
		}
		return `{"data":"` + op + `"}`
	}
	inBase64 := func(op string) string { return base64.StdEncoding.EncodeToString([]byte(op)) }

	switch path {
	case "/request":
		return asText(ops.write)
	case "/read":
		return asText(ops.read)
	case "/view_change_request":
		return `{"action":"view change"}`
	case "/v1/submit":
		return `{"op":"` + inBase64(ops.write) + `"}`
	case "/v1/read":
		return `{"op":"` + inBase64(ops.read) + `"}`
	case "/v1/prove":
		return `{"subject":"SUBJECT_READ","op":"` + inBase64(ops.read) + `","nonce":"c2l4dGVlbiBieXRlcy4uLg=="}`
	}
	return ""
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
	body, _ := json.MarshalIndent(s.indexPage(), "", "  ") // This cannot fail, because the examples are valid JSON.
	writeBody(w, http.StatusOK, append(body, '\n'))
}

// indexPage returns a page with the routes that a newcomer needs, without those that this server always refuses.
func (s *Server) indexPage() indexPage {
	var routes []indexEntry
	add := func(method, path, purpose string) {
		routes = append(routes, indexEntry{Route: method + " " + path, Purpose: purpose, Example: s.validBody(path)})
	}

	addWrite := func(path, purpose string) {
		add("POST", path, purpose)
		if entry := &routes[len(routes)-1]; entry.Example != nil && s.HonoursKeys() {
			entry.Purpose += "; a repeat with the same idempotency_key, or header Idempotency-Key, is not executed again"
			entry.Example = fmt.Appendf(entry.Example[:len(entry.Example)-1], `,%q:%q}`, keyField, exampleKey)
		}
	}

	takesText := !s.samples().binary
	hasReads := s.backend.Application() != "log"
	if !s.o.Signed && takesText {
		addWrite("/request", "execute the text in data; id may be [client, number], client_url may name a /reply URL, "+
			"and prove asks for a receipt")
	}
	if hasReads && takesText {
		add("POST", "/read", "answer the text in data, which must only read")
	}
	addWrite("/v1/submit", "execute op, which is in base64")
	if hasReads {
		add("POST", "/v1/read", "answer a read-only op, which is in base64")
	}
	if app := s.backend.Application(); app == "kv" || app == rules.ProgramApp {
		add("GET", "/v1/entries", "read the entry with a key, or a page of those with a prefix")
	}
	add("GET", "/v1/clients/{client}", "find a client's next request number")
	add("GET", "/v1/follow/log", "stream the executed operations")
	add("GET", "/v1/mirror", "stream the entries under a prefix, and then their changes")
	if s.serves(pbftv1.AdminService_GetStatus_FullMethodName) {
		add("GET", "/v1/status", "show this replica's state")
	}
	add("GET", "/readyz", "check that requests can be executed")
	add("GET", "/openapi.json", "describe all routes")

	return indexPage{
		Service: "pbft",
		About:   s.o.About,
		Access:  s.o.Access,
		GRPC:    "This port also serves gRPC, with reflection. Begin with pbft.v1.ClientService/Submit.",
		Guide:   "docs/api.md",
		Routes:  routes,
	}
}

// validBody returns a body that this server accepts at a path, or nil if it has none to show.
func (s *Server) validBody(path string) json.RawMessage {
	body := s.sampleBody(path)
	if body == "" || s.needsSignature(path) {
		return nil
	}
	return json.RawMessage(body)
}

// needsSignature reports whether only the holder of a key can write a valid body for a path.
func (s *Server) needsSignature(path string) bool {
	return s.o.Signed && (path == "/v1/submit" || path == "/request")
}

// adviseBody returns a clause that tells the sender of a malformed body what to send instead.
func (s *Server) adviseBody(path string) string {
	if s.needsSignature(path) {
		return `"pbft sign OP" prints a valid body`
	}
	if path == "/v1/submit_group" {
		return "docs/internals/answers.md describes a valid body"
	}
	if body := s.sampleBody(path); body != "" {
		return "a valid body is " + body
	}
	return "the cluster's application takes no text, so use /v1/submit or /v1/read"
}

// errNoRoute returns the error for a path that is not served.
func errNoRoute(path string) error {
	advice := "GET / lists the main routes, and GET /openapi.json all of them"
	if path == "/reply" {
		advice = "clients serve it, and name it as client_url in POST /request; see docs/api.md"
	}
	return status.Errorf(codes.NotFound, "there is no route %q; %s", clip(path, maxErrorText), advice)
}
