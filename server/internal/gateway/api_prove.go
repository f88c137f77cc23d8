package gateway

import (
	"cmp"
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
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// proofAttempts is how many times signatures are gathered. An attempt can race with a write or with a new epoch.
const proofAttempts = 5

// Answer answers a question whose size has been checked.
func (b behindPort) Answer(ctx context.Context, in *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	if !b.config().Keyed() && !signedanswer.IsForMirrors(in.GetSubject()) {
		return nil, errNoKeys
	}

	ctx, err := b.withQuestionToken(ctx, in)
	if err == nil {
		err = b.mayAsk(ctx, in)
	}
	if err != nil {
		return nil, err
	}

	// The signers of a receipt are told which batch executed the request.
	var batch uint64
	var recent bool
	if signedanswer.IsReceipt(in.GetSubject()) {
		if batch, recent, err = b.batchOf(ctx, string(in.GetOp()), in.GetNumber()); err != nil {
			return nil, err
		}
	}

	out, err := b.prove(ctx, in, batch)
	if err != nil && recent && status.Code(err) != codes.ResourceExhausted {
		err = cmp.Or(b.checkReceiptKept(ctx, string(in.GetOp()), in.GetNumber()), err)
	}
	if err != nil {
		return nil, api.Unavailable(ctx, err)
	}

	out.ServiceIds = b.serviceIDs(ctx, in)

	// The right may have been revoked during the wait.
	return out, b.mayAsk(ctx, in)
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
		return s.permit(ctx, pbftv1.ReadService_Read_FullMethodName)
	case pbftv1.Subject_SUBJECT_NUMBERS, pbftv1.Subject_SUBJECT_RECEIPT, pbftv1.Subject_SUBJECT_DATED_RECEIPT:
		if len(in.GetOp()) == 0 { // No client has this id, so the answer reveals nothing about any.
			return s.may(ctx, request.AnyRight)
		}
		return s.maySee(ctx, string(in.GetOp()))
	case pbftv1.Subject_SUBJECT_OUTCOME, pbftv1.Subject_SUBJECT_PROGRESS:
		return s.mayAskOutcome(ctx, in)
	case pbftv1.Subject_SUBJECT_KEY:
		return s.mayAskKey(ctx, in)
	case pbftv1.Subject_SUBJECT_LOG, pbftv1.Subject_SUBJECT_EVENTS, pbftv1.Subject_SUBJECT_CHANGES:
		return s.may(ctx, s.port.RightToFollow(signedanswer.Feeds[in.GetSubject()]))
	case pbftv1.Subject_SUBJECT_STATE:
		if _, err := signedanswer.ParseStateQuery(in.GetOp()); err != nil {
			return api.Invalid("op", "%v", err)
		}
		return s.may(ctx, s.rightToMirror())
	case pbftv1.Subject_SUBJECT_POSITION:
		if _, err := feed.ParseCursor(string(in.GetOp())); err != nil && len(in.GetOp()) > 0 {
			return api.Invalid("op", "%v", err)
		}
		return s.may(ctx, request.AnyRight)
	case pbftv1.Subject_SUBJECT_WRITES:
		return s.mayAskWrites(ctx, in)
	case pbftv1.Subject_SUBJECT_GROUP:
		return api.Invalid("subject",
			"SUBJECT_GROUP is answered only to whoever sends the group: post it to /v1/submit_group")
	default:
		return api.Invalid("subject", "is %v, but must be one of those in docs/internals/answers.md, such as SUBJECT_READ",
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
	if err := s.port.SignedBy(ctx, who.name); err != nil {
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
			return nil, api.Later(codes.ResourceExhausted, api.MinOverloadPause,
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

// proofsOf returns the subjects that prove a request to its caller.
func (s *Server) proofsOf(in *pbftv1.SubmitRequest) []pbftv1.Subject {
	switch {
	case !in.GetProve():
		return nil
	case in.GetSession() != 0 && s.signsOutcomes():
		// A receipt does not say which session used the number.
		return []pbftv1.Subject{pbftv1.Subject_SUBJECT_RECEIPT, pbftv1.Subject_SUBJECT_OUTCOME}
	default:
		return []pbftv1.Subject{pbftv1.Subject_SUBJECT_RECEIPT}
	}
}

// addReceipt adds the receipt to an execution, and the signed outcome if the caller needs that too.
func (s *Server) addReceipt(ctx context.Context, in *pbftv1.SubmitRequest, e *api.Execution) error {
	// The caller may have proven its key only by signing the request. The signature begins with the signer's key, and
	// has now been verified. The proof is requested in that signer's name.
	if s.auth != nil {
		ctx = withKey(ctx, in.GetSignature()[:len(request.Key{})])
	}

	// A repeat is answered even if the history no longer has the receipt.
	proof, err := s.proveReceipt(ctx, in, e)
	if err != nil && (!e.Repeated || !api.IsUnknowable(err)) {
		return api.NoProof(e, err)
	}

	// The outcome has no chain of proofs of its own, so it can be verified only if it has the receipt's epoch.
	e.Receipt = proof.GetReceipt()
	if e.Outcome.GetEpoch() != e.Receipt.GetEpoch() {
		e.Outcome = nil
	}
	return nil
}

func (s *Server) proveReceipt(
	ctx context.Context, in *pbftv1.SubmitRequest, e *api.Execution,
) (*pbftv1.ProveResponse, error) {
	// The first execution of an idempotency key may have left the history. Prove can tell, and prove cannot.
	q := api.ReceiptQuestion(in, e.Client, e.Result.Number)
	if e.Repeated {
		return s.port.Queries().Prove(ctx, q)
	}

	var outcome sync.WaitGroup
	defer outcome.Wait()
	if slices.Contains(s.proofsOf(in), pbftv1.Subject_SUBJECT_OUTCOME) {
		outcome.Go(func() { s.addOutcome(ctx, e) })
	}
	return s.prove(ctx, q, e.Result.N)
}

// mayAskKey is the part of mayAsk for SUBJECT_KEY.
func (s *Server) mayAskKey(ctx context.Context, in *pbftv1.ProveRequest) error {
	scope, _ := idempotency.ParseQuestion(in.GetOp())
	switch {
	case !s.port.HonoursKeys():
		return api.Invalid("subject", "%v", rules.ErrNoKeys)
	case s.auth == nil || scope == "":
		return api.Invalid("op", "must be the digest of an idempotency key followed by the name that owns it, "+
			"in a cluster whose clients have keys: see docs/reference/signing.md")
	}
	return s.maySee(ctx, scope)
}

// mayHaveOlderPeers reports whether the rules in force allow replicas that know no limit for a page of the state.
func (s *Server) mayHaveOlderPeers() bool { return s.config().RulesVersion < rules.PageLimitsSince }
