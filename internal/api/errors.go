package api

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

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/net/ingress"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/wire"
)

// WithDetails builds a status error. It leaves out details that cannot be encoded, which does not happen with the types
// used here.
func WithDetails(code codes.Code, text string, details ...protoadapt.MessageV1) error {
	s := status.New(code, text)
	if d, err := s.WithDetails(details...); err == nil {
		s = d
	}
	return s.Err()
}

// clip truncates s if it is longer than most bytes, and marks the cut with an ellipsis.
func clip(s string, most int) string { return escape.Clip(s, most) }

// Invalid returns INVALID_ARGUMENT for one field.
func Invalid(field, format string, args ...any) error {
	return Violation(codes.InvalidArgument, field, fmt.Sprintf(format, args...))
}

// maxErrorText limits the length of error messages, because they quote the caller's values and are sent in a header.
const maxErrorText = 1024

// Violation returns an error about one field of the request.
func Violation(code codes.Code, field, text string) error {
	text = clip(text, maxErrorText)
	return WithDetails(code, field+": "+text, &errdetails.BadRequest{
		FieldViolations: []*errdetails.BadRequest_FieldViolation{{Field: field, Description: text}},
	})
}

// Later returns a temporary error: the caller should retry after d.
func Later(code codes.Code, d time.Duration, format string, args ...any) error {
	return WithDetails(code, fmt.Sprintf(format, args...), &errdetails.RetryInfo{RetryDelay: durationpb.New(d)})
}

// RetryDelay returns how long a temporary error asks the caller to wait, or 0.
func RetryDelay(s *status.Status) time.Duration {
	for _, d := range s.Details() {
		if info, ok := d.(*errdetails.RetryInfo); ok {
			return info.GetRetryDelay().AsDuration()
		}
	}
	return 0
}

// ABatch is roughly the time that a batch takes. It is the retry delay for a client whose window is full. Such a client
// may merely be ahead of this replica, because it moves on as soon as f+1 others have answered.
const ABatch = 10 * time.Millisecond

// NotReady returns the error that explains why the replica is not ordering requests.
func NotReady(why error) error {
	if errors.As(why, new(permanentError)) {
		return status.Errorf(codes.Unavailable, "the replica no longer orders requests, so ask another one: %v", why)
	}
	return Later(codes.Unavailable, time.Second, "this server cannot order requests now: %v", why)
}

// Unavailable returns the error for a query that the backend could not answer. If the backend returned a gRPC status
// of its own, that status is passed on.
func Unavailable(ctx context.Context, err error) error {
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
	return Later(codes.Unavailable, time.Second, "the replica cannot answer now: %v", err)
}

// SendAgain is the only advice for an unknown outcome. A look-up cannot settle a request that is still on its way.
const SendAgain = "send the same request again"

// Unknown returns the error for a request whose outcome is unknown. Its code is never UNAVAILABLE, on which callers'
// libraries repeat a call by themselves.
func Unknown(cause error, client string, number uint64) error {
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
		number, client, what, SendAgain)
}

// ErrStopping is why a call has been ended early.
var ErrStopping = errors.New("the server is stopping")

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
	if delay := RetryDelay(s); delay > 0 {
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

// permanentError is an error that a retry does not fix.
type permanentError struct{ error }

// Permanent marks an error of Backend.Ready from which the server does not recover by itself, so callers are not
// asked to retry.
func Permanent(err error) error { return permanentError{err} }

// NotSent returns the error for a request that has failed before it was sent.
func NotSent(ctx context.Context, err error) error {
	if code := status.Code(err); code == codes.Unauthenticated || code == codes.InvalidArgument {
		return err
	}

	reason := status.Convert(err).Message()
	if ctx.Err() != nil {
		reason = "the cluster is too busy, or too few replicas answer"
	}
	return Later(codes.Unavailable, MinOverloadPause, "the request was not sent, so it is safe to repeat: %s", reason)
}

// NoProof returns the error for an executed request whose receipt could not be had. The cause may be UNAVAILABLE,
// which would tell the caller that the request was not ordered.
func NoProof(e *Execution, cause error) error {
	return status.Errorf(codes.DeadlineExceeded, "request %d of client %q was executed, but has no proof yet, "+
		"so send the same request again: %s", e.Result.Number, e.Client, status.Convert(cause).Message())
}

// IsUnknowable reports whether a question about the past has failed for good, because the history lacks the answer or
// the cluster does not answer such questions.
func IsUnknowable(err error) bool {
	switch status.Code(err) {
	case codes.OutOfRange, codes.InvalidArgument, codes.FailedPrecondition, codes.Unimplemented:
		return true
	default:
		return false
	}
}

// DiskService is the name under which gRPC's health service says whether a server refuses writes to save disk space.
const DiskService = "disk_space"

// LowDisk is the error of a server that could have requests ordered, but has to save disk space.
type LowDisk struct{ Reason string }

func (e LowDisk) Error() string { return e.Reason }

// ErrLowDisks is the error of a server that refuses writes because a disk is low, and too few running voters have
// enough free space to form a quorum.
var ErrLowDisks error = LowDisk{Reason: `the cluster refuses new writes, because too many replicas are low on disk ` +
	`space or down; "pbft status" shows which ones (see docs/operations.md#a-full-disk)`}

// IsLowDisk reports whether err is a [LowDisk].
func IsLowDisk(err error) bool {
	_, low := errors.AsType[LowDisk](err)
	return low
}

// RefusesKind reports whether err, a backend's reason for not accepting requests, applies to a request of the given
// kind. Administration is exempt from low disks, because it may take a vote to stop whatever is filling them. A server
// that has room also orders reads, which is rarely necessary.
func RefusesKind(err error, kind request.Kind) bool {
	if !IsLowDisk(err) {
		return err != nil
	}

	exempt := kind == request.KindConfig || (kind == request.KindRead && errors.Is(err, ErrLowDisks))
	return !exempt
}
