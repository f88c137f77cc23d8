package pbftclient

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/client/internal/privateapi"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file settles the outcome of every request whose number is used or closed. The replicas' client tables know the
// numbers in a client's window. For older ones, the replicas search their histories and sign what they find.

// outcomeAttempts is how often the client asks for the outcome of a closed number while it is unavailable.
const outcomeAttempts = 5

var errNoOutcome = errors.New("the search of the history was given up")

// A numberUse is what has become of a number, whichever request has used it.
type numberUse struct {
	Outcome
	receipt *pbftv1.Receipt // receipt is set if the execution was found in the history.
}

// settleRequest returns the outcome of a request that was answered with refusal, which is ErrNumberReused or
// ErrExpired. An earlier attempt may have executed the request all the same.
func (s *Session) settleRequest(ctx context.Context, id RequestID, op []byte, refusal error) (Result, error) {
	find := s.findUse
	if errors.Is(refusal, ErrExpired) {
		find = s.findClosedUse
	}
	use, err := find(ctx, id)

	// It is the query that was refused. Passing that error on would promise that the request was not executed.
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		err = s.unknownAfter(id.Number, refused)
	}
	if err == nil {
		err = s.checkSame(ctx, id, op, &use)
	}
	if err != nil {
		return Result{}, withID(err, id)
	}

	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return Result{
		Client: s.id, Number: id.Number, Session: cmp.Or(id.Session, request.ShortSession(use.Session)),
		N: use.N, View: s.c.view, Value: use.Value, Gone: use.Gone, Digest: use.Digest, Size: use.Size,
	}, nil
}

// checkSame returns nil if a number that is no longer free has executed the given request.
func (s *Session) checkSame(ctx context.Context, id RequestID, op []byte, use *numberUse) error {
	if !use.Executed {
		return ErrNumberReused
	}

	switch match := request.CompareSessions(s.c.clusterID(), s.c.o.FormerIDs, use.Session, id.Session, op); {
	case match == request.SameRequest:
		return nil
	case match == request.OtherRequest:
		return ErrNumberReused
	case use.receipt != nil && bytes.Equal(use.receipt.GetOp(), op):
		return nil
	case use.receipt != nil:
		return ErrNumberReused
	}

	// A session identifies the request by itself. Comparing the operations then only catches a caller's mistake.
	err := s.checkOperation(ctx, id.Number, use.N, op)
	if id.Session != 0 && (errors.Is(err, ErrExpired) || errors.Is(err, errNoOutcome)) {
		return nil
	}
	return err
}

// findUse returns what has become of a request's number.
func (s *Session) findUse(ctx context.Context, id RequestID) (numberUse, error) {
	o, err := s.lookUp(ctx, id.Number)
	if errors.Is(err, ErrExpired) {
		return s.findClosedUse(ctx, id)
	}
	return numberUse{Outcome: o}, err
}

// findClosedUse is like findUse, for a number that is known to be closed. It does not fetch the result of another
// session's request. If the replicas cannot tell, it returns ErrExpired.
func (s *Session) findClosedUse(ctx context.Context, id RequestID) (numberUse, error) {
	if s.c.o.Signer == nil { // A client without a key can be forgotten, and use a number twice.
		return s.cannotTell(ctx, id)
	}

	// Before rules version 4 there are no signed outcomes, but a receipt is enough for a request without a session.
	var session uint64
	switch answer, err := s.provenOutcome(ctx, id); {
	case err == nil:
		var executed bool
		session, executed = signedanswer.ParseOutcome(answer.GetResult())
		if !executed || !request.SessionBelongs(session, id.Session) {
			return numberUse{Outcome: lostOutcome()}, nil
		}
	case mayPass(err) && ctx.Err() == nil && s.c.ctx.Err() == nil:
		return numberUse{}, s.unknown(id.Number, errNoOutcome)
	case id.Session != 0:
		return s.cannotTell(ctx, id)
	}

	receipt, err := s.Receipt(ctx, id.Number)
	if err != nil {
		return s.cannotTell(ctx, id)
	}
	result := signedanswer.ResultIn(receipt)
	return numberUse{Outcome: outcomeOf(session, &result), receipt: receipt}, nil
}

// cannotTell ends the search for a closed number. If it was only cut short, a later one may still succeed.
func (s *Session) cannotTell(ctx context.Context, id RequestID) (numberUse, error) {
	switch {
	case ctx.Err() != nil:
		return numberUse{}, s.unknown(id.Number, ctx.Err())
	case s.c.ctx.Err() != nil:
		return numberUse{}, s.unknown(id.Number, ErrClosed)
	default:
		return numberUse{Outcome: Outcome{Status: request.StatusExpired.String()}}, ErrExpired
	}
}

