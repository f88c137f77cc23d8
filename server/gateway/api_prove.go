package gateway

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// proofAttempts is how many times signatures are gathered. An attempt can race with a write or with a new epoch.
	proofAttempts = 5
)

// Prove returns an answer or a receipt that enough replicas have signed.
func (a api) Prove(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()

	switch {
	case len(in.GetNonce()) != signedanswer.NonceSize:
		return nil, invalid("nonce", "has %d bytes, but must have %d random ones", len(in.GetNonce()), signedanswer.NonceSize)
	case len(in.GetOp()) > message.MaxReadBytes:
		return nil, status.Errorf(codes.FailedPrecondition,
			"the operation has %d bytes, but the limit without ordering is %d: order it", len(in.GetOp()), message.MaxReadBytes)
	}
	return a.role.proveQuestion(ctx, in)
}

func (r replicaRole) proveQuestion(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	a := api{Server: r.s}
	if !r.canProve() && (a.signing.drafter == nil || !signedanswer.IsForMirrors(in.GetSubject())) {
		return nil, errNoKeys
	}

	ctx, err := a.withQuestionToken(ctx, in)
	if err == nil {
		err = a.mayAsk(ctx, in)
	}
	if err != nil {
		return nil, err
	}

	// The signers of a receipt are told which batch executed the request, so this replica finds its own receipt first.
	// It catches up, because the caller may have had its result from faster replicas.
	var found *pbftv1.GetReceiptResponse
	if signedanswer.IsReceipt(in.GetSubject()) {
		a.refresh(ctx)
		found, err = a.GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: string(in.GetOp()), Number: in.GetNumber()})
		if err != nil {
			return nil, err
		}
	}

	out, err := a.prove(ctx, in, found.GetReceipt().GetN())
	if err != nil {
		return nil, errUnavailable(ctx, err)
	}

	out.ServiceIds = a.serviceIDs(ctx, in)

	// The right may have been revoked during the wait.
	return out, a.mayAsk(ctx, in)
}

// withQuestionToken returns a context whose caller is the signer of a question's token, if it has one.
func (s *Server) withQuestionToken(ctx context.Context, in *pbftv1.ProveRequest) (context.Context, error) {
	if s.auth == nil || in.GetToken() == "" {
		return ctx, nil
	}

	token, err := keys.ParseToken(in.GetToken())

	// Such a token holds the question's digest in place of a replica's key. It thus works at every replica, but whoever
	// relays it can ask nothing else with it.
	if err == nil && string(token.Replica) != string(signedanswer.QuestionDigest(s.cluster, in)) {
		err = errors.New("the signature in the field token is for another question or another cluster: " +
			"see docs/internals/answers.md")
	}
	if err == nil {
		// The quick way keeps a table for each key, and strangers must not take up the room for those.
		verify := request.VerifyClient
		if s.holderOf(token.Client).stranger() {
			verify = crypto.Verify
		}
		err = errors.Join(token.Check(token.Replica, time.Now()), token.VerifyWith(verify, s.cluster))
	}

	// The delay slows down a stranger who sends tokens only to have their signatures checked.
	if err != nil || s.holderOf(token.Client).stranger() {
		time.Sleep(answerLate)
	}
	if err != nil {
		return ctx, status.Error(codes.Unauthenticated, err.Error())
	}
	return withKey(ctx, token.Client), nil
}

// mayAsk returns nil if the subject of a question is valid, and the caller may know the answer.
func (s *Server) mayAsk(ctx context.Context, in *pbftv1.ProveRequest) error {
	switch in.GetSubject() {
	case pbftv1.Subject_SUBJECT_READ:
		return s.permit(ctx, policyOf(pbftv1.ReadService_Read_FullMethodName))
	case pbftv1.Subject_SUBJECT_NUMBERS, pbftv1.Subject_SUBJECT_RECEIPT, pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		if len(in.GetOp()) == 0 { // No client has this id, so the answer reveals nothing about any.
			return s.may(ctx, anyRight)
		}
		return s.maySee(ctx, string(in.GetOp()))
	case pbftv1.Subject_SUBJECT_OUTCOME, pbftv1.Subject_SUBJECT_PROGRESS:
		return s.mayAskOutcome(ctx, in)
	case pbftv1.Subject_SUBJECT_KEY:
		return s.mayAskKey(ctx, in)
	case pbftv1.Subject_SUBJECT_LOG, pbftv1.Subject_SUBJECT_EVENTS, pbftv1.Subject_SUBJECT_CHANGES:
		return s.may(ctx, s.rightToFollow(signedanswer.Feeds[in.GetSubject()]))
	case pbftv1.Subject_SUBJECT_STATE:
		if _, err := signedanswer.ParseStateQuery(in.GetOp()); err != nil {
			return invalid("op", "%v", err)
		}
		return s.may(ctx, s.rightToMirror())
	case pbftv1.Subject_SUBJECT_POSITION:
		if _, err := feed.ParseCursor(string(in.GetOp())); err != nil && len(in.GetOp()) > 0 {
			return invalid("op", "%v", err)
		}
		return s.may(ctx, anyRight)
	case pbftv1.Subject_SUBJECT_WRITES:
		return s.mayAskWrites(ctx, in)
	case pbftv1.Subject_SUBJECT_GROUP:
		return invalid("subject", "SUBJECT_GROUP is answered only to whoever sends the group: post it to /v1/submit_group")
	default:
		return invalid("subject", "is %v, but must be one of those in docs/internals/answers.md, such as SUBJECT_READ",
			in.GetSubject())
	}
}

