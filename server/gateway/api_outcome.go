package gateway

import (
	"context"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// signsOutcomes reports whether the cluster signs SUBJECT_OUTCOME and SUBJECT_PROGRESS. A client without a key can be
// forgotten, so none of its numbers is closed for good.
func (s *Server) signsOutcomes() bool {
	return s.auth != nil && s.config().RulesVersion >= signedanswer.OutcomesSince
}

// mayAskOutcome is the part of mayAsk for those two subjects.
func (s *Server) mayAskOutcome(ctx context.Context, in *pbftv1.ProveRequest) error {
	switch {
	case !s.signsOutcomes():
		return invalid("subject", "%v needs clients with keys, and rules version %d: see docs/upgrade.md",
			in.GetSubject(), signedanswer.OutcomesSince)
	case in.GetSubject() == pbftv1.Subject_SUBJECT_OUTCOME:
		return s.maySee(ctx, signedanswer.ParseOutcomeQuery(in.GetOp()).Client)
	}
	return s.maySee(ctx, string(in.GetOp()))
}

// addOutcome adds the fields for programs that share a client id to the response for an executed request. It makes
// only one attempt, because the caller can also ask for the outcome by itself.
func (s *Server) addOutcome(ctx context.Context, out *pbftv1.SubmitResponse) {
	if !s.signing.callers.take(ctx, turnOwner(ctx, "")) {
		return
	}

	q := message.FetchSignature{
		Subject: int32(pbftv1.Subject_SUBJECT_OUTCOME), Caller: request.NameOf(out.GetClient()), Batch: out.GetN(),
		Op: signedanswer.OutcomeQuery{Client: out.GetClient(), Number: out.GetNumber()}.Op(),
	}

	// The receipt is being gathered at the same time, and the call's load is not safe for concurrent use. An outcome is
	// small, so it is left uncounted.
	ctx = context.WithValue(ctx, loadKey{}, nil)
	if draft, err := s.signing.gather(ctx, q, readTimeout+readTrips*s.backend.RoundTrip()); err == nil {
		out.Outcome = draft.Answer
		out.Next = new(draft.Next)
	}
}
