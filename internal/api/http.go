package api

import (
	"context"
	"errors"
	"maps"
	"math"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/evict"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// These are the limits of an HTTP connection. The timeout for a response covers the longest time that a caller may
// wait.
const (
	headerTimeout  = 5 * time.Second
	requestTimeout = 30 * time.Second
	answerTimeout  = MaxWait + requestTimeout
	idleTimeout    = 2 * time.Minute
	maxHeader      = 16 << 10
)

// route describes what is served at one path: either a service method or a plain HTTP handler.
type route struct {
	method string
	rpc    string            // rpc is the gRPC method that the route stands for, if any.
	plain  http.HandlerFunc  // plain is the handler, or nil if the route calls a service method.
	stream http.HandlerFunc  // stream is like plain, but is called only after the checks of a service call.
	lax    bool              // lax is set if any Content-Type and any query are accepted.
	object bool              // object is set if the field "data" may be an object.
	params map[string]uint64 // params maps each path or query parameter to its maximum, or to anyText.
}

// anyText marks a parameter that is not a number.
const anyText = 0

// httpHandler serves the JSON API. It validates the HTTP request itself, and leaves the call to the generated code.
type httpHandler struct {
	s      *Server
	routes map[string]route

	description func() []byte // description returns the result of describe, which it computes once.
}

func (s *Server) newHTTPHandler() *httpHandler {
	type params = map[string]uint64
	post := func(rpc string) route { return route{method: http.MethodPost, rpc: rpc} }
	get := func(rpc string, p params) route { return route{method: http.MethodGet, rpc: rpc, params: p} }
	plain := func(f http.HandlerFunc) route { return route{method: http.MethodGet, plain: f} }

	h := &httpHandler{s: s}
	h.description = sync.OnceValue(h.describe)
	h.routes = map[string]route{
		"/request": {method: http.MethodPost, rpc: pbftv1.CompatService_Order_FullMethodName, lax: true, object: true},
		"/read":    {method: http.MethodPost, rpc: pbftv1.ClusterService_ReadText_FullMethodName, lax: true, object: true},
		"/view_change_request": {method: http.MethodPost, rpc: pbftv1.CompatService_RequestViewChange_FullMethodName,
			lax: true},
		"/v1/submit":       post(pbftv1.ClientService_Submit_FullMethodName),
		"/v1/submit_group": post(pbftv1.ClusterService_SubmitGroup_FullMethodName),
		"/v1/read":         post(pbftv1.ReadService_Read_FullMethodName),
		"/v1/prove":        post(pbftv1.ClusterService_Prove_FullMethodName),

		"/v1/entries":        get(pbftv1.ClusterService_ListEntries_FullMethodName, entriesParams),
		"/v1/follow/log":     s.following.route(feed.Log),
		"/v1/follow/events":  s.following.route(feed.Events),
		"/v1/follow/changes": s.following.route(feed.Changes),
		"/v1/mirror":         s.mirrorRoute(),
		"/v1/history":        s.historyRoute(),

		"/v1/configuration": get(pbftv1.ConfigurationService_GetConfiguration_FullMethodName,
			params{"proofs_after": math.MaxUint64}),
		"/v1/status": get(pbftv1.AdminService_GetStatus_FullMethodName, nil),
		"/v1/log": get(pbftv1.AdminService_ListLog_FullMethodName,
			params{"from": math.MaxUint64, "limit": math.MaxUint32}),
		"/v1/dump": get(pbftv1.AdminService_Dump_FullMethodName,
			params{"from": math.MaxUint64, "limit_bytes": math.MaxUint32}),
		"/v1/grants": get(pbftv1.AccessService_ListGrants_FullMethodName, params{"after": anyText, "limit": MaxGrants}),
		"/v1/audit":  get(pbftv1.ClusterService_ListActs_FullMethodName, params{"after": math.MaxUint64}),
		"/v1/proposals": get(pbftv1.ProposalService_ListProposals_FullMethodName,
			params{"enacted": anyText, "spaces": anyText, "programs": anyText}),
		"/v1/program": get(pbftv1.ClusterService_GetProgram_FullMethodName, params{"sha256": anyText}),

		"/v1/clients/{client}": get(pbftv1.ClientService_GetClientInfo_FullMethodName,
			params{"client": anyText, "session": math.MaxUint64, "list_ids": anyText}),
		"/v1/clients/{client}/outcomes/{number}": get(pbftv1.ClientService_GetOutcome_FullMethodName, params{
			"client": anyText, "number": request.MaxNumber, "session": math.MaxUint64, "since": math.MaxUint64, "op": anyText,
		}),
		"/v1/clients/{client}/receipts/{number}": get(pbftv1.ReceiptService_GetReceipt_FullMethodName,
			params{"client": anyText, "number": request.MaxNumber}),

		"/":             plain(s.serveIndex),
		"/healthz":      plain(s.serveHealth),
		"/readyz":       plain(s.serveReady),
		"/metrics":      plain(s.serveMetrics),
		"/openapi.json": plain(h.serveOpenAPI),
	}
	return h
}

// newCalls returns the mux that translates JSON requests into service calls, following the HTTP rules in the proto
// files.
func (s *Server) newCalls() *runtime.ServeMux {
	return runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, lines{}),
		// No headers are passed on. The one that the services use gets there through withKeyHeaders.
		runtime.WithIncomingHeaderMatcher(func(string) (string, bool) { return "", false }),
		// A client id may contain %2F.
		runtime.WithUnescapingMode(runtime.UnescapingModeAllExceptReserved),
		runtime.WithDisablePathLengthFallback(),
		runtime.WithDisableHTTPMethodOverride(),
		runtime.WithDisableChunkedEncoding(),
		runtime.WithWriteContentLength(),
		runtime.WithForwardResponseRewriter(resultAsObject),
		runtime.WithErrorHandler(s.writeCallError),
	)
}

