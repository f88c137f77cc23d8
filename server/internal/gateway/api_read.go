package gateway

import (
	"context"
	"errors"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/wire"
)

// Query answers a valid read in the cheapest way that works.
func (b behindPort) Query(ctx context.Context, op []byte) ([]byte, error) {
	result, err := b.readUnordered(ctx, op)
	if errors.Is(err, errNoAgreement) {
		return b.orderRead(ctx, op)
	}
	return result, err
}

// readUnordered answers a read without ordering it. It returns errNoAgreement if this server should order it instead.
func (s *Server) readUnordered(ctx context.Context, op []byte) ([]byte, error) {
	switch result, err := s.readQuorum(ctx, op); {
	case err == nil:
		return result, nil
	case !errors.Is(err, errNoAgreement):
		return nil, api.Unavailable(ctx, err)
	case s.auth == nil:
		return nil, err
	default:
		return s.readAsCaller(ctx, op)
	}
}

// KnownToWrite reports whether a quorum says that an operation would write.
func (b behindPort) KnownToWrite(ctx context.Context, op []byte) bool {
	answer, err := b.readUnordered(ctx, request.AskIfWrites(op))
	return err == nil && request.SaysWrites(answer)
}

// readAsCaller has a quorum sign the result, since a replica cannot order on behalf of a client that has a key. Unlike
// readQuorum, this tells the application who is reading, and copes with a value that keeps changing.
func (s *Server) readAsCaller(ctx context.Context, op []byte) ([]byte, error) {
	proof, err := s.port.Queries().Prove(ctx, api.FreshQuestion(pbftv1.Subject_SUBJECT_READ, op))
	return proof.GetAnswer().GetResult(), err
}

var (
	errNoAgreement = errors.New("no quorum gives the same answer")
	errAskAgain    = errors.New("the replicas have no room or no time for the read")
)

// readQuorum keeps asking while the replicas are merely busy, because ordering would need them too, and give them more
// work.
func (s *Server) readQuorum(ctx context.Context, op []byte) ([]byte, error) {
	pauses := wait.Backoff{First: api.ABatch, Max: api.MinOverloadPause}
	for {
		result, err := s.askQuorum(ctx, op)
		if !errors.Is(err, errAskAgain) {
			return result, err
		}
		if !wait.Sleep(ctx, pauses.Next()) {
			return nil, ctx.Err()
		}
	}
}

// askQuorum makes one attempt for readQuorum.
func (s *Server) askQuorum(ctx context.Context, op []byte) ([]byte, error) {
	// The tickets are blank, and only name the peers to ask. This replica compares the answers itself, so they need no
	// MACs for the client.
	var all []wire.Ticket
	for _, i := range *s.members.Load() {
		all = append(all, wire.Ticket{Replica: i})
	}

	var result []byte
	ended := make(chan error, 1)
	s.reads.begin(s.caller(ctx).name, op, 0, all, func(r *quorumRead, ok bool) {
		switch {
		case ok:
			result = r.result
			ended <- nil
		case r.busy && len(op) <= message.MaxReadBytes:
			ended <- errAskAgain
		default:
			ended <- errNoAgreement
		}
	})

	select {
	case err := <-ended:
		return result, err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-s.port.Stopping().Done():
		return nil, api.ErrStopping
	}
}

// ordersReads reports whether the rules in force let a request be ordered as a read.
func (s *Server) ordersReads() bool { return s.config().RulesVersion >= rules.OrderedReadsSince }

// orderRead orders an operation as a read, if the rules and the application allow that.
func (s *Server) orderRead(ctx context.Context, op []byte) ([]byte, error) {
	epoch := s.backend.Info().Epoch
	if !s.ordersReads() {
		if (behindPort{s}).KnownToWrite(ctx, op) {
			return nil, api.ErrNotARead
		}
		return s.submitRead(ctx, op)
	}

	// An application opts in with a version of its own, and thus only at the start of an epoch.
	for epoch >= s.strictFromEpoch.Load() {
		out, err := s.submitUnnumbered(ctx, pbftv1.RequestKind_REQUEST_KIND_READ, op)
		if err != nil {
			return nil, err
		}

		switch answer, verdict := request.ParseReadResult(out.Value); {
		case out.Tombstone, verdict == request.Again:
			// The next batch can answer it. The caller's deadline ends the attempts.
		case verdict == request.Unsupported:
			s.strictFromEpoch.Store(epoch + 1)
		default:
			return answer, api.ReadError(verdict)
		}
	}
	return s.submitRead(ctx, op)
}

