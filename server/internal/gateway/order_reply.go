package gateway

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// Posting is one reply to be sent to a reply URL.
type Posting struct {
	View       uint64
	Client     string
	Number     uint64
	N          uint64 // N is the sequence number of the batch that executed the request.
	URL        []byte
	ClientTime uint64 // ClientTime holds IEEE 754 bits, or request.NoClientTime if the request had none.
	Op         []byte
	Result     request.Result
}

// PostReply sends a reply to the URL named in the request, in the background. It does not retain p and never blocks.
func (s *Server) PostReply(p Posting) {
	r := &api.Reply{
		View: p.View, Client: p.Client, Number: p.Number, URL: string(p.URL), ClientTime: p.ClientTime, Op: p.Op,
		Execution: api.Execution{Result: p.Result},
	}
	r.Execution.Result.N = p.N
	if verdict := idempotency.VerdictOf(&p.Result); verdict.Code == idempotency.Repeated {
		s.describeFirst(r, verdict.First)
	}

	if s.auth != nil {
		r.Owner = request.OwnerOf(p.Client)
	}

	// The POST may wait in its queue for a long time. It is tied to the key that holds the name now, so that it is not
	// sent if that key has been revoked or replaced by then.
	if name := request.NameOf(p.Client); s.auth != nil && name != request.AdminClient {
		key := s.auth.Holder(name)
		r.Void = func() bool { return s.holderOf(key).rights&request.RightSubmit == 0 }
	}

	s.port.Post(r)
}

// describeFirst makes the reply to an attempt that was a repeat describe the first execution.
func (s *Server) describeFirst(r *api.Reply, first *idempotency.Record) {
	// An id that a server has chosen means nothing to the caller, who knows the write by that of its first execution.
	if request.IsAutomatic(r.Client) {
		r.Client = first.Client
		r.Number = first.Result.Number
	}

	r.Execution = repeatOf(first)
	if !first.Result.Tombstone {
		return
	}

	// The search for a long result waits for the executor, which is the caller here. It is left to the poster's worker.
	r.Op = slices.Clone(r.Op)
	r.Execution.Beginning = slices.Clone(first.Beginning)
	r.Complete = func(ctx context.Context, e *api.Execution) {
		ctx, cancel := api.WithWait(ctx)
		defer cancel()
		_ = s.fetchResult(ctx, e) // A reply that says that the result is gone is better than none.
	}
}

// fetchResult replaces the tombstone of an execution with the result, if this replica's client table or its history
// still has that.
func (s *Server) fetchResult(ctx context.Context, e *api.Execution) error {
	client, wanted := e.Client, e.Result
	if !wanted.Tombstone {
		return nil
	}

	found := func(value []byte) {
		e.Result = request.Result{N: wanted.N, Number: wanted.Number, Status: request.StatusOK, Value: value}
		e.Beginning = nil
	}

	_, _, stored, err := s.backend.Lookup(ctx, client, 0, wanted.Number)
	if err == nil && stored.Status == request.StatusOK && stored.N == wanted.N && !stored.Tombstone {
		found(stored.Value)
		return nil
	}

	// Reading an old batch costs as much as it does for a receipt, so the two share their limit.
	if !s.receipts.take(ctx, request.OwnerOf(client)) {
		return status.Errorf(codes.ResourceExhausted, "this replica reads at most %d old results per second", maxReceipts)
	}

	searched := false
	err = s.backend.Follow(ctx, feed.Log, feed.Position{Batch: wanted.N}, func(p *feed.Page) error {
		for _, entry := range p.Entries {
			isWanted := entry.Batch == wanted.N && entry.Client == client && entry.Number == wanted.Number
			if isWanted && !entry.NoResult && entry.Size == 0 {
				found(entry.Value)
			}
		}

		if searched = !e.Result.Tombstone || p.Next.Batch > wanted.N; searched {
			return errEnough
		}
		return nil
	})
	if searched {
		return nil
	}
	return err
}

// errEnough ends a feed once it has shown what was wanted.
var errEnough = errors.New("no further pages are needed")
