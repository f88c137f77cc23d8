package gateway

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/wire"
)

// read answers a read from a client that compares the answers of a quorum itself. It does not block.
func (t *stream) read(q *wire.ReadQuery) {
	out := wire.ReadAnswer{Handle: q.Handle, ID: q.ID, Order: true}
	h := t.handles[q.Handle]
	// Check the right for each read, because no later execution would notice that it has been revoked.
	if h == nil || t.mayListen(h.key.client) != nil || t.s.checkOp("op", len(q.Op)) != nil {
		t.out.addRead(out) // When the client submits it for ordering, the refusal gives the reason.
		return
	}
	if q.Vouched {
		t.s.reads.begin(slices.Clone(q.Op), q.ID, h.tickets, func(r *quorumRead, ok bool) {
			if !ok {
				t.out.addRead(out)
				return
			}
			out.Epoch, out.Result, out.Order = r.epoch, r.result, false
			for i := range r.vouchers {
				r.vouchers[i].Handle, r.vouchers[i].Read = out.Handle, out.ID
			}
			t.out.addRead(out, r.vouchers...)
		})
		return
	}
	t.s.backend.AnswerReads(t.s.index, [][]byte{slices.Clone(q.Op)}, func(_ int, epoch uint64, result []byte, ok bool) {
		out.Epoch, out.Order = epoch, !ok
		switch {
		case !ok:
		case q.Digest:
			out.Digest = t.s.cluster.ValueDigest(result)
		default:
			out.Result = result
		}
		t.out.addRead(out)
	})
}

// Read answers a caller that trusts this replica. If the operation has to be ordered, the replica orders it under a
// client id of its own, which is possible only if clients have no keys.
func (a api) Read(ctx context.Context, in *pbftv1.ReadRequest) (*pbftv1.ReadResponse, error) {
	if err := a.may(ctx, request.RightSubmit); err != nil {
		return nil, err
	}
	if err := a.checkOp("op", len(in.GetOp())); err != nil {
		return nil, err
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
		"and it cannot order in a client's name: sign and submit the operation, or read through pbft serve")
}

// readAttempts is how many times a read is tried if it cannot be ordered. An attempt can fail merely because it raced
// with a write.
const readAttempts = 8

var (
	errNoAgreement = errors.New("no quorum gives the same answer")
	errNoResult    = errors.New("this replica has no result without ordering")
	errFewAnswers  = errors.New("too few replicas have answered the read in time")
)

// readQuorum returns the result that a quorum gives without ordering, if there is one.
func (s *Server) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	var all []wire.Ticket
	for _, i := range *s.members.Load() {
		all = append(all, wire.Ticket{Replica: i})
	}
	agreed, failure := make(chan []byte, 1), errNoAgreement
	s.reads.begin(op, 0, all, func(r *quorumRead, ok bool) {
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
	in := &pbftv1.SubmitRequest{Client: client, Session: rand.Uint64() | 1, Number: s.nextRead(free), Op: op}
	o, err := s.newOrder(ctx, in, fieldNames{number: "number", op: "op"})
	if err != nil {
		return nil, err
	}
	got, err := s.submit(ctx, o)
	if err != nil {
		return nil, err
	}
	if got.result.Tombstone {
		return nil, status.Errorf(codes.Unavailable, "the result of %d bytes is not kept any more: read again",
			got.result.Size)
	}
	return &pbftv1.ReadResponse{Result: got.result.Value}, nil
}

// nextRead returns the request number for the next read that this replica orders. It is at least free. The numbers are
// otherwise consecutive, because a gap could close the numbers of reads that are still in flight.
func (s *Server) nextRead(free uint64) uint64 {
	for {
		last := s.lastRead.Load()
		if next := max(last+1, free); s.lastRead.CompareAndSwap(last, next) {
			return next
		}
	}
}