// lines ends every response with a newline, for terminals.
type lines struct{ wire.Marshaler }

// Marshal implements runtime.Marshaler.
func (l lines) Marshal(v any) ([]byte, error) {
	if o, ok := v.(objectResponse); ok {
		b, err := l.Marshal(o.message)
		return o.fill(b), err
	}

	b, err := l.Marshaler.Marshal(v)
	return append(b, '\n'), err
}

// find returns the route for a URL and the parameters in its path. It also returns the path with canonical escaping,
// for the generated code to split. The path must stay escaped, because a client id may contain slashes as %2F.
func (h *httpHandler) find(u *url.URL) (rt route, ok bool, params url.Values, escaped string) {
	parts := strings.Split(u.EscapedPath(), "/")
	for i := range parts {
		parts[i], _ = url.PathUnescape(parts[i]) // net/url has already validated the escapes.
		escaped += "/" + url.PathEscape(parts[i])
	}

	// The table of routes has placeholders where a path has a client id or a number.
	params = url.Values{}
	if len(parts) > 3 && parts[1] == "v1" && parts[2] == "clients" {
		params.Set("client", parts[3])
		parts[3] = "{client}"
		if len(parts) == 6 {
			params.Set("number", parts[5])
			// Remove leading zeros, because the generated code would read 010 as octal.
			if x, err := strconv.ParseUint(parts[5], 10, 64); err == nil {
				escaped = escaped[:strings.LastIndexByte(escaped, '/')+1] + strconv.FormatUint(x, 10)
			}
			parts[5] = "{number}"
		}
	}

	rt, ok = h.routes[strings.Join(parts, "/")]
	return rt, ok, params, escaped[1:]
}

// ServeHTTP serves the requests that the door admits.
func (h *httpHandler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	h.s.admitOrigin(w, r)

	// The caller should go to another proxy. If the connection were closed while it is idle, the next request might
	// already be on its way.
	if h.s.door.Stopping() || h.s.o.Dismisser.CutOff() != nil {
		ingress.CloseAfter(w, r)
	}

	ctx, release, err := h.s.door.AdmitRequest(w, r)
	if err != nil {
		if status.Code(err) == codes.PermissionDenied {
			h.s.crossSite.Add(1)
		}
		writeError(w, err)
		return
	}
	defer release()

	if ctx != r.Context() {
		r = r.WithContext(ctx)
	}
	h.serveRoute(w, r)
}

