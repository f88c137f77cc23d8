package gateway

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	rpccode "google.golang.org/genproto/googleapis/rpc/code"
	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/wire"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// withDetails builds a status error. WithDetails fails only for details that cannot be
// encoded, which does not happen with the types used here.
func withDetails(code codes.Code, text string, details ...protoadapt.MessageV1) error {
	s := status.New(code, text)
	if d, err := s.WithDetails(details...); err == nil {
		s = d
	}
	return s.Err()
}

// clip truncates s if it is longer than most bytes, and marks the cut with an ellipsis.
func clip(s string, most int) string { return escape.Clip(s, most) }

// invalid returns INVALID_ARGUMENT for one field.
func invalid(field, format string, args ...any) error {
	return violation(codes.InvalidArgument, field, fmt.Sprintf(format, args...))
}

// maxErrorText limits the length of error messages, because they quote the caller's values and are sent in a header.
const maxErrorText = 1024

// violation returns an error about one field of the request.
func violation(code codes.Code, field, text string) error {
	text = clip(text, maxErrorText)
	return withDetails(code, field+": "+text, &errdetails.BadRequest{
		FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: field, Description: text}},
	})
}

// later returns a temporary error: the caller should retry after d.
func later(code codes.Code, d time.Duration, format string, args ...any) error {
	return withDetails(code, fmt.Sprintf(format, args...), &errdetails.RetryInfo{RetryDelay: durationpb.New(d)})
}

// retryDelay returns how long a temporary error asks the caller to wait, or 0.
func retryDelay(s *status.Status) time.Duration {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration()
		}
	}
	return 0
}

// coreRefusal describes why the core refused a request. Unary and JSON callers get the code, and session streams get
// the reason.
type coreRefusal struct {
	code   codes.Code
	reason pbftv1.RefusalReason
	text   string
	retry  time.Duration // retry is how long to wait before retrying. Zero means do not retry.
}

// aBatch is roughly the time that a batch takes. It is the retry delay for a client whose window is full. Such a client
// may merely be ahead of this replica, because it moves on as soon as f+1 others have answered.
const aBatch = 10 * time.Millisecond

// refusalFor translates the core's reason for refusing a request. It need not handle the reasons that apply only to
// messages from peers.
func (s *Server) refusalFor(r consensus.Reason) coreRefusal {
	switch r {
	case consensus.NotReady:
		return coreRefusal{
			code:   codes.Unavailable,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY,
			text:   "the replica is not taking part in ordering at the moment",
			retry:  time.Second,
		}
	case consensus.WindowExceeded:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_WINDOW,
			text: fmt.Sprintf("the client's outstanding request numbers must span less than %d; "+
				"wait for the oldest request to finish", s.config().ClientWindow),
			retry: aBatch,
		}
	case consensus.ClientQuota:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_CLIENT_QUOTA,
			text: "the client has too many requests or bytes waiting (client_window, client_pending_bytes); " +
				"wait for some of them to finish",
			retry: aBatch,
		}
	case consensus.Overloaded, consensus.PeerQuota:
		return coreRefusal{
			code:   codes.ResourceExhausted,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_OVERLOADED,
			text: "more requests are waiting than the cluster can order in good time, " +
				"or than max_pending and max_pending_bytes allow: try again later",
			retry: s.overloadPause(),
		}
	case consensus.BadSignature:
		return coreRefusal{
			code:   codes.Unauthenticated,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED,
			text:   "the signature does not verify, or the client lacks the right to make this request",
			retry:  0,
		}
	case consensus.NotSupported:
		return coreRefusal{
			code:   codes.Unimplemented,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID,
			text:   "requests of this kind are not supported",
			retry:  0,
		}
	default:
		return coreRefusal{
			code:   codes.InvalidArgument,
			reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID,
			text:   "the request is invalid: " + r.String(),
			retry:  0,
		}
	}
}

// forwardedRefusal translates the status with which a proxy's client refuses a group.
func forwardedRefusal(err error) coreRefusal {
	s := status.Convert(err)
	refusal := coreRefusal{code: s.Code(), reason: pbftv1.RefusalReason_REFUSAL_REASON_INVALID, text: s.Message()}
	switch s.Code() {
	case codes.Unauthenticated:
		refusal.reason = pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
	case codes.Unavailable:
		refusal.reason = pbftv1.RefusalReason_REFUSAL_REASON_NOT_READY
		refusal.retry = time.Second
	}
	return refusal
}

// err returns the refusal as a gRPC status for unary and JSON callers.
func (d coreRefusal) err() error {
	if d.retry > 0 {
		return later(d.code, d.retry, "%s", d.text)
	}
	return status.Error(d.code, d.text)
}

// errNotReady returns the error that explains why the replica is not ordering requests.
func errNotReady(why error) error {
	if errors.As(why, new(permanentError)) {
		return status.Errorf(codes.Unavailable, "the replica no longer orders requests, so ask another one: %v", why)
	}
	return later(codes.Unavailable, time.Second, "this server cannot order requests now: %v", why)
}

