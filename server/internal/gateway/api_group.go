package gateway

import (
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file orders a signed group, and proves its results with one answer (docs/internals/answers.md). The signatures
// of that answer are the evidence of execution, so the replica waits only for its own executor, and not for replies.

var errNoneExecuted = status.Error(codes.FailedPrecondition, "no request of the group is known to have been executed, "+
	"because their numbers are used or closed, or their idempotency keys were repeated or refused: "+
	"send each request alone, as docs/internals/answers.md describes")

// SubmitGroup orders a signed group, and returns the results with the answer that proves them.
func (a handlers) SubmitGroup(ctx context.Context, in *pbftv1.SubmitGroupRequest) (*pbftv1.SubmitGroupResponse, error) {
	ctx, cancel := api.WithWait(ctx)
	defer cancel()

	group, err := a.port.CheckGroup(in)
	if err != nil {
		return nil, err
	}
	return a.proveGroup(ctx, in, &group)
}

// proveGroup orders a group whose form has been checked, and proves its results.
func (s *Server) proveGroup(
	ctx context.Context, in *pbftv1.SubmitGroupRequest, group *request.GroupView,
) (*pbftv1.SubmitGroupResponse, error) {
	if s.auth == nil || !s.config().Keyed() || s.config().RulesVersion < signedanswer.GroupsSince {
		return nil, status.Errorf(codes.InvalidArgument, "groups need clients with keys, and rules version %d "+
			"(see docs/upgrade.md): send each request to /v1/submit", signedanswer.GroupsSince)
	}

	o, err := s.newGroupOrder(ctx, group)
	if err != nil {
		return nil, err
	}

	ctx, end := s.signing.expectProof(ctx, pbftv1.Subject_SUBJECT_GROUP)
	defer end()

	query := signedanswer.QueryOf(group)
	n, err := s.orderGroup(ctx, o, query.Numbers)
	if err != nil {
		return nil, err
	}

	// The caller may have proven its key only by signing the group.
	out, err := s.answerGroup(withKey(ctx, group.Signer()), query, n, in.GetProofsAfter())
	if err != nil && status.Code(err) != codes.FailedPrecondition {
		return nil, status.Errorf(codes.DeadlineExceeded, "the group of client %q was executed, but has no proof yet, "+
			"so send the same group again: %s", o.client, status.Convert(err).Message())
	}
	return out, err
}

// newGroupOrder authenticates a group. The order names its last request, which has the highest number.
func (s *Server) newGroupOrder(ctx context.Context, group *request.GroupView) (*order, error) {
	o := &order{group: *group, client: string(group.Client)}
	var r request.Request
	for cursor := group.Cursor(); cursor.Next(&r); {
		if err := s.port.CheckEncoding("an operation of the group", &r); err != nil {
			return nil, err
		}
		o.number, o.op = r.Number, r.Op
	}

	return o, s.authenticate(ctx, o)
}

// orderGroup submits a group with the given numbers, and returns the batch in which this replica has executed it.
//
// A group is ordered as a whole, so the first number that it has won names that batch. Any number that is still open
// shows that the group has yet to be ordered.
func (s *Server) orderGroup(ctx context.Context, o *order, numbers []uint64) (n uint64, err error) {
	refund := s.offerRefund(ctx, o)
	begin := func() error { return s.admit(ctx, o) }

	for _, number := range numbers {
		used, err := s.awaitUse(ctx, o, number, begin)
		if err != nil {
			return 0, err
		}
		if used.session == o.group.Session && used.result.Status == request.StatusOK {
			refund(&used.result)
			return used.result.N, nil
		}
		begin = func() error { return nil }
	}
	return 0, errNoneExecuted
}

// awaitUse calls begin, and waits until this replica knows a number of an order to be used or closed. It takes its
// place among the waiters first, so that a group for which there is no room is refused before it can be ordered.
func (s *Server) awaitUse(ctx context.Context, o *order, number uint64, begin func() error) (agreement, error) {
	key := waitKey{client: o.client, number: number}
	w, ok := s.collector.waitLocally(key, o.group.Session)
	if !ok {
		return agreement{}, errTooManyWaiters
	}
	defer s.collector.leave(w)

	// No block reports a number that was used earlier, was closed, or arrived with a state transfer.
	look := func() {
		_, session, result, err := s.backend.Lookup(ctx, o.client, o.group.Session, number)
		if err == nil && result.Status != request.StatusNotExecuted {
			w.conclude(agreement{session: session, result: result})
		}
	}
	askAll := func() {
		s.backend.RelayAll(o.group)
		look()
	}

	if err := begin(); err != nil {
		return agreement{}, err
	}
	look()
	return s.await(ctx, w, askAll)
}

// answerGroup has the answer for a group signed, which batch n has executed.
func (s *Server) answerGroup(
	ctx context.Context, query signedanswer.GroupQuery, n, proofsAfter uint64,
) (*pbftv1.SubmitGroupResponse, error) {
	draft, err := s.signedDraft(ctx, query.Question(), n)
	if err != nil {
		return nil, err
	}

	signedanswer.SetChain(&pbftv1.ProveResponse{Answer: draft.Answer}, draft.Chain.After(proofsAfter))
	return &pbftv1.SubmitGroupResponse{Answer: draft.Answer, Results: draft.Results, Next: draft.Next}, nil
}