// serveRoute looks up the route and checks the request against it.
func (h *httpHandler) serveRoute(w http.ResponseWriter, r *http.Request) {
	if strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc") {
		refuse(w, http.StatusHTTPVersionNotSupported, status.New(codes.Unimplemented,
			"gRPC needs HTTP/2, but this connection uses HTTP/1.1: offer only h2 in TLS (ALPN), as gRPC's libraries do"))
		return
	}

	rt, ok, params, escaped := h.find(r.URL)
	if !ok {
		writeError(w, errNoRoute(r.URL.Path))
		return
	}

	if !h.s.serves(rt.rpc) && r.Method != http.MethodOptions { // After a preflight, a page can read the error.
		writeError(w, h.s.o.Unserved(r.URL.Path))
		return
	}

	// HEAD is allowed wherever GET is, and net/http omits the body.
	headForGet := r.Method == http.MethodHead && rt.method == http.MethodGet
	if r.Method != rt.method && !headForGet {
		h.s.wrongMethod(w, r, rt.method)
		return
	}

	if headers := r.Header["Authorization"]; len(headers) > 0 {
		ctx, err := h.s.gate.Identify(r.Context(), headers)
		if err != nil {
			writeError(w, err)
			return
		}
		r = r.WithContext(ctx)
	}

	// The index, the probes and the API's description are open to all. The handler for metrics makes its own checks.
	if rt.plain != nil {
		rt.plain(w, r)
		return
	}

	if h.s.refuseOtherSites(w, r) {
		return
	}
	if err := rt.checkParams(r.URL, params); err != nil {
		writeError(w, err)
		return
	}
	if rt.stream != nil {
		rt.stream(w, r)
		return
	}

	h.serveCall(w, r, &rt, escaped)
}

// serveCall reads the body and makes the call. The generated code logs each unknown Content-Type and each failed write,
// which would let clients fill the log. serveCall therefore always sets the type to application/json, and hides write
// errors.
func (h *httpHandler) serveCall(w http.ResponseWriter, r *http.Request, rt *route, escaped string) {
	// A POST is checked before its body is read. A GET has none, so its check is left to the service method.
	checked := ""
	if r.Method == http.MethodPost {
		checked = rt.rpc
	}
	ctx := r.Context()
	who, err := h.s.gate.AdmitRequest(ctx, checked)
	if err != nil {
		writeError(w, err)
		return
	}

	load := &Load{s: h.s, account: h.s.AccountOf(who.Name)}
	if who.Stranger {
		var cancel context.CancelFunc
		ctx, cancel = context.WithCancel(ctx)
		defer cancel()

		// Cancelling the context does not interrupt the reading of a body, so an eviction also sets a deadline.
		conn := ConnOf(ctx)
		load = &Load{s: h.s, source: evict.Source(conn.RemoteAddr()), abort: func() {
			cancel()
			_ = conn.SetReadDeadline(time.Now()) // This fails only if the connection is already closed.
		}}
	}
	defer load.Release()
	ctx = withLoad(WithCaller(withKeyHeaders(ctx, w, r), who.Name), load)

	var body *wire.Body
	if r.Method == http.MethodPost {
		text, ok := h.admitBody(w, r, rt, load)
		if !ok {
			return
		}

		body = &wire.Body{ReadCloser: http.NoBody, Text: text, TakesObject: rt.object}
		ctx = context.WithValue(ctx, bodyKey{}, body)
	}

	ctx, release, err := h.s.untilDismissed(ctx, rt.rpc)
	if err != nil {
		writeError(w, err)
		return
	}
	defer release()

	call := r.WithContext(ctx) // Modify a copy, because net/http still uses the original.
	call.Method = rt.method
	call.URL = new(*r.URL)
	call.URL.RawPath = escaped
	call.Header.Set("Content-Type", "application/json")
	if body != nil {
		call.Body = body
	}
	h.s.calls.ServeHTTP(&quiet{ResponseWriter: w, load: load, query: body == nil}, call)
}

// admitBody reads the body of a POST, or responds with an error.
func (h *httpHandler) admitBody(w http.ResponseWriter, r *http.Request, rt *route, l *Load) ([]byte, bool) {
	if ct := r.Header.Get("Content-Type"); !rt.lax && !isJSON(ct) {
		refuse(w, http.StatusUnsupportedMediaType, status.Newf(codes.InvalidArgument,
			"Content-Type is %q, but must be application/json, text/plain, application/x-www-form-urlencoded (curl's default) "+
				"or absent",
			clip(ct, maxErrorText)))
		return nil, false
	}

	limit := maxSmallMessage
	if IsLarge(rt.rpc) {
		// This fits the largest operation in base64, or with every second byte escaped.
		limit = 2 * h.s.backend.Config().MaxBatchBytes
	}
	return readBody(w, r, l, limit)
}

// quiet is a ResponseWriter that hides write errors. It also counts a large response in the load, because the response
// stays in memory until the client has read it. If there is no room, a query is refused, but the result of an executed
// request is sent anyway.
type quiet struct {
	http.ResponseWriter
	load  *Load
	query bool
}

// Write implements io.Writer. The generated code writes a response in one piece, and so does writeError.
func (q *quiet) Write(b []byte) (int, error) {
	if len(b) > smallBody {
		if err := q.load.Add(len(b)); err != nil && q.query {
			writeError(q.ResponseWriter, err)
			return len(b), nil
		}
	}

	_, _ = q.ResponseWriter.Write(b)
	return len(b), nil
}

