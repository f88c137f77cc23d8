package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/wire"
)

// smallResult is the size, in bytes, up to which a pinned read gets the full result even if it asks for the digest.
// This costs little, and saves the client from waiting for one particular replica.
const smallResult = 4 << 10

// read answers a read from a client that compares the replicas' answers itself. It blocks only to catch up before it
// denies a pinned read.
func (t *stream) read(q *wire.ReadQuery) {
	refusal := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true, N: q.At, Pinned: q.Pinned}
	h := t.handles[q.Handle]
	if h == nil || t.s.checkOp("op", len(q.Op)) != nil {
		t.out.addRead(refusal) // The client learns the reason when it submits the operation for ordering.
		return
	}

	// Check the right for each read, because no later execution would notice that it has been revoked.
	err := t.mayQuery(h.key.client)
	if err != nil && q.Pinned {
		// A pinned read is never ordered, so this is the client's only explanation.
		var reason pbftv1.RefusalReason
		reason, err = t.authorize(func() error { return t.mayQuery(h.key.client) })
		refusal.Denied = err != nil && reason == pbftv1.RefusalReason_REFUSAL_REASON_UNAUTHENTICATED
	}

	// The read may be answered after the stream has reused the buffer that holds the operation.
	query := *q
	query.Op = slices.Clone(q.Op)
	switch {
	case err != nil, q.Pinned && q.Vouched:
		t.out.addRead(refusal)
	case q.Vouched:
		t.readVouched(&query, h.tickets)
	default:
		digestOnly := q.Digest
		t.s.backend.AnswerQuery(request.NameOf(h.key.client), query, func(a wire.ReadAnswer) { t.sendRead(a, digestOnly) })
	}
}

// sendRead queues the answer to a read, with the digest in place of the result if that is all the client needs.
func (t *stream) sendRead(answer wire.ReadAnswer, digestOnly bool) {
	smallAndPinned := answer.Pinned && len(answer.Result) <= smallResult
	if digestOnly && !answer.Order && !smallAndPinned {
		answer.Digest = t.s.cluster.ValueDigest(answer.Result)
		answer.Result = nil
	}
	t.out.addRead(answer)
}

// readVouched answers a read together with the vouchers of the other replicas. It retains q.Op.
func (t *stream) readVouched(q *wire.ReadQuery, tickets []wire.Ticket) {
	out := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true}
	t.s.reads.begin(t.s.holderOf(t.key).name, q.Op, q.ID, tickets, func(r *quorumRead, ok bool) {
		if !ok {
			t.out.addRead(out)
			return
		}

		out.Epoch = r.epoch
		out.Result = r.result
		out.Order = false
		for i := range r.vouchers {
			r.vouchers[i].Handle = out.Handle
			r.vouchers[i].Read = out.ID
		}
		t.out.addRead(out, r.vouchers...)
	})
}

// Read answers a read-only operation. If it has to be ordered and needs no proof, the replica orders it under a
// client id of its own, which is possible only if clients have no keys.
func (a api) Read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if err := a.may(ctx, request.RightQuery); err != nil {
		return nil, err
	}
	if err := a.checkOp("op", len(in.GetOp())); err != nil {
		return nil, err
	}

	if in.GetProve() {
		proof, err := a.Prove(ctx, &pbftv1.ProveRequest{
			Subject: pbftv1.Subject_SUBJECT_READ, Op: in.GetOp(), Nonce: in.GetNonce(), ProofsAfter: in.GetProofsAfter(),
		})
		return &pbftv1.ReadResponse{Result: proof.GetAnswer().GetResult(), Answer: proof.GetAnswer()}, err
	}

	ctx, cancel := withWait(ctx)
	defer cancel()
	raced := false
	for range readAttempts {
		result, err := a.readQuorum(ctx, in.GetOp())
		raced = raced || errors.Is(err, errNoAgreement)
		switch {
		case err == nil:
			return &pbftv1.ReadResponse{Result: result}, nil
		case a.auth == nil:
			return a.orderRead(ctx, in.GetOp())
		case ctx.Err() != nil, errors.Is(err, errStopping):
			return nil, errUnavailable(ctx, err)
		}
	}
	return nil, errCannotOrder(raced)
}

// errCannotOrder returns the error for a read that would have to be ordered although clients have keys. raced reports
// whether this replica had a result, which shows that the operation is a read.
func errCannotOrder(raced bool) error {
	if raced {
		return status.Errorf(codes.FailedPrecondition, "no quorum gave the same answer in %d attempts, probably because "+
			"the value is being written: a retry may work, and pbft serve orders such reads", readAttempts)
	}
	return status.Error(codes.FailedPrecondition, "the operation is not a read, or this replica cannot answer reads now, "+
		"and it cannot order on a client's behalf: sign and submit the operation, or read through pbft serve")
}

// readAttempts is how many times a read is tried if it cannot be ordered. An attempt can fail merely because it raced
// with a write.
const readAttempts = 8

var (
	errNoAgreement = errors.New("no quorum gives the same answer")
	errNoResult    = errors.New("this replica cannot answer without ordering")
	errFewAnswers  = errors.New("too few replicas have answered the read in time")
)

// readQuorum returns the result that a quorum gives without ordering, if there is one.
func (s *Server) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	// The tickets are blank, and only name the peers to ask. This replica compares the answers itself, so they need no
	// MACs for the client.
	var all []wire.Ticket
	for _, i := range *s.members.Load() {
		all = append(all, wire.Ticket{Replica: i})
	}

	agreed := make(chan []byte, 1)
	failure := errNoAgreement
	s.reads.begin(s.caller(ctx).name, op, 0, all, func(r *quorumRead, ok bool) {
		if ok {
			agreed <- r.result
		} else if r.digest.IsZero() {
			failure = errNoResult
		}
		close(agreed)
	})

	select {
	case result, ok := <-agreed:
		if !ok {
			return nil, failure
		}
		return result, nil
	case <-ctx.Done():
		return nil, errFewAnswers
	case <-s.stopping:
		return nil, errStopping
	}
}

// orderRead orders an operation under a client id of this replica.
func (s *Server) orderRead(ctx context.Context, op []byte) (*pbftv1.ReadResponse, error) {
	client := fmt.Sprintf("reads/%d", s.index)
	_, free, _, err := s.backend.ClientInfo(ctx, client)
	if err != nil {
		return nil, errUnavailable(ctx, err)
	}

	// A fresh session ensures that the read is never answered with the stored result of an earlier one.
	in := &pbftv1.SubmitRequest{Client: client, Session: rand.Uint64() | 1, Number: s.readNumbers.next(free), Op: op}
	o, err := s.newOrder(ctx, in, fieldNames{number: "number", op: "op"})
	if err != nil {
		return nil, err
	}

	agreed, err := s.submit(ctx, o)
	if err != nil {
		return nil, err
	}
	if agreed.result.Tombstone {
		return nil, status.Errorf(codes.Unavailable, "the result of %d bytes is no longer stored; repeat the read",
			agreed.result.Size)
	}
	return &pbftv1.ReadResponse{Result: agreed.result.Value}, nil
}

// readNumbers assigns the request numbers of the reads that this replica orders. It is safe for concurrent use.
type readNumbers struct{ last atomic.Uint64 }

// next returns a number that is at least free. The numbers are otherwise consecutive, because a gap could close the
// numbers of reads that are still in flight.
func (r *readNumbers) next(free uint64) uint64 {
	for {
		last := r.last.Load()
		next := max(last+1, free)
		if r.last.CompareAndSwap(last, next) {
			return next
		}
	}
}
