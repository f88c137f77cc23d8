package gateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file decides what has become of a request, for writes and look-ups alike. The client table knows the numbers in
// a client's window. For older ones, the replicas search their histories and sign what they find.

// An inquiry describes a request. Without a session and an operation, it stands for any request with its number.
type inquiry struct {
	client string
	number uint64
	named  uint64 // named is the session that the caller named, or 0.
	since  uint64 // since is a batch that precedes the request. It counts only together with a session.
	op     []byte
	hasOp  bool

	skipHistory bool // skipHistory is set if the caller will ask about a closed number itself.
}

// A verdict answers an inquiry. Its status is OK if this very request was executed, REJECTED if another has used the
// number, NOT_EXECUTED if none has, and EXPIRED if the replicas no longer have what it would take to tell.
type verdict struct {
	agreement
	closed  bool            // closed is set if the number is below the client's window.
	receipt *pbftv1.Receipt // receipt is set if the execution was found in the history.
}

// decide returns the verdict on a request. seen is the status with which the replicas have just answered it, if that is
// known. An error says nothing about the request, and asking again may succeed.
func (s *Server) decide(ctx context.Context, q *inquiry, seen request.Status) (v verdict, err error) {
	v.result = request.Result{Number: q.number, Status: seen}
	if seen != request.StatusExpired {
		if v.agreement, err = s.anyOutcome(ctx, q.client, q.number); err != nil {
			return verdict{}, err
		}
	}

	if v.result.Status == request.StatusExpired && !q.skipHistory {
		found, err := s.closedOutcome(ctx, q)
		if err == nil {
			v = found
		} else if !api.IsUnknowable(err) {
			return verdict{}, err
		}
	}
	if v.result.Status != request.StatusOK {
		return v, nil
	}

	// Some request was executed under this number. Its result is the caller's only if it was the same request.
	switch same, err := s.isSame(ctx, q, &v); {
	case api.IsUnknowable(err):
		v.result = request.Result{N: v.result.N, Number: q.number, Status: request.StatusExpired}
	case err != nil:
		return verdict{}, err
	case !same:
		v.result = request.Result{N: v.result.N, Number: q.number, Status: request.StatusRejected}
	}
	return v, nil
}

// settle returns the outcome of a request that the replicas have answered with REJECTED or EXPIRED. An earlier attempt
// may have executed it all the same.
func (s *Server) settle(ctx context.Context, o *order, refusal *request.Result) (agreement, error) {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()

	// The questions below need rights, and the caller may have proven its key only by signing the request.
	if s.auth != nil {
		ctx = withKey(ctx, o.group.Signer())
	}

	q := inquiry{
		client: o.client, number: o.number, named: o.named, since: o.since,
		op: o.op, hasOp: true, skipHistory: o.settlesItself,
	}
	v, err := s.decide(ctx, &q, refusal.Status)
	switch {
	case err != nil: // It is the question that has failed. Its code could suggest that the request was not executed.
		return agreement{}, api.Unknown(cmp.Or(ctx.Err(), err), o.client, o.number)
	case v.result.Status == request.StatusNotExecuted && !v.closed:
		return agreement{}, api.Unknown(errBehind, o.client, o.number)
	}
	return v.agreement, s.port.OutcomeError(ctx, &v.result, o.client)
}

var errBehind = errors.New("some replicas have not yet executed the batch that used the number")

// isSame reports whether q describes the request that has used its number.
func (s *Server) isSame(ctx context.Context, q *inquiry, used *verdict) (bool, error) {
	if !q.hasOp {
		return request.SessionBelongs(used.session, q.named), nil
	}

	match := request.CompareSessions(s.cluster, s.config().FormerIDs, used.session, q.named, q.op)
	if match != request.SameRequestIfOp {
		return match == request.SameRequest, nil
	}

	// The sessions leave the question open, so the operations decide.
	executed, err := s.operationOf(ctx, q, used)
	return bytes.Equal(executed, q.op), err
}

// operationOf returns the operation that was executed under a number.
func (s *Server) operationOf(ctx context.Context, q *inquiry, used *verdict) ([]byte, error) {
	if used.receipt != nil {
		return used.receipt.GetOp(), nil
	}

	n := used.result.N
	batch, err := s.backend.Log(ctx, n, 1)
	if err != nil {
		return nil, err
	}
	for _, entry := range batch.GetEntries() {
		if entry.GetHeader().GetN() != n {
			continue
		}
		for _, listed := range entry.GetRequests() {
			if listed.GetExecuted() && listed.GetClient() == q.client && listed.GetNumber() == q.number {
				return listed.GetOp(), nil
			}
		}
	}

	// The f+1 replicas that have reported the execution need not include this one.
	if len(batch.GetEntries()) == 0 && n >= batch.GetFirst() {
		return nil, errBehind
	}
	return nil, status.Errorf(codes.OutOfRange, "batch %d is not in this replica's history", n)
}

// anyOutcome queries the client tables of all replicas for a number under any session, until enough of them agree.
func (s *Server) anyOutcome(ctx context.Context, client string, number uint64) (agreement, error) {
	ask := func() { s.backend.FetchReplies(client, 0, number) }
	begin := func() error {
		ask()
		return nil
	}
	agreed, err := s.collect(ctx, waitKey{client: client, number: number}, 0, begin, ask)

	// The error for a wait that was cut short gives advice about a write.
	if code := status.Code(err); code == codes.DeadlineExceeded || code == codes.Canceled {
		err = cmp.Or(ctx.Err(), api.ErrStopping)
	}
	return agreed, err
}

// closedOutcome returns the signed outcome of a closed number, whichever request has used it.
func (s *Server) closedOutcome(ctx context.Context, q *inquiry) (verdict, error) {
	query := signedanswer.OutcomeQuery{Client: q.client, Number: q.number}
	if q.named != 0 { // Without a session, an earlier caller may have sent the same request at any time.
		query.Since = q.since
	}
	outcome, err := s.proveFact(ctx, &pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_OUTCOME, Op: query.Op()})
	if err != nil {
		return verdict{}, err
	}

	v := verdict{closed: true}
	for _, signature := range outcome.GetAnswer().GetSignatures() {
		v.replicas = append(v.replicas, signature.GetReplica())
	}
	session, executed := signedanswer.ParseOutcome(outcome.GetAnswer().GetResult())
	if !executed {
		v.result = request.Result{Number: q.number, Status: request.StatusNotExecuted}
		return v, nil
	}

	// The signed outcome names only the session. The result is in the receipt.
	proof, err := s.proveFact(ctx, api.ReceiptQuestion(nil, q.client, q.number))
	if err != nil {
		return verdict{}, err
	}

	v.receipt = proof.GetReceipt()
	v.session = session
	v.result = signedanswer.ResultIn(v.receipt)
	return v, nil
}

// proveFact asks a question whose answer never changes, so that any nonce will do.
func (s *Server) proveFact(ctx context.Context, q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
	q.Nonce = make([]byte, signedanswer.NonceSize)
	q.ProofsAfter = math.MaxUint64
	return s.port.Queries().Prove(ctx, q)
}