// writeCallError responds with a call's error. The generated code keeps only the text of a decoding error, so the field
// is taken from the wire.Body.
func (s *Server) writeCallError(ctx context.Context, _ *runtime.ServeMux, _ runtime.Marshaler,
	w http.ResponseWriter, r *http.Request, err error) {
	if refused, ok := errors.AsType[refusedError](err); ok {
		refused.write(ctx, w)
		return
	}

	if b, ok := r.Body.(*wire.Body); ok && b.Err != nil {
		err = status.Error(codes.InvalidArgument, b.Err.Error())
		if b.Err.Field != "" {
			err = Invalid(b.Err.Field, "%s", b.Err.Description)
		}

		advised := status.Convert(err).Proto()
		advised.Message += "; " + s.adviseBody(r.URL.Path)
		err = status.ErrorProto(advised)
	}

	if failure := status.Convert(err); failure.Code() == codes.InvalidArgument {
		refuseWith(w, http.StatusBadRequest, failure, errorBody{Example: s.validBody(r.URL.Path)})
		return
	}
	writeError(w, err)
}

// checkParams refuses parameters that the generated code would ignore: unknown and repeated ones.
func (rt *route) checkParams(u *url.URL, params url.Values) error {
	if rt.lax {
		return nil
	}

	query, err := url.ParseQuery(u.RawQuery)
	if err != nil {
		return status.Errorf(codes.InvalidArgument, "query: %v", err)
	}

	// Merging the query with the path's parameters exposes any name that occurs in both.
	for name, values := range query {
		params[name] = append(params[name], values...)
	}

	for _, name := range slices.Sorted(maps.Keys(params)) {
		most, ok := rt.params[name]
		if !ok {
			return Invalid(name, "unknown parameter; this route accepts %q", slices.Sorted(maps.Keys(rt.params)))
		}
		if n := len(params[name]); n > 1 {
			return Invalid(name, "is given %d times, but may be given only once", n)
		}

		text := params[name][0]
		number, err := strconv.ParseUint(text, 10, 64)
		outOfRange := err != nil || number > most
		if most != anyText && outOfRange {
			return Invalid(name, "%q is not a whole number between 0 and %d", clip(text, maxErrorText/4), most)
		}
	}
	return nil
}

func (s *Server) wrongMethod(w http.ResponseWriter, r *http.Request, method string) {
	allowed := "GET, HEAD, OPTIONS"
	if method == http.MethodPost {
		allowed = "POST, OPTIONS"
	}
	w.Header().Set("Allow", allowed)
	if r.Method == http.MethodOptions {
		// Only admitOrigin adds CORS headers, because pages from any other site must not call this service.
		w.WriteHeader(http.StatusNoContent)
		return
	}

	failure := status.Newf(codes.Unimplemented, "method %q is not allowed at %s; use %s",
		clip(r.Method, 64), r.URL.Path, allowed)
	refuseWith(w, http.StatusMethodNotAllowed, failure, errorBody{Example: s.validBody(r.URL.Path)})
}

// isJSON reports whether a body of this type may be JSON: curl --data declares a form,
// and many programs declare text.
func isJSON(contentType string) bool {
	if contentType == "" {
		return true
	}

	mt, _, err := mime.ParseMediaType(contentType)
	switch mt {
	case "application/json", "text/json", "text/plain", "application/x-www-form-urlencoded", "application/octet-stream":
		return err == nil
	}
	return err == nil && strings.HasSuffix(mt, "+json")
}

// serveHealth reports that the process is alive.
func (s *Server) serveHealth(w http.ResponseWriter, _ *http.Request) {
	writeJSON(w, http.StatusOK, struct {
		Status  string `json:"status"`
		Index   int    `json:"index"`
		Version string `json:"version,omitempty"`
	}{Status: "alive", Index: s.o.Index, Version: s.o.Version})
}

// serveReady reports whether requests can be ordered now. A rolling update adds "?linked", because it must not stop
// the next replica while this one has no more than a quorum.
func (s *Server) serveReady(w http.ResponseWriter, r *http.Request) {
	err := s.backend.Ready()
	if err == nil && r.URL.Query().Has("linked") && s.o.Linked != nil {
		err = s.o.Linked()
	}
	if err != nil {
		writeError(w, NotReady(err))
		return
	}
	writeJSON(w, http.StatusOK, struct {
		Status string `json:"status"`
		View   uint64 `json:"view"`
	}{Status: "ready", View: s.backend.View()})
}
