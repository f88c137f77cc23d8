package gateway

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

// This file turns an application's refusal into an error, for the calls of replicas and proxies alike. A call that asks
// for a proof is exempt, because a refusal is worth proving, and its caller judges the result that it has verified.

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
	return kvop.IsRefusal(s.role.application(), op, result)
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

// errRefusedWrite returns the error for a write that was refused. key is its idempotency key, or "".
func (a api) errRefusedWrite(op []byte, e *executedWrite, client, key string, response warnedResponse) error {
	fields := nameOfWrite(client, &e.result)
	if key != "" {
		fields[keyField] = key
		fields["repeated"] = strconv.FormatBool(e.repeated)
	}

	result := e.left()
	if e.result.Tombstone {
		result = idempotency.WholeCharacters(result)
		fields["result_size"] = strconv.FormatUint(e.result.Size, 10)
	}

	what := fmt.Sprintf("request %d of client %q", e.result.Number, client)
	return a.errRefused(what, "GetOutcome", op, result, fields, response)
}

// errRefusedRead returns the error for a read that was refused.
func (a api) errRefusedRead(op, result []byte, response warnedResponse) error {
	return a.errRefused("the read", "POST /v1/read", op, result, map[string]string{}, response)
}

// errRefused returns the error for a refusal of what. source names the call that returns all of a long result.
func (a api) errRefused(
	what, source string, op, result []byte, fields map[string]string, response warnedResponse,
) error {
	text := fmt.Sprintf("the application has refused %s: %s", what, quoteResult(result))
	if len(result) > maxDetailResult && !a.json {
		text += fmt.Sprintf("; %s returns all %d bytes of the result", source, len(result))
	}
	if unmet := kvop.Unmet(a.role.application(), op, result); unmet != "" {
		text += "; " + clip(unmet, maxQuotedResult)
	}
	if warning := response.GetWarning(); warning != "" {
		text += "; " + warning
	}

	// A JSON caller finds all of this in the fields of the response.
	info := &errdetails.ErrorInfo{Reason: statusRefused, Domain: "pbft"}
	if !a.json {
		addResult(fields, result)
		info.Metadata = fields
	}

	err := withDetails(codes.FailedPrecondition, clip(text, maxErrorText), info)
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
