package gateway

import (
	"context"
	"net/http"
	"slices"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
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

// confirmKey adds the headers to an HTTP response which say that the key was honoured.
func confirmKey(ctx context.Context, repeated bool) {
	h, isHTTP := ctx.Value(keyHeadersKey{}).(keyHeaders)
	if isHTTP && len(h.values) > 0 {
		h.response.Set(keyHeader, h.values[0])
	}
	if isHTTP && repeated {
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

// honoursKeys reports whether the rules in force have idempotency keys.
func (s *Server) honoursKeys() bool {
	version, _ := s.role.rulesInForce()
	return version >= rules.KeysSince
}

// idempotencyKey returns the key of a write, or "" if it has none. It refuses a key that the rules in force cannot
// honour, because the caller would take its repeats for safe.
func (a api) idempotencyKey(ctx context.Context, in *pbftv1.SubmitRequest) (string, error) {
	values := metadata.ValueFromIncomingContext(ctx, keyHeader)
	if h, isHTTP := ctx.Value(keyHeadersKey{}).(keyHeaders); isHTTP {
		values = h.values
	}
	if in.IdempotencyKey == nil && (len(values) == 0 || in.GetKind() > pbftv1.RequestKind_REQUEST_KIND_OPERATION) {
		return "", nil
	}

	if err := a.role.learnRules(ctx); err != nil {
		return "", err
	}

	switch {
	case a.honoursKeys():
		return a.parseKey(in, values)
	case in.IdempotencyKey != nil:
		return "", invalid(keyField, "%v", rules.ErrNoKeys)
	}
	return "", invalid(keyHeader, "%v", rules.ErrNoKeys)
}

// parseKey returns the one key that the field and the headers of a request name.
func (s *Server) parseKey(in *pbftv1.SubmitRequest, headers []string) (string, error) {
	key := in.GetIdempotencyKey()
	if err := idempotency.CheckKey(key); err != nil && in.IdempotencyKey != nil {
		return "", invalid(keyField, "%v", err)
	}

	for _, value := range headers {
		named, err := idempotency.ParseField(value)
		switch {
		case err != nil:
			return "", invalid(keyHeader, "%v", err)
		case key != "" && named != key:
			return "", invalid(keyHeader, "is %q, but the request also has the key %q; give only one", named, key)
		}
		key = named
	}

	// Whoever signs a key also puts it into the field. Ignoring the header would silently break its promise.
	signed := len(in.GetSignature()) > 0 && (s.auth != nil || s.role.relays(in))
	if signed && in.IdempotencyKey == nil {
		return "", invalid(keyHeader, `is not covered by the request's signature; `+
			`sign the request with "pbft sign --idempotency-key KEY", or leave the header out`)
	}
	return key, nil
}

// mayAskKey is the part of mayAsk for SUBJECT_KEY.
func (s *Server) mayAskKey(ctx context.Context, in *pbftv1.ProveRequest) error {
	scope, _ := idempotency.ParseQuestion(in.GetOp())
	switch {
	case !s.honoursKeys():
		return invalid("subject", "%v", rules.ErrNoKeys)
	case s.auth == nil || scope == "":
		return invalid("op", "must be the digest of an idempotency key followed by the name that owns it, "+
			"in a cluster whose clients have keys: see docs/signing.md")
	}
	return s.maySee(ctx, scope)
}
