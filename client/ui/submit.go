package ui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"
	"unicode/utf8"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	maxOperation  = 64 << 10         // maxOperation bounds what the form accepts, in bytes.
	maxShown      = 2 << 10          // maxShown is the number of bytes of an operation or a result that are shown.
	maxTitle      = 60               // maxTitle is the number of bytes of an operation that a diagram quotes.
	submitTimeout = 30 * time.Second // submitTimeout leaves room for a few view changes.
)

// A submission is the outcome of a request from the form.
type submission struct {
	Batch  uint64 `json:"batch"`
	Result string `json:"result"`
	// Refused is set if the application has refused the operation.
	Refused bool `json:"refused"`
}

// postSubmit orders the body of the request as an operation. The parameter "name" is its idempotency key, which the
// browser leaves empty only if the cluster has no such keys.
func (s *Server) postSubmit(r *http.Request) (any, error) {
	operation, err := io.ReadAll(io.LimitReader(r.Body, maxOperation+1))
	if err != nil {
		return nil, err
	}
	if len(operation) > maxOperation {
		return nil, failure{
			status: http.StatusRequestEntityTooLarge,
			text: fmt.Sprintf(
				"The form accepts operations of up to %d bytes, but this one has %d. Use “pbft submit” for larger ones.",
				maxOperation, max(r.ContentLength, int64(len(operation)))),
		}
	}

	name := r.URL.Query().Get("name")
	ctx, cancel := context.WithTimeout(r.Context(), submitTimeout)
	defer cancel()
	result, err := s.timed(ctx, operation, func(ctx context.Context, operation []byte) (pbftclient.Result, error) {
		return s.submitShared(ctx, name, operation)
	})
	if err != nil {
		return nil, explainFailure(err, name != "")
	}

	// Fetch the traces now, because a busy cluster would discard them before the browser could ask.
	s.traces.merge(result.N, askForTraces(ctx, s.watcher.snapshot(), result.N, 0))
	return s.submissionOf(operation, &result)
}

// submissionOf describes an operation's result. It fails if nothing is left to tell a success from a refusal.
func (s *Server) submissionOf(operation []byte, result *pbftclient.Result) (submission, error) {
	value := result.Value
	if result.Gone {
		value = result.Beginning
	}
	if result.Gone && len(value) == 0 {
		return submission{}, failure{
			status: http.StatusGone,
			text: fmt.Sprintf("It was executed in batch %d, but the replicas did not keep its result of %d bytes, "+
				"so the application may have refused it.", result.N, result.Size),
		}
	}

	out := submission{Batch: result.N, Refused: kvop.IsRefusal(s.watcher.application(), operation, value)}
	_, out.Result = s.describe(operation, value)
	if result.Gone {
		out.Result += fmt.Sprintf("… (the replicas kept no more of its %d bytes)", result.Size)
	}
	return out, nil
}

// submitShared orders an operation under the key's client id, which other programs may be using at the same time. If
// the operation has a name, it is executed only once.
func (s *Server) submitShared(ctx context.Context, name string, operation []byte) (r pbftclient.Result, err error) {
	id := s.client.ID()
	if s.hasKey() && id == request.AdminClient {
		if name == "" {
			return s.client.SubmitAsAdmin(ctx, operation)
		}
		if id, err = s.client.AdminID(ctx); err != nil {
			return r, err
		}
	}

	session, err := s.client.Session(id)
	if err != nil {
		return r, err
	}

	if name == "" {
		shared, err := private.Of(session).SubmitShared(ctx, operation)
		return pbftclient.Result(shared), err
	}
	return session.SubmitOnce(ctx, name, operation)
}

// Submit orders an operation under a client id that no other program uses. Unlike the requests of other clients, the
// request appears in the diagrams with the times at which it was sent and at which its replies arrived.
func (s *Server) Submit(ctx context.Context, id string, operation []byte) error {
	session, err := s.client.Session(id)
	if err == nil {
		_, err = s.timed(ctx, operation, session.Submit)
	}
	return err
}

func (s *Server) timed(
	ctx context.Context, operation []byte, submit func(context.Context, []byte) (pbftclient.Result, error),
) (pbftclient.Result, error) {
	began := now()
	result, err := submit(ctx, operation)
	if err == nil && !result.Repeated { // The times of a repeat are not those of the request that was executed.
		text, _ := s.describe(operation, result.Value)
		s.stopwatch.submitted(ownRequest{batch: result.N, number: result.Number, began: began,
			op: escape.Clip(text, maxTitle), answer: answerOf(result.Number, result.Value)})
	}
	return result, err
}

// explainFailure says whether a request that failed may have been executed. The status 504 tells the browser to send it
// again, so only a named request gets it.
func explainFailure(err error, named bool) error {
	var refused *pbftclient.RefusedError
	var unknown *pbftclient.UnknownError
	switch {
	case errors.As(err, &refused):
		return failure{
			status: http.StatusUnprocessableEntity,
			text:   "The replicas did not accept the request: " + quote(refused.Message),
		}
	case errors.Is(err, pbftclient.ErrNotSent):
		return failure{
			status: http.StatusServiceUnavailable,
			text:   "The request was not sent, because too few replicas answer.",
		}
	case errors.As(err, &unknown) && named:
		return failure{status: http.StatusGatewayTimeout, text: "The request may still be executed."}
	case errors.As(err, &unknown):
		return failure{
			status: http.StatusFailedDependency,
			text: fmt.Sprintf("The page has stopped waiting, but the request may still be "+
				"executed. Before you send it again, run “pbft outcome %s %d --session %d --since %d”.",
				quote(escape.ShellWord(unknown.Client)), unknown.Number, unknown.Session, unknown.Since),
		}
	}
	return err
}

// describe turns an operation and its result into text.
func (s *Server) describe(operation, result []byte) (opText, resultText string) {
	if s.watcher.application() == "etcd" { // Its operations and results are binary.
		a, b, ok := op.Describe(operation, result)
		if ok {
			operation = []byte(a)
			result = []byte(b)
		}
	}
	return show(operation), show(result)
}

// show returns the beginning of some bytes, as text with visible escapes or, if they are not UTF-8, in hexadecimal.
func show(b []byte) string {
	text := escape.Printable(escape.Clip(string(b[:min(len(b), maxShown+1)]), maxShown))
	limit := maxShown
	if !utf8.Valid(b) {
		limit = maxShown / 8
		text = fmt.Sprintf("0x%x", b[:min(len(b), limit)])
	}
	if len(b) > limit {
		text += fmt.Sprintf(" (%d bytes in all)", len(b))
	}
	return text
}

// hasKey reports whether the page's client signs its requests.
func (s *Server) hasKey() bool { return s.o.Client.Key != nil || s.o.Client.Signer != nil }