// errUnavailable returns the error for a query that the backend could not answer. If the backend returned a gRPC status
// of its own, that status is passed on.
func errUnavailable(ctx context.Context, err error) error {
	// The error is not unwrapped, because a wrapped status comes from another server.
	_, isStatus := err.(interface{ GRPCStatus() *status.Status })
	switch {
	case isStatus && ctx.Err() == nil:
		return err
	case errors.Is(ctx.Err(), context.Canceled):
		return status.Error(codes.Canceled, "the caller cancelled the call")
	case errors.Is(ingress.DismissalReason(ctx), context.DeadlineExceeded):
		return status.Error(codes.DeadlineExceeded, "the deadline passed before the replica answered")
	case ctx.Err() != nil:
		return status.Error(codes.DeadlineExceeded, ingress.DismissalReason(ctx).Error())
	}
	return later(codes.Unavailable, time.Second, "the replica cannot answer now: %v", err)
}

// errUndecided returns the error for a look-up that has reached no verdict.
func errUndecided(ctx context.Context, err error) error {
	if status.Code(err) == codes.NotFound { // That would pass for a verdict.
		err = errBehind
	}
	return errUnavailable(ctx, err)
}

// sendAgain is the only advice for an unknown outcome. A look-up cannot settle a request that is still on its way.
const sendAgain = "send the same request again"

// errUnknown returns the error for a request whose outcome is unknown. Its code is never UNAVAILABLE, on which callers'
// libraries repeat a call by themselves.
func errUnknown(cause error, client string, number uint64) error {
	code := codes.DeadlineExceeded
	what := clip(status.Convert(cause).Message(), maxErrorText)
	switch {
	case errors.Is(cause, context.DeadlineExceeded):
		what = "the deadline passed"
	case errors.Is(cause, context.Canceled):
		code = codes.Canceled
		what = "the caller cancelled the call"
	}

	return status.Errorf(code, "request %d of client %q: %s, so the outcome is unknown; %s",
		number, client, what, sendAgain)
}

var errStopping = errors.New("the server is stopping")

// permanentError is an error that a retry does not fix.
type permanentError struct{ error }

// Permanent marks an error of Backend.Ready from which the replica does not recover by itself, so callers are not
// asked to retry.
func Permanent(err error) error { return permanentError{err} }

// errorBody is the body of every response other than 2xx.
type errorBody struct {
	Code    string            `json:"code"`
	Message string            `json:"message"`
	Details []json.RawMessage `json:"details,omitempty"`
	// Example is a valid body for the route. Unlike one in the message, it can be copied without unescaping its quotes.
	Example json.RawMessage `json:"example,omitempty"`
	// Retry is the body that repeats a request whose identity the server has chosen.
	Retry json.RawMessage `json:"retry,omitempty"`
	// Status is set if the application has refused the operation.
	Status string `json:"status,omitempty"`

	more map[string]json.RawMessage // more holds further fields, which follow the others.
}

// marshal returns the body as a line of JSON.
func (b *errorBody) marshal() []byte {
	text, _ := json.Marshal(b) // This cannot fail for this package's own types.
	if len(b.more) > 0 {
		more, _ := json.Marshal(b.more)
		text[len(text)-1] = ','
		text = append(text, more[1:]...)
	}
	return append(text, '\n')
}

// writeError responds with the error of a service.
func writeError(w http.ResponseWriter, err error) {
	s := status.Convert(err)
	httpCode := runtime.HTTPStatusFromCode(s.Code())
	if s.Code() == codes.OutOfRange { // The number is closed, so no retry can succeed.
		httpCode = http.StatusGone
	}
	if isKeyReused(s) {
		httpCode = http.StatusUnprocessableEntity
	}

	// curl --retry and many HTTP clients repeat a call after 504, but none does after 424.
	unknown, _ := errors.AsType[retryError](err)
	if unknown.unnamed {
		httpCode = http.StatusFailedDependency
	}

	var body errorBody
	if unknown.retry != nil {
		body.Retry, _ = wire.Marshaler{}.Marshal(unknown.retry) // The message was read from JSON.
	}
	refuseWith(w, httpCode, s, body)
}

// refuse responds with an error and the given HTTP status.
func refuse(w http.ResponseWriter, httpCode int, s *status.Status) {
	refuseWith(w, httpCode, s, errorBody{})
}

// refuseWith is like refuse, for a body that already has some of its optional fields.
func refuseWith(w http.ResponseWriter, httpCode int, s *status.Status, body errorBody) {
	if delay := retryDelay(s); delay > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(delay.Seconds()))))
	}
	// HTTP requires a challenge, and some clients hide a response without one.
	if httpCode == http.StatusUnauthorized && w.Header().Get("WWW-Authenticate") == "" {
		w.Header().Set("WWW-Authenticate", `Bearer realm="pbft"`)
	}

	body.Code = rpccode.Code(s.Code()).String()
	body.Message = s.Message()
	for _, d := range s.Proto().GetDetails() {
		j, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(d)
		if err == nil { // Details of unknown types are left out.
			body.Details = append(body.Details, j)
		}
	}
	writeBody(w, httpCode, body.marshal())
}

func writeJSON(w http.ResponseWriter, code int, v any) {
	b, _ := json.Marshal(v) // This cannot fail for this package's own types.
	writeBody(w, code, append(b, '\n'))
}

// writeBody responds with JSON.
func writeBody(w http.ResponseWriter, code int, b []byte) {
	h := w.Header()
	h.Set("Content-Type", "application/json")
	h.Set("Content-Length", strconv.Itoa(len(b)))
	w.WriteHeader(code)
	_, _ = w.Write(b) // The client may have disconnected.
}
