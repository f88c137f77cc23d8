package gateway

import (
	"bytes"
	"context"
	"math"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/identity"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file settles the outcome of a single call whose number is used or closed. The client table knows the numbers in
// a client's window. For older ones, the replicas search their histories and sign what they find.

// settle returns the outcome of a request that the replicas have answered with REJECTED or EXPIRED. An earlier attempt
// may have executed it all the same.
func (s *Server) settle(ctx context.Context, o *order, refusal *request.Result) (agreement, error) {
	ctx, cancel := withWait(ctx)
	defer cancel()

	// The questions below need rights, and the caller may have proven its key only by signing the request.
	if s.auth != nil {
		ctx = withKey(ctx, o.group.Signer())
	}

	// A rejection does not say which session has used the number, so the replicas are asked for that. This is
	// unnecessary at a proxy if the request has no session, because the proxy's client has already compared the
	// operations.
	used := agreement{result: *refusal}
	comparedByProxy := s.standIn != nil && o.named == 0
	if refusal.Status == request.StatusRejected && !comparedByProxy {
		var err error
		if used, err = s.anyOutcome(ctx, o.client, o.number); err != nil {
			return agreement{}, err
		}
	}

	var receipt *pbftv1.Receipt
	if used.result.Status == request.StatusExpired && !o.settlesItself {
		used, receipt = s.closedOutcome(ctx, o.client, o.number, o.since)
	}
	if used.result.Status != request.StatusOK {
		return agreement{}, s.outcomeError(ctx, &used.result, o.client)
	}

	// Some request was executed under this number. Its result is the caller's only if it was the same request.
	same, err := s.isRetry(ctx, o, &used, receipt)
	if err != nil {
		return agreement{}, err
	}
	if !same {
		used.result.Status = request.StatusRejected
		return agreement{}, s.outcomeError(ctx, &used.result, o.client)
	}
	return used, nil
}

// isRetry reports whether o repeats the request that has used its number. That request's receipt may be nil.
func (s *Server) isRetry(ctx context.Context, o *order, used *agreement, receipt *pbftv1.Receipt) (bool, error) {
	match := identity.Compare(s.cluster, s.config().FormerIDs, used.session, o.named, o.op)
	if match != identity.SameIfOp {
		return match == identity.Same, nil
	}

	// The sessions leave the question open, so the operations decide. The executed one is in the receipt or in the log.
	if receipt != nil {
		return bytes.Equal(receipt.GetOp(), o.op), nil
	}

	batch, err := s.backend.Log(ctx, used.result.N, 1)
	if err != nil {
		return false, errUnavailable(ctx, err)
	}

	logged := s.idInCluster(o.client)
	for _, entry := range batch.GetEntries() {
		if entry.GetHeader().GetN() != used.result.N {
			continue
		}
		for _, r := range entry.GetRequests() {
			if r.GetExecuted() && r.GetClient() == logged && r.GetNumber() == o.number {
				return bytes.Equal(r.GetOp(), o.op), nil
			}
		}
	}

	return false, status.Errorf(codes.OutOfRange, "request %d of client %q may have been executed: the number was "+
		"used at sequence number %d, and this replica no longer has the operation; GetOutcome (GET "+
		"/v1/clients/CLIENT/outcomes/NUMBER) returns its result",
		o.number, o.client, used.result.N)
}

// outcome returns what has become of a number. If the caller names a session, and the number can no longer execute a
// request of that session, the outcome is REJECTED.
func (s *Server) outcome(ctx context.Context, client string, named, number uint64) (agreement, error) {
	agreed, err := s.anyOutcome(ctx, client, number)
	if err != nil {
		return agreement{}, err
	}

	closed := agreed.result.Status == request.StatusExpired
	if closed {
		if found, _ := s.closedOutcome(ctx, client, number, 0); found.result.Status != request.StatusExpired {
			agreed = found
		}
	}

	taken := agreed.result.Status == request.StatusOK && !identity.Belongs(agreed.session, named)
	missed := agreed.result.Status == request.StatusNotExecuted && closed && named != 0
	if taken || missed {
		agreed.result = request.Result{N: agreed.result.N, Number: number, Status: request.StatusRejected}
	}
	return agreed, nil
}

// anyOutcome queries the client tables of all replicas for a number under any session, until enough of them agree.
func (s *Server) anyOutcome(ctx context.Context, client string, number uint64) (agreement, error) {
	// A stand-in's answer is already confirmed, and its error carries the cause.
	if s.standIn != nil {
		_, session, r, err := s.backend.Lookup(ctx, client, 0, number)
		if err != nil {
			return agreement{}, errUnavailable(ctx, err)
		}
		return agreement{session: session, result: r}, nil
	}

	ask := func() { s.backend.FetchReplies(client, 0, number) }
	begin := func() error {
		ask()
		return nil
	}
	return s.collect(ctx, waitKey{client: client, number: number}, 0, begin, ask)
}

// closedOutcome returns the signed outcome of a closed number. Its status is OK, in which case there is a receipt too,
// NOT_EXECUTED if the number was not used after batch since, or EXPIRED if the replicas cannot tell.
func (s *Server) closedOutcome(ctx context.Context, client string, number, since uint64) (agreement, *pbftv1.Receipt) {
	agreed := agreement{result: request.Result{Number: number, Status: request.StatusExpired}}
	client = s.idInCluster(client)
	ask := func(q *pbftv1.ProveRequest) (*pbftv1.ProveResponse, error) {
		q.Nonce = make([]byte, signedanswer.NonceSize) // An outcome never changes, so any nonce will do.
		q.ProofsAfter = math.MaxUint64
		return api{Server: s}.Prove(ctx, q)
	}

	query := signedanswer.OutcomeQuery{Client: client, Number: number, Since: since}
	outcome, err := ask(&pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_OUTCOME, Op: query.Op()})
	if err != nil {
		return agreed, nil
	}

	for _, signature := range outcome.GetAnswer().GetSignatures() {
		agreed.replicas = append(agreed.replicas, signature.GetReplica())
	}
	session, executed := signedanswer.ParseOutcome(outcome.GetAnswer().GetResult())
	if !executed {
		agreed.result.Status = request.StatusNotExecuted
		return agreed, nil
	}

	// The signed outcome names only the session. The result is in the receipt.
	proof, err := ask(&pbftv1.ProveRequest{Subject: pbftv1.Subject_SUBJECT_RECEIPT, Op: []byte(client), Number: number})
	if err != nil {
		return agreed, nil
	}
	agreed.session = session
	agreed.result = signedanswer.ResultIn(proof.GetReceipt())
	return agreed, proof.GetReceipt()
}

// witnesses returns the replicas that have agreed on an outcome. A proxy lists none, because it would only name itself.
func (s *Server) witnesses(a *agreement) []uint32 {
	if s.standIn != nil {
		return nil
	}
	return a.replicas
}
