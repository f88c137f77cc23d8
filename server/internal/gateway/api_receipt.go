package gateway

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxReceipts is the maximum number of receipts that a replica signs per second. Each one may have to read a batch from
// disk, which holds up execution.
const maxReceipts = 100

// recentBatches is the number of batches for which a request's proof costs no more than it would have at the time of
// the write. Those proofs do not count against maxReceipts, because a proxy needs one for each write that asks for it.
const recentBatches = 128

var errNoKeys = status.Error(codes.FailedPrecondition,
	"the replicas have no keys, so their signatures prove nothing: see nodes[].key in the configuration")

// GetReceipt returns this replica's signed statement of an executed request's outcome.
func (a handlers) GetReceipt(ctx context.Context, in *pbftv1.GetReceiptRequest) (*pbftv1.GetReceiptResponse, error) {
	if err := api.CheckNumber("number", in.GetNumber()); err != nil {
		return nil, err
	}
	if err := a.maySee(ctx, in.GetClient()); err != nil {
		return nil, err
	}
	if !a.config().Keyed() {
		return nil, errNoKeys
	}

	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	owner := turnOwner(ctx, in.GetClient())
	if !a.receipts.take(ctx, owner) {
		return nil, api.Later(codes.ResourceExhausted, time.Second/maxReceipts,
			"this replica signs at most %d receipts per second", maxReceipts)
	}

	receipt, result, err := a.backend.Receipt(ctx, owner, in.GetClient(), in.GetNumber())
	switch {
	case err != nil:
		return nil, api.Unavailable(ctx, err)
	case result.Status == request.StatusNotExecuted:
		if err := request.CheckNotRevocationID(in.GetClient()); err != nil {
			return nil, api.Invalid("client", "%v", err)
		}
		return nil, status.Errorf(codes.NotFound, "request %d of client %q has not been executed yet",
			in.GetNumber(), in.GetClient())
	case result.Status != request.StatusOK:
		return nil, a.port.OutcomeError(ctx, &result, in.GetClient())
	}
	return &pbftv1.GetReceiptResponse{Receipt: receipt}, nil
}

// batchOf returns the batch that has executed a request, which the caller must be allowed to see. It looks for the
// batch in the history unless it is recent.
func (s *Server) batchOf(ctx context.Context, client string, number uint64) (n uint64, recent bool, err error) {
	// Lookup catches up if it must, as when the caller has had its result from faster replicas.
	_, _, result, err := s.backend.Lookup(ctx, client, 0, number)
	if err == nil && result.Status == request.StatusOK {
		if _, _, last, err := s.backend.ClientInfo(ctx, ""); err == nil && last-result.N < recentBatches {
			return result.N, true, nil
		}
	}

	found, err := handlers{Server: s}.GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: client, Number: number})
	return found.GetReceipt().GetN(), false, err
}

// checkReceiptKept returns an error if a request's recent batch has left the history for good. The caller would
// otherwise keep asking for a proof that can never come.
func (s *Server) checkReceiptKept(ctx context.Context, client string, number uint64) error {
	_, err := handlers{Server: s}.GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: client, Number: number})
	if status.Code(err) != codes.OutOfRange {
		return nil
	}
	return err
}

// signsOutcomes reports whether the cluster signs SUBJECT_OUTCOME and SUBJECT_PROGRESS. A client without a key can be
// forgotten, so none of its numbers is closed for good.
func (s *Server) signsOutcomes() bool {
	return s.auth != nil && s.config().RulesVersion >= signedanswer.OutcomesSince
}

// mayAskOutcome is the part of mayAsk for those two subjects.
func (s *Server) mayAskOutcome(ctx context.Context, in *pbftv1.ProveRequest) error {
	switch {
	case !s.signsOutcomes():
		return api.Invalid("subject", "%v needs clients with keys, and rules version %d: see docs/upgrade.md",
			in.GetSubject(), signedanswer.OutcomesSince)
	case in.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME:
		return s.maySee(ctx, signedanswer.ParseOutcomeQuery(in.GetOp()).Client)
	}
	return s.maySee(ctx, string(in.GetOp()))
}

// addOutcome adds the fields for programs that share a client id to an execution. It makes only one attempt, because
// the caller can also ask for the outcome by itself.
func (s *Server) addOutcome(ctx context.Context, out *api.Execution) {
	if !s.signing.callers.take(ctx, turnOwner(ctx, "")) {
		return
	}

	q := message.FetchSignature{
		Subject: int32(pbftv1.Subject_SUBJECT_OUTCOME), Caller: request.NameOf(out.Client), Batch: out.Result.N,
		Op: signedanswer.OutcomeQuery{Client: out.Client, Number: out.Result.Number}.Op(),
	}

	// The receipt is being gathered at the same time, and the call's load is not safe for concurrent use. An outcome is
	// small, so it is left uncounted.
	ctx = api.Uncounted(ctx)
	if draft, err := s.signing.gather(ctx, q, readTimeout+readTrips*s.backend.RoundTrip()); err == nil {
		out.Outcome = draft.Answer
		out.Next = new(draft.Next)
	}
}