// submitRead orders a read as an ordinary operation, which may write.
func (s *Server) submitRead(ctx context.Context, op []byte) ([]byte, error) {
	if err := ctx.Err(); err != nil {
		return nil, api.Unavailable(ctx, err)
	}

	out, err := s.submitUnnumbered(ctx, pbftv1.RequestKind_REQUEST_KIND_OPERATION, op)
	code := status.Code(err)
	mayHaveRun := out.Tombstone || code == codes.DeadlineExceeded || code == codes.OutOfRange

	switch {
	case mayHaveRun && !s.port.HostsKV(): // The writes of kv never get this far.
		return nil, api.ErrSubmitted
	case out.Tombstone, s.port.HostsKV() && kvop.IsBatchFull(out.Value):
		return nil, api.Later(codes.Unavailable, api.ABatch, "the replicas had no room for the result: repeat the read")
	}
	return out.Value, err
}

// submitUnnumbered orders a request under an identity that this server chooses.
func (s *Server) submitUnnumbered(ctx context.Context, kind pbftv1.RequestKind, op []byte) (request.Result, error) {
	w := &api.Write{SubmitRequest: &pbftv1.SubmitRequest{Kind: kind, Op: op}, Names: api.SubmitFields, Unnamed: true}
	r, err := s.port.CheckWrite(w)
	if err != nil {
		return request.Result{}, err
	}

	ctx, cancel := context.WithDeadline(ctx, api.Deadline(ctx, true))
	defer cancel()

	e, err := (&writeCall{Server: s, w: w, request: r}).orderUnderIdentity(ctx)
	if err != nil {
		return request.Result{}, err
	}
	return e.Result, nil
}

// racesWithWrites reports whether correct signers may disagree on a question because they answer it at different times.
func racesWithWrites(q *message.FetchSignature) bool {
	return pbftv1.Subject(q.Subject) == pbftv1.Subject_SUBJECT_READ || asksForNow(q)
}

// steadyBatches is how many batches must have been executed during a race before the signers wait for further ones.
// After a single write, they would wait in vain.
const steadyBatches = 2

// A readRace follows the attempts to have a read signed. A race with a single write ends by itself, because the
// signatures of those who were ahead still count once the others have caught up. If every batch changes the result,
// however, the signers rarely agree by chance. They are then asked to wait for a batch that is still to come, so that
// all answer from the same state.
type readRace struct {
	lost  uint64 // lost counts the attempts in which the signers have disagreed.
	first uint64 // first is the batch that this replica's answer reflected when they first did.
	aimed uint64 // aimed is the last executed batch at the time when the previous attempt was aimed, or 0.
}

// next records an attempt, and returns the batch just before which the next one should be answered, or 0 for at once.
func (r *readRace) next(ctx context.Context, b Backend, raced bool, d *Draft) uint64 {
	if !raced {
		return 0
	}

	r.lost++
	if r.lost == 1 {
		r.first = d.N
	}

	// The draft may be old by now, because the attempt may have waited for a silent replica.
	_, _, executed, err := b.ClientInfo(ctx, "")
	if err != nil || executed < r.first+steadyBatches {
		return 0
	}

	// The signers keep the floors of the first attempt, so the batch must only be one that none has passed when the
	// question arrives. The caller waits for each batch of the lead, so it begins with what one round trip has brought.
	// Batches come in bursts, so it then grows with what the last attempt has brought.
	lead := r.lost * (executed - max(r.first, r.aimed))
	r.aimed = executed
	return executed + lead + 1
}
