package api

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"unicode/utf8"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
)

// This file turns an application's refusal into an error, for the calls of replicas and proxies alike.

// statusRefused is the status of a refusal in JSON, and the reason in its ErrorInfo.
const statusRefused = "REFUSED"

// gRPC sends an error in trailers, of which common clients accept only 8 KiB. They hold the message twice, once with up
// to three characters for each byte.
const (
	maxQuotedResult = 256  // maxQuotedResult is how much of a result the message quotes.
	maxDetailResult = 1024 // maxDetailResult is how much of it the ErrorInfo holds.
)

// refuses reports whether a result, or its beginning, says that the application has refused an operation.
func (s *Server) refuses(op, result []byte) bool {
	return kvop.IsRefusal(s.backend.Application(), op, result)
}

// A refusedError says that the application has refused the operation of a call.
type refusedError struct {
	status   *status.Status
	response proto.Message // response is what the call would have returned. JSON callers get it with the error.
}

func (r refusedError) Error() string { return r.status.Err().Error() }

// GRPCStatus returns the status that gRPC sends.
func (r refusedError) GRPCStatus() *status.Status { return r.status }

// A warnedResponse is the response to a write or a read.
type warnedResponse interface {
	proto.Message
	GetWarning() string
}

// errRefusedWrite returns the error for a write that was refused.
func (s *Server) errRefusedWrite(ctx context.Context, w *Write, e *Execution, response warnedResponse) error {
	fields := nameOfWrite(e.Client, &e.Result)
	if w.Key != "" {
		fields[keyField] = w.Key
		fields["repeated"] = strconv.FormatBool(e.Repeated)
	}

	result := e.left()
	if e.Result.Tombstone {
		result = idempotency.WholeCharacters(result)
		fields["result_size"] = strconv.FormatUint(e.Result.Size, 10)
	}

	what := fmt.Sprintf("request %d of client %q", e.Result.Number, e.Client)
	return s.errRefused(ctx, what, "GetOutcome", w.GetOp(), result, fields, response)
}

// errRefusedRead returns the error for a read that was refused.
func (s *Server) errRefusedRead(ctx context.Context, op, result []byte, response warnedResponse) error {
	return s.errRefused(ctx, "the read", "POST /v1/read", op, result, map[string]string{}, response)
}

// errRefused returns the error for a refusal of what. source names the call that returns all of a long result.
func (s *Server) errRefused(
	ctx context.Context, what, source string, op, result []byte, fields map[string]string, response warnedResponse,
) error {
	text := fmt.Sprintf("the application has refused %s: %s", what, quoteResult(result))
	if len(result) > maxDetailResult && !isJSONCall(ctx) {
		text += fmt.Sprintf("; %s returns all %d bytes of the result", source, len(result))
	}
	if unmet := kvop.Unmet(s.backend.Application(), op, result); unmet != "" {
		text += "; " + clip(unmet, maxQuotedResult)
	}
	if warning := response.GetWarning(); warning != "" {
		text += "; " + warning
	}

	// A JSON caller finds all of this in the fields of the response.
	info := &errdetails.ErrorInfo{Reason: statusRefused, Domain: "pbft"}
	if !isJSONCall(ctx) {
		addResult(fields, result)
		info.Metadata = fields
	}

	err := WithDetails(codes.FailedPrecondition, clip(text, maxErrorText), info)
	return refusedError{status: status.Convert(err), response: response}
}

// quoteResult returns the beginning of a result in a form that is safe for a terminal.
func quoteResult(result []byte) string {
	beginning := result[:min(len(result), maxQuotedResult+utf8.UTFMax)]
	return clip(escape.Printable(string(beginning)), maxQuotedResult)
}

// addResult adds as much of a result as fits to the metadata of an ErrorInfo.
func addResult(fields map[string]string, result []byte) {
	if len(result) > maxDetailResult {
		fields["result_size"] = strconv.Itoa(len(result))
		result = idempotency.WholeCharacters(result[:maxDetailResult])
	}

	if utf8.Valid(result) {
		fields["result"] = string(result)
	} else {
		fields["result_base64"] = base64.StdEncoding.EncodeToString(result)
	}
}

// write responds to a JSON caller with the fields of an error, followed by those of the response.
func (r refusedError) write(ctx context.Context, w http.ResponseWriter) {
	// None of this can fail, because the response is a message of this project.
	response, _ := resultAsObject(ctx, r.response)
	text, _ := lines{}.Marshal(response)
	var fields map[string]json.RawMessage
	_ = json.Unmarshal(text, &fields)

	delete(fields, "status")
	refuseWith(w, http.StatusPreconditionFailed, r.status, errorBody{Status: statusRefused, more: fields})
}

// errLogHasNoReads takes the place of ErrNotARead, whose advice would append the read to the log.
var errLogHasNoReads = status.Error(codes.FailedPrecondition, "the operation is not a read, because the application "+
	`"log" has none, so it was not executed; for a key-value store, create a cluster with "pbftd init DIR --app kv"`)

// notARead returns the error for an operation that was sent as a read, but would write.
func (s *Server) notARead() error {
	if s.backend.Application() == "log" {
		return errLogHasNoReads
	}
	return ErrNotARead
}

// WithRemedy returns a response's warning, which may be nil, extended by any remedy for a result of kv. The application
// cannot give that advice itself, because its results are frozen.
func (s *Server) WithRemedy(warning *string, op, result []byte) *string {
	remedy := kvop.Remedy(op, result)
	switch {
	case remedy == "" || !s.HostsKV():
		return warning
	case warning != nil:
		return new(remedy + "; " + *warning)
	}
	return &remedy
}
