package api

import (
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// AnswerOrder returns the response to a call of Order, given how its write has ended. Without an execution and an
// error, the write has been accepted.
func (s *Server) AnswerOrder(
	ctx context.Context, in *pbftv1.OrderRequest, w *Write, e *Execution, err error,
) (*pbftv1.OrderResponse, error) {
	confirmKey(ctx, w, e)
	if w.Unnamed && w.Key == "" {
		client, _ := strconv.ParseUint(w.GetClient(), 10, 64) // It is empty if the request was never sent.
		in.Id = []uint64{client, w.GetNumber()}
		in.Session = &w.Session
		in.Since = w.Since
	}
	if err != nil {
		return nil, adviseRetry(ctx, err, w, in)
	}

	// A caller that has no result yet needs the whole identity, in case no reply arrives.
	if e == nil {
		return &pbftv1.OrderResponse{
			Id: in.GetId(), Status: accepted, Index: new(uint32(s.o.Index)), Session: in.Session, Since: in.Since,
		}, nil
	}

	s.judge(w.GetOp(), e)
	if e.isBlank() {
		return nil, errResultGone(e)
	}

	out := s.executedOrder(e)
	out.Id = in.GetId()
	value, _ := e.value()
	out.Warning = s.WithRemedy(out.Warning, w.GetOp(), value)
	if w.Key != "" {
		out.IdempotencyKey = &w.Key
		out.Repeated = &e.Repeated

		// The first execution may have come from a caller of another API, whose id is no number.
		if client, err := strconv.ParseUint(e.Client, 10, 64); err == nil && w.Unnamed {
			out.Id = []uint64{client, e.Result.Number}
		}
		nameFirstWrite(out, e)
	}
	if e.refused {
		return nil, s.errRefusedWrite(ctx, w, e, out)
	}

	// A write with a key has waited, because only the outcome shows whether the call is a repeat or must be refused.
	if w.Key != "" && in.ClientUrl != nil && !e.Unposted {
		out.Status = accepted
		out.Index = new(uint32(s.o.Index))
	}
	return out, nil
}

// accepted is the status of a call whose effect is still to come.
const accepted = "ACCEPTED"

// AnswerSubmit is like AnswerOrder, for Submit.
func (s *Server) AnswerSubmit(ctx context.Context, w *Write, e *Execution, err error) (*pbftv1.SubmitResponse, error) {
	confirmKey(ctx, w, e)
	if err != nil {
		return nil, adviseRetry(ctx, err, w, w.SubmitRequest)
	}

	s.judge(w.GetOp(), e)
	if e.isBlank() && !s.judgesForItself(w) {
		return nil, errResultGone(e)
	}

	out := &pbftv1.SubmitResponse{
		Client: e.Client, Session: e.Session, Number: e.Result.Number, Status: pbftv1.ReplyStatus_REPLY_STATUS_OK,
		N: e.Result.N, View: s.backend.View(), Replicas: e.Replicas,
		Tombstone: tombstoneOf(&e.Result), ResultBeginning: e.Beginning,
		Receipt: e.Receipt, Outcome: e.Outcome, Next: e.Next,
	}
	out.Result, _ = e.value()
	if w.GetKind() != pbftv1.RequestKind_REQUEST_KIND_READ { // A read can simply be repeated.
		out.Warning = e.warning()
	}
	out.Warning = s.WithRemedy(out.Warning, w.GetOp(), out.GetResult())
	if w.Key != "" {
		out.IdempotencyKey = &w.Key
		out.Repeated = &e.Repeated
	}

	if e.refused && !s.judgesForItself(w) {
		return nil, s.errRefusedWrite(ctx, w, e, out)
	}
	return out, nil
}

// judgesForItself reports whether a write is sent as the libraries send theirs. They believe no error of a single
// server, so they need the proof of a refusal or of a tombstone as a success, and read the outcome from that.
func (s *Server) judgesForItself(w *Write) bool {
	return w.GetProve() && !w.Unnamed && (len(w.GetSignature()) > 0 || !s.backend.Config().Signed())
}

// nameFirstWrite adds a warning to the response to a repeat whose field id would not lead to the receipt.
func nameFirstWrite(out *pbftv1.OrderResponse, first *Execution) {
	id := out.GetId()
	if len(id) == 2 && strconv.FormatUint(id[0], 10) == first.Client && id[1] == first.Result.Number {
		return
	}

	warning := fmt.Sprintf("the field id does not name this write, which was executed as request %d of client %q",
		first.Result.Number, first.InCluster)
	if out.Warning != nil {
		warning = out.GetWarning() + "; " + warning
	}
	out.Warning = &warning
}

// executedOrder returns the response of POST /request for an executed request, without its id.
func (s *Server) executedOrder(e *Execution) *pbftv1.OrderResponse {
	out := &pbftv1.OrderResponse{
		Status: resultGone, Seq: proto.Uint64(e.Result.N), View: proto.Uint64(s.backend.View()), Warning: e.warning(),
		Receipt: e.Receipt,
	}
	if value, ok := e.value(); ok {
		out.Status = e.Result.Status.String()
		out.Result, out.ResultBase64 = textOrBase64(value)
	}
	if len(e.Beginning) > 0 {
		out.ResultBeginning, out.ResultBeginningBase64 = textOrBase64(idempotency.WholeCharacters(e.Beginning))
	}
	return out
}

// tombstoneOf returns the tombstone of a result of which only the digest is left, and otherwise nil.
func tombstoneOf(r *request.Result) *pbftv1.Tombstone {
	if !r.Tombstone {
		return nil
	}
	return &pbftv1.Tombstone{Digest: r.Digest[:], Size: r.Size}
}

// textOrBase64 returns a result as text if it is valid UTF-8, and otherwise in base64.
func textOrBase64(result []byte) (text, encoded *string) {
	text, binary := textOrBytes(result)
	if binary != nil {
		encoded = new(base64.StdEncoding.EncodeToString(binary))
	}
	return text, encoded
}

// resultGone is the status in POST /request of a write whose result is gone, and the reason in errResultGone's details.
const resultGone = "RESULT_GONE"

// judge decides whether the application has refused a write, by what is left of its result. A write whose result the
// replicas have not kept succeeds only if what is left shows that it was not refused.
func (s *Server) judge(op []byte, e *Execution) {
	// The receipt comes from the history, which may have a result that the client table has dropped.
	if e.Result.Tombstone && e.Receipt != nil && e.Receipt.GetTombstone() == nil {
		e.Result = signedanswer.ResultIn(e.Receipt)
		e.Beginning = nil
	}

	e.refused = s.refuses(op, e.left())
}

// isBlank reports whether nothing is left that could tell a refusal from a success.
func (e *Execution) isBlank() bool { return e.Result.Tombstone && len(e.Beginning) == 0 }

// left returns the result, or else its beginning.
func (e *Execution) left() []byte {
	if e.Result.Tombstone {
		return e.Beginning
	}
	return e.Result.Value
}

// value returns what the caller gets as the result, and reports whether there is any.
func (e *Execution) value() ([]byte, bool) {
	if !e.Result.Tombstone {
		return e.Result.Value, true
	}
	if !e.refused { // A stored value may begin with ERROR too.
		return nil, false
	}

	abridged := idempotency.Abridged(e.Beginning)
	return abridged, abridged != nil
}

// warning returns what the caller must know in order to read the answer correctly, or nil.
func (e *Execution) warning() *string {
	var texts []string
	if e.isBlank() {
		texts = append(texts, idempotency.ExplainGone)
	} else if e.Result.Tombstone {
		texts = append(texts, idempotency.ExplainBeginning)
	}
	if e.Repeated && e.refused {
		texts = append(texts, idempotency.ExplainReplayed)
	}

	if len(texts) == 0 {
		return nil
	}
	return new(strings.Join(texts, "; "))
}

// errResultGone returns the error for an execution that is blank. Its code is that of an expired request, which callers
// know not to send again, and which neither curl --retry nor a load balancer repeats.
func errResultGone(e *Execution) error {
	client, r := e.Client, &e.Result
	info := &errdetails.ErrorInfo{Reason: resultGone, Domain: "pbft", Metadata: nameOfWrite(client, r)}
	text := fmt.Sprintf("request %d of client %q, in batch %d: %s", r.Number, client, r.N, idempotency.ExplainGone)
	return WithDetails(codes.OutOfRange, text, info)
}

// nameOfWrite returns the metadata that names an executed write in an ErrorInfo.
func nameOfWrite(client string, r *request.Result) map[string]string {
	return map[string]string{
		"client": client, "number": strconv.FormatUint(r.Number, 10), "n": strconv.FormatUint(r.N, 10),
	}
}

// A retryError says that the outcome of a request with an automatic identity is unknown.
type retryError struct {
	error
	retry   proto.Message // retry, if set, is the call that repeats the request. JSON callers get it with the error.
	unnamed bool          // unnamed is set if the call did not name its request, so that a repeat is a second write.
}

// GRPCStatus returns the status that gRPC sends.
func (e retryError) GRPCStatus() *status.Status { return status.Convert(e.error) }

// adviseRetry adds a request's automatic identity to an error that leaves its outcome unknown. It returns any other
// error unchanged. retry is the caller's message with that identity filled in.
func adviseRetry(ctx context.Context, err error, in *Write, retry proto.Message) error {
	// The caller of a cancelled call may still be listening, for example if it has closed only its half of a connection.
	code := status.Code(err)
	isUnknown := code == codes.DeadlineExceeded || code == codes.Canceled
	if !isUnknown || in.Key != "" || !request.IsAutomatic(in.GetClient()) {
		return err
	}

	fields := map[string]string{
		"client":  in.GetClient(),
		"number":  strconv.FormatUint(in.GetNumber(), 10),
		"session": strconv.FormatUint(in.GetSession(), 10),
		"since":   strconv.FormatUint(in.GetSince(), 10),
	}

	// In most languages, trailers are easier to read than the details of a status.
	trailer := metadata.MD{}
	for name, value := range fields {
		trailer.Set("pbft-"+name, value)
	}
	_ = grpc.SetTrailer(ctx, trailer) // This fails only if the caller has left.
	fields["client_in_cluster"] = cmp.Or(in.InCluster, in.GetClient())

	advice := "post the body in the field retry of this response"
	if !isJSONCall(ctx) {
		advice = fmt.Sprintf("send the operation with client %s, number %d, session %d and since %d",
			in.GetClient(), in.GetNumber(), in.GetSession(), in.GetSince())
	}

	// The usual advice would be harmful here, because the same call would get another identity.
	cause := strings.Replace(status.Convert(err).Message(), SendAgain, "retry it only under this identity", 1)
	text := fmt.Sprintf("%s. To do that, %s. A call without this identity would be a second write.", cause, advice)

	info := &errdetails.ErrorInfo{Reason: "OUTCOME_UNKNOWN", Domain: "pbft", Metadata: fields}
	return retryError{error: WithDetails(codes.DeadlineExceeded, text, info), retry: retry, unnamed: in.Unnamed}
}
