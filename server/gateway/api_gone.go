package gateway

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file answers for a write whose result the replicas have not kept. The application may have refused it, so such a
// call succeeds only if what is left of the result shows otherwise.

// resultGone is the status of such a write for POST /request, and the reason in the ErrorInfo of errResultGone.
const resultGone = "RESULT_GONE"

// An executedWrite is what is known about the result of a write.
type executedWrite struct {
	result    request.Result
	beginning []byte // beginning is set if the result is a tombstone, and an idempotency key has kept its first bytes.
	repeated  bool   // repeated is set if an earlier call with the same key has executed the write.
	refused   bool   // refused is set by judge.
}

// judge decides whether the application has refused a write, by what is left of its result.
func (s *Server) judge(op []byte, e *executedWrite) { e.refused = s.refuses(op, e.left()) }

// recoverResult judges the execution of a write without a key. The history may have a result that the client table has
// dropped. If not, the execution is blank.
func (s *Server) recoverResult(ctx context.Context, client string, op []byte, result request.Result) *executedWrite {
	e := &executedWrite{result: result}
	if result.Tombstone {
		ctx, cancel := withWait(ctx)
		defer cancel()
		_ = s.role.fetchResult(ctx, client, e)
	}

	s.judge(op, e)
	return e
}

// repeatOf returns the execution that a key's record describes.
func repeatOf(first *idempotency.Record) executedWrite {
	return executedWrite{result: first.Result, beginning: first.Beginning, repeated: true}
}

// isBlank reports whether nothing is left that could tell a refusal from a success.
func (e *executedWrite) isBlank() bool { return e.result.Tombstone && len(e.beginning) == 0 }

// left returns the result, or else its beginning.
func (e *executedWrite) left() []byte {
	if e.result.Tombstone {
		return e.beginning
	}
	return e.result.Value
}

// value returns what the caller gets as the result, and reports whether there is any.
func (e *executedWrite) value() ([]byte, bool) {
	if !e.result.Tombstone {
		return e.result.Value, true
	}
	if !e.refused { // A stored value may begin with ERROR too.
		return nil, false
	}

	abridged := idempotency.Abridged(e.beginning)
	return abridged, abridged != nil
}

// warning returns what the caller must know in order to read the answer correctly, or nil.
func (e *executedWrite) warning() *string {
	var texts []string
	if e.isBlank() {
		texts = append(texts, idempotency.ExplainGone)
	} else if e.result.Tombstone {
		texts = append(texts, idempotency.ExplainBeginning)
	}
	if e.repeated && e.refused {
		texts = append(texts, idempotency.ExplainReplayed)
	}

	if len(texts) == 0 {
		return nil
	}
	return new(strings.Join(texts, "; "))
}

// errResultGone returns the error for an execution that is blank. Its code is that of an expired request, which callers
// know not to send again, and which neither curl --retry nor a load balancer repeats.
func errResultGone(client string, r *request.Result) error {
	info := &errdetails.ErrorInfo{Reason: resultGone, Domain: "pbft", Metadata: nameOfWrite(client, r)}
	text := fmt.Sprintf("request %d of client %q, in batch %d: %s", r.Number, client, r.N, idempotency.ExplainGone)
	return withDetails(codes.OutOfRange, text, info)
}

// nameOfWrite returns the metadata that names an executed write in an ErrorInfo.
func nameOfWrite(client string, r *request.Result) map[string]string {
	return map[string]string{
		"client": client, "number": strconv.FormatUint(r.Number, 10), "n": strconv.FormatUint(r.N, 10),
	}
}

// fetchResult looks in this replica's client table, and then in its history.
func (r replicaRole) fetchResult(ctx context.Context, client string, e *executedWrite) error {
	s := r.s
	wanted := e.result
	if !wanted.Tombstone {
		return nil
	}

	found := func(value []byte) {
		e.result = request.Result{N: wanted.N, Number: wanted.Number, Status: request.StatusOK, Value: value}
		e.beginning = nil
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

		if searched = !e.result.Tombstone || p.Next.Batch > wanted.N; searched {
			return errEnoughSent
		}
		return nil
	})
	if searched {
		return nil
	}
	return err
}