// prove has the answer to a permitted question signed. For a receipt, n is the batch that executed the request.
func (s *Server) prove(ctx context.Context, in *pbftv1.ProveRequest, n uint64) (*pbftv1.ProveResponse, error) {
	draft, err := s.signedDraft(ctx, in, n)
	if err != nil {
		return nil, err
	}

	out := &pbftv1.ProveResponse{Answer: draft.Answer, Receipt: draft.Receipt}
	signedanswer.SetChain(out, draft.Chain.After(in.GetProofsAfter()))
	return out, nil
}

// signedDraft is like prove, but returns all that this replica has worked out.
func (s *Server) signedDraft(ctx context.Context, in *pbftv1.ProveRequest, n uint64) (*Draft, error) {
	who := s.caller(ctx)
	if err := s.signedBy(ctx, who); err != nil {
		return nil, err
	}

	question := message.FetchSignature{
		Subject: int32(in.GetSubject()), Op: in.GetOp(), Number: in.GetNumber(), Caller: request.NameOf(who.name), Batch: n,
	}
	copy(question.Nonce[:], in.GetNonce())

	// The next number keeps moving while programs write. The question names the one that this replica has reached, so
	// that signers who are further ahead confirm the same number.
	if in.GetSubject() == pbftv1.Subject_SUBJECT_PROGRESS {
		s.refresh(ctx)
		var err error
		if _, question.Number, question.Batch, err = s.backend.ClientInfo(ctx, string(question.Op)); err != nil {
			return nil, err
		}
	}

	poll := s.signing.pollFor(ctx, &question, in.GetOwn())
	defer poll.finish()

	limited := signedanswer.HasLimit(in.GetSubject(), in.GetOp())
	var race readRace
	var failure error
	for attempt := 1; ; attempt++ {
		if err := s.findPageEnd(ctx, &question, failure); err != nil {
			return nil, err
		}
		if err := s.pinBatch(ctx, &question); err != nil {
			return nil, err
		}

		if !s.signing.callers.take(ctx, turnOwner(ctx, "")) {
			return nil, later(codes.ResourceExhausted, minOverloadPause,
				"this replica proves at most %d answers per second; try again later, or ask another one", maxProofs)
		}

		patience := time.Duration(attempt) * readTimeout
		draft, err := poll.gather(ctx, question, patience+readTrips*s.backend.RoundTrip())
		failure = err
		raced := errors.Is(err, errNoAgreement)
		if racesWithWrites(&question) {
			question.Batch = race.next(ctx, s.backend, raced, draft)
		}
		if raced {
			pinGap(&question, draft)
		}

		switch {
		case err == nil:
			return draft, nil
		case status.Code(err) != codes.Unknown, ctx.Err() != nil:
			// An error that already has a gRPC code is meant for the caller, and is not retried.
			return nil, err
		case attempt == proofAttempts && race.lost > 0 && !asksForNow(&question):
			return nil, errKeepsRacing
		case attempt == proofAttempts:
			return nil, err
		case limited && attempt == 1:
			// The signers keep the recent past only once they have been asked for it, and a caller is waiting.
		case limited && !raced && s.mayHaveOlderPeers():
			// They may know no limit. The caller finds that out by asking them, so it must not be kept here.
			return nil, err
		case !raced:
			// A race with a write is retried at once, but replicas that are behind or changing epochs need some time.
			time.Sleep(patience / 4)
		}
	}
}

var errKeepsRacing = signedanswer.RaceError(fmt.Sprintf("no quorum signed the same answer in %d attempts, "+
	"probably because the value is being written: order the read instead", proofAttempts))

