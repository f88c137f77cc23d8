package api

import (
	"context"
	"net/http"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/durationpb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file finds a call's idempotency key, and tells the caller what has become of it.

const (
	keyField  = "idempotency_key"
	keyHeader = "Idempotency-Key"
	// replayedHeader marks the response to a repeat, as in Stripe's API.
	replayedHeader = "Idempotent-Replayed"
)

// keyHeaders holds the values of keyHeader in an HTTP request, and the headers of its response.
type keyHeaders struct {
	values   []string
	response http.Header
}

type keyHeadersKey struct{}

// withKeyHeaders returns a context in which a service method can see an HTTP request's idempotency key.
func withKeyHeaders(ctx context.Context, w http.ResponseWriter, r *http.Request) context.Context {
	return context.WithValue(ctx, keyHeadersKey{}, keyHeaders{values: r.Header[keyHeader], response: w.Header()})
}

// isJSONCall reports whether a call has come as JSON.
func isJSONCall(ctx context.Context) bool { return ctx.Value(keyHeadersKey{}) != nil }

// confirmKey adds the headers to an HTTP response which say that a write's key was honoured. That holds for every
// execution, even if the call fails for lack of its result or its proof.
func confirmKey(ctx context.Context, w *Write, e *Execution) {
	h, isHTTP := ctx.Value(keyHeadersKey{}).(keyHeaders)
	if !isHTTP || w.Key == "" || e == nil {
		return
	}

	if len(h.values) > 0 {
		h.response.Set(keyHeader, h.values[0])
	}
	if e.Repeated {
		h.response.Set(replayedHeader, "true")
	}
}

// isKeyReused reports whether a call has failed because its key belongs to another operation.
func isKeyReused(s *status.Status) bool {
	return slices.ContainsFunc(s.Details(), func(detail any) bool {
		info, _ := detail.(*errdetails.ErrorInfo)
		return info.GetReason() == reasonKeyReused
	})
}

// HonoursKeys reports whether the rules in force have idempotency keys.
func (s *Server) HonoursKeys() bool { return s.backend.RulesVersion() >= rules.KeysSince }

// checkKey refuses a key that the rules in force cannot honour, because the caller would take its repeats for safe.
func (s *Server) checkKey(w *Write) error {
	switch {
	case w.Key == "":
		return nil
	case !s.HonoursKeys():
		return errKeyUnsupported(w.SubmitRequest)
	case w.GetKind() > pbftv1.RequestKind_REQUEST_KIND_OPERATION:
		return Invalid("kind", "is %v, but only REQUEST_KIND_OPERATION can have an idempotency key", w.GetKind())
	}
	return nil
}

func errKeyUnsupported(in *pbftv1.SubmitRequest) error {
	if in.IdempotencyKey != nil {
		return Invalid(keyField, "%v", rules.ErrNoKeys)
	}
	return Invalid(keyHeader, "%v", rules.ErrNoKeys)
}

// idempotencyKey returns the key of a write, or "" if it has none.
func (s *Server) idempotencyKey(ctx context.Context, in *pbftv1.SubmitRequest) (string, error) {
	values := metadata.ValueFromIncomingContext(ctx, keyHeader)
	if h, isHTTP := ctx.Value(keyHeadersKey{}).(keyHeaders); isHTTP {
		values = h.values
	}
	if in.IdempotencyKey == nil && (len(values) == 0 || in.GetKind() > pbftv1.RequestKind_REQUEST_KIND_OPERATION) {
		return "", nil
	}

	// No advice on the key's form would help. A proxy may have yet to learn the rules, and leaves this to checkKey.
	if s.isReplica() && !s.HonoursKeys() {
		return "", errKeyUnsupported(in)
	}
	return s.parseKey(in, values)
}

// parseKey returns the one key that the field and the headers of a request name.
func (s *Server) parseKey(in *pbftv1.SubmitRequest, headers []string) (string, error) {
	key := in.GetIdempotencyKey()
	if err := idempotency.CheckKey(key); err != nil && in.IdempotencyKey != nil {
		return "", Invalid(keyField, "%v", err)
	}

	for _, value := range headers {
		named, err := idempotency.ParseField(value)
		switch {
		case err != nil:
			return "", Invalid(keyHeader, "%v", err)
		case key != "" && named != key:
			return "", Invalid(keyHeader, "is %q, but the request also has the key %q; give only one", named, key)
		}
		key = named
	}

	// Whoever signs a key also puts it into the field. Ignoring the header would silently break its promise.
	relayed := in.GetProve() && !s.isReplica()
	signed := len(in.GetSignature()) > 0 && (s.o.Signed || relayed)
	if signed && in.IdempotencyKey == nil {
		return "", Invalid(keyHeader, `is not covered by the request's signature; `+
			`sign the request with "pbft sign --idempotency-key KEY", or leave the header out`)
	}
	return key, nil
}

// These are the reasons in the ErrorInfo of a refusal.
const (
	reasonKeyReused = "IDEMPOTENCY_KEY_REUSED"
	reasonKeysFull  = phrase.KeysFull
)

// KeysFull asks the caller to wait for the shortest time in which keys can expire.
func KeysFull(text string) error {
	return WithDetails(codes.ResourceExhausted, text,
		&errdetails.ErrorInfo{Reason: reasonKeysFull, Domain: "pbft"},
		&errdetails.RetryInfo{RetryDelay: durationpb.New(rules.MinKeyGrace)})
}

// KeyReused returns the error for a key that belongs to another operation.
func KeyReused(key string) error {
	info := &errdetails.ErrorInfo{Reason: reasonKeyReused, Domain: "pbft"}
	return WithDetails(codes.FailedPrecondition, idempotency.ExplainReused(key), info)
}

// NotUnderKey returns the error for a write whose number has executed its operation, although the replicas do not know
// its key. A response would confirm that key, and would hide a new write that reuses the number.
func NotUnderKey(w *Write) error {
	return status.Errorf(codes.AlreadyExists, "request %d of client %q has already executed this operation, but "+
		"not under the idempotency key %q, or too long ago; if this is a new write, leave out the client and the "+
		"number, which a write with a key does not need", w.GetNumber(), w.GetClient(), w.Key)
}