// provenOutcome returns the verified outcome of a closed number. Its error is a gRPC status.
func (s *Session) provenOutcome(ctx context.Context, id RequestID) (*pbftv1.Answer, error) {
	for i := 0; ; i++ {
		proof, err := s.c.relay(ctx, request.NameOf(s.id), &pbftv1.ProveRequest{
			Subject:     pbftv1.Subject_SUBJECT_OUTCOME,
			Op:          signedanswer.OutcomeQuery{Client: s.id, Number: id.Number, Since: id.Since}.Op(),
			Nonce:       make([]byte, signedanswer.NonceSize), // An outcome never changes, so any nonce will do.
			ProofsAfter: math.MaxUint64,
		}, nil)

		if !mayPass(err) || i+1 == outcomeAttempts || s.c.pause(ctx, receiptPause<<i) != nil {
			return proof.GetAnswer(), err
		}
	}
}

// mayPass reports whether a question has failed only because replicas are down, busy or behind.
func mayPass(err error) bool {
	switch status.Code(err) {
	case codes.Unavailable, codes.ResourceExhausted, codes.NotFound, codes.DeadlineExceeded:
		return true
	default:
		return false
	}
}

// checkOperation returns nil if f+1 replicas say that batch n executed op under this number, and
// ErrNumberReused if they say that it was another operation. If they no longer hold the batch, it
// returns ErrExpired.
func (s *Session) checkOperation(ctx context.Context, number, n uint64, op []byte) error {
	ask := func(ctx context.Context, g grpc.ClientConnInterface) ([]byte, error) {
		return s.fetchOperation(ctx, g, number, n)
	}
	isOp := func(executed []byte) bool { return bytes.Equal(executed, op) }

	for began := time.Now(); ; {
		view, err := s.c.confirmedView(ctx)
		if err != nil {
			return s.unknown(number, reasonOf(err))
		}

		executed, err := quorum.Ask(ctx, view.Voters(), clusterview.Asking(view, ask), isOp)
		disagreement, unsettled := errors.AsType[*quorum.Disagreement](err)
		switch {
		case !unsettled && isOp(executed):
			return nil
		case !unsettled:
			return ErrNumberReused
		}

		if err := s.c.pause(ctx, redialFirst); err != nil {
			return s.unknown(number, err)
		}

		// Asking again is worthwhile as long as f+1 replicas may have the batch.
		lacking := disagreement.Failed(func(err error) bool { return !mayPass(err) })
		switch {
		case disagreement.Failed(mayPass) == 0, view.Voters().Decide(lacking):
			return ErrExpired
		case time.Since(began) > view.Timeout():
			return s.unknown(number, errNoOutcome)
		}
	}
}

// fetchOperation asks one replica which operation batch n executed under a number. If the client has no right
// to read the log, it falls back on the receipt, which a client may always request for its own requests.
func (s *Session) fetchOperation(ctx context.Context, g grpc.ClientConnInterface, number, n uint64) ([]byte, error) {
	log, err := pbftv1.NewAdminServiceClient(g).ListLog(ctx, &pbftv1.ListLogRequest{From: n, Limit: 1})
	if clusterview.Denied(err) {
		x, err := pbftv1.NewReceiptServiceClient(g).GetReceipt(ctx, &pbftv1.GetReceiptRequest{Client: s.id, Number: number})
		return x.GetReceipt().GetOp(), err
	}
	if err != nil {
		return nil, err
	}

	if len(log.GetEntries()) == 0 {
		return nil, status.Error(codes.NotFound, "it has not executed the batch yet")
	}
	for _, e := range log.GetEntries() {
		for _, r := range e.GetRequests() {
			if e.GetHeader().GetN() == n && r.GetExecuted() && r.GetClient() == s.id && r.GetNumber() == number {
				return r.GetOp(), nil
			}
		}
	}
	return nil, errors.New("it no longer holds the batch")
}

// unknown returns the error for a number whose outcome the client could not learn. It takes the
// client's mutex.
func (s *Session) unknown(number uint64, cause error) error {
	s.c.mu.Lock()
	defer s.c.mu.Unlock()
	return &UnknownError{Client: s.id, Number: number, Cause: cause, state: s.c.state()}
}

// CheckSame implements privateapi.Session.
func (p privateSession) CheckSame(ctx context.Context, id privateapi.RequestID, op []byte) error {
	_, err := p.s.settleRequest(ctx, RequestID(id), op, ErrNumberReused)
	return err
}