func asksForNow(q *message.FetchSignature) bool {
	return pbftv1.Subject(q.Subject) == pbftv1.Subject_SUBJECT_POSITION && len(q.Op) == 0
}

// pinBatch has a question about the state or the current position answered as of this replica's last batch, so that
// signers who are further ahead can agree. It leaves a batch alone that a readRace has chosen.
func (s *Server) pinBatch(ctx context.Context, q *message.FetchSignature) error {
	unpinned := asksForNow(q) && q.Batch == 0
	if !unpinned && pbftv1.Subject(q.Subject) != pbftv1.Subject_SUBJECT_STATE {
		return nil
	}

	_, _, executed, err := s.backend.ClientInfo(ctx, "")
	q.Batch = executed + 1
	return err
}

// receiptQuestion returns the question for the receipt of a request, on behalf of the caller that has sent in.
func receiptQuestion(in *pbftv1.SubmitRequest, client string, number uint64) *pbftv1.ProveRequest {
	return &pbftv1.ProveRequest{
		Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte(client), Number: number,
		Nonce: make([]byte, signedanswer.NonceSize), ProofsAfter: in.GetProofsAfter(),
	}
}

// proofsOf returns the subjects that prove a request to its caller.
func (s *Server) proofsOf(in *pbftv1.SubmitRequest) []pbftv1.Subject {
	switch {
	case !in.GetProve() || !s.role.canProve():
		return nil
	case in.GetSession() != 0 && s.signsOutcomes():
		// A receipt does not say which session used the number.
		return []pbftv1.Subject{pbftv1.Subject_SUBJECT_RECEIPT, pbftv1.Subject_SUBJECT_OUTCOME}
	default:
		return []pbftv1.Subject{pbftv1.Subject_SUBJECT_RECEIPT}
	}
}

// submitWithReceipt is like submitPlain, but adds the receipt.
func (a api) submitWithReceipt(ctx context.Context, in *pbftv1.SubmitRequest) (*pbftv1.SubmitResponse, error) {
	if !a.role.canProve() {
		return nil, errNoKeys
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	out, _, err := a.submitPlain(ctx, in)
	if err != nil {
		return nil, err
	}
	if err := a.addReceipt(ctx, in, out, a.role.idInCluster(in.GetClient())); err != nil {
		return nil, errNoProof(out, err)
	}
	return out, nil
}

// errNoProof returns the error for an executed request whose receipt could not be had. The cause may be UNAVAILABLE,
// which would tell the caller that the request was not ordered.
func errNoProof(out *pbftv1.SubmitResponse, cause error) error {
	return status.Errorf(codes.DeadlineExceeded, "request %d of client %q was executed, but has no proof yet, "+
		"so send the same request again: %s", out.GetNumber(), out.GetClient(), status.Convert(cause).Message())
}

// addReceipt adds the receipt to the response for an executed request. client is that request's id in the cluster.
func (a api) addReceipt(
	ctx context.Context, in *pbftv1.SubmitRequest, out *pbftv1.SubmitResponse, client string,
) error {
	// The caller may have proven its key only by signing the request. The signature begins with the signer's key, and
	// has now been verified. The proof is requested in that signer's name.
	if a.auth != nil {
		ctx = withKey(ctx, in.GetSignature()[:len(request.Key{})])
	}

	proof, err := a.role.proveReceipt(ctx, receiptQuestion(in, client, out.GetNumber()), in, out)
	if err != nil {
		return err
	}

	// The outcome has no chain of proofs of its own, so it can be verified only if it has the receipt's epoch.
	out.Receipt = proof.GetReceipt()
	if out.GetOutcome().GetEpoch() != out.GetReceipt().GetEpoch() {
		out.Outcome = nil
	}
	return nil
}

func (r replicaRole) proveReceipt(
	ctx context.Context, q *pbftv1.ProveRequest, in *pbftv1.SubmitRequest, out *pbftv1.SubmitResponse,
) (*pbftv1.ProveResponse, error) {
	// The first execution of an idempotency key may have left the history. Prove can tell, and prove cannot.
	a := api{Server: r.s}
	if out.GetRepeated() {
		return a.Prove(ctx, q)
	}

	var outcome sync.WaitGroup
	defer outcome.Wait()
	if slices.Contains(a.proofsOf(in), pbftv1.Subject_SUBJECT_OUTCOME) {
		outcome.Go(func() { a.addOutcome(ctx, out) })
	}
	return a.prove(ctx, q, out.GetN())
}
