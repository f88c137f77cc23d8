package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
)

// A Snapshot is the result of a read as of the end of one batch.
type Snapshot struct {
	// N is the sequence number of the batch.
	N uint64
	// Value is the application's result. It shares its memory with other results, so clone it if you keep it for a
	// long time.
	Value []byte
}

// ErrNoAnswer means that the replicas cannot answer a read as of the requested batch. The batch may be too old, the
// operation may not be a read, or the application may not be a statemachine.PastReader.
var ErrNoAnswer = errors.New("pbftclient: the replicas cannot answer this read as of that batch")

const (
	// latestAttempts is the number of times that ReadLatest tries to read without ordering.
	latestAttempts = 3
	// A read that the replicas could not answer yet is repeated after a pause, which doubles up to maxReadPause.
	firstReadPause = 5 * time.Millisecond
	maxReadPause   = 500 * time.Millisecond
	// maxReadSlack limits the extra time that a repeated read gets, in case its result is large and the links are slow.
	maxReadSlack = time.Minute
)

// ReadLatest is like [Session.Read], but also returns the batch that the result reflects. Pass that batch to
// [Session.ReadAt] to read more of the same state, or to [Session.Follow] to follow later changes.
//
// While writes are being executed, ReadLatest may return [ErrNoAnswer] unless the application implements
// statemachine.PastReader. As a last resort, ReadLatest orders the operation and reads as of the batch that executed
// it.
func (s *Session) ReadLatest(ctx context.Context, op []byte) (Snapshot, error) {
	for range latestAttempts {
		got, err := s.readOnce(ctx, op, readGoal{kind: latestBatch})
		if !errors.Is(err, errOrder) && !errors.Is(err, errForgotten) {
			return s.c.checkedSnapshot(ctx, op, got, err)
		}
	}

	// Ordering yields a batch that is recent enough. Its result cannot be used, however, because it may reflect the
	// state in the middle of that batch, whereas a snapshot reflects the state at its end.
	ordered, err := s.c.persist(ctx, func() (Result, error) { return s.lastResort(ctx, op) })
	if err != nil {
		return Snapshot{}, err
	}
	return s.ReadAt(ctx, ordered.N, op)
}

// ReadAt returns the result that a read-only operation had at the end of batch n, once f+1 replicas agree on it. It
// waits until that batch has been executed, and never orders the operation. If the application no longer knows the
// answer, the error matches [ErrNoAnswer].
func (s *Session) ReadAt(ctx context.Context, n uint64, op []byte) (Snapshot, error) {
	got, err := s.readAt(ctx, n, op)
	return s.c.checkedSnapshot(ctx, op, got, err)
}

// readAt is like ReadAt, but does not check the result.
func (s *Session) readAt(ctx context.Context, n uint64, op []byte) (Snapshot, error) {
	goal := readGoal{kind: givenBatch, at: n}
	backoff := wait.Backoff{First: firstReadPause, Max: maxReadPause}
	for {
		began := time.Now()
		got, err := s.readOnce(ctx, op, goal)
		if errors.Is(err, errForgotten) {
			return got, fmt.Errorf("%w (batch %d)", ErrNoAnswer, n)
		}
		if !errors.Is(err, errOrder) {
			return got, err
		}

		// The attempt may simply have run out of time, so the next one gets longer.
		goal.slack = min(goal.slack+time.Since(began), maxReadSlack)
		if err := s.c.pause(ctx, backoff.Next()); err != nil {
			return Snapshot{}, fmt.Errorf("%w: too few replicas have answered as of batch %d: %w", ErrNotSent, n, err)
		}
	}
}

// Follow returns an iterator that reads from the application whenever the cluster has executed new batches, beginning
// with the first batch above after. Each step calls query to get an operation, and yields the result of
// [Session.ReadAt] for that operation as of the newest batch that f+1 replicas have executed. A slow caller therefore
// skips batches.
//
// Follow can track a statemachine.PastReader without gaps if the application has an operation that returns everything
// since a cursor. The loop body advances the cursor, and query encodes it. For most applications, [Client.FollowEvents]
// is simpler. The iteration ends after the first error, which is [ErrOtherHistory] if it finds that a seal has taken
// the cluster back before the last result.
func (s *Session) Follow(ctx context.Context, after uint64, query func() []byte) iter.Seq2[Snapshot, error] {
	return func(yield func(Snapshot, error) bool) {
		head, err := s.c.AwaitBatch(ctx, after+1)
		for {
			var got Snapshot
			if err == nil {
				got, err = s.ReadAt(ctx, head, query())
			}
			if !yield(got, err) || err != nil {
				return
			}
			head, err = s.c.awaitBatchAfter(ctx, head)
		}
	}
}

// awaitBatchAfter is like AwaitBatch for the successor of an executed batch, but fails if that one has been lost.
func (c *Client) awaitBatchAfter(ctx context.Context, last uint64) (head uint64, err error) {
	for head = last; ; {
		head, err = c.feeds.AwaitOtherHead(ctx, head)
		if err != nil {
			return 0, fmt.Errorf("waiting for batch %d: %w", last+1, err)
		}
		if head > last {
			return head, nil
		}

		// f+1 replicas may merely be behind, so it takes a quorum to tell.
		if now, _, err := mirror.Now(ctx, feedSource{c}); err == nil && now.Seen() < last {
			return 0, feed.OtherHistory(feed.Cursor{Position: feed.Position{Batch: last + 1}})
		}
	}
}

// ReadLatest reads in the default session. See [Session.ReadLatest].
func (c *Client) ReadLatest(ctx context.Context, op []byte) (Snapshot, error) {
	return c.first.ReadLatest(ctx, op)
}

// ReadAt reads in the default session. See [Session.ReadAt].
func (c *Client) ReadAt(ctx context.Context, n uint64, op []byte) (Snapshot, error) {
	return c.first.ReadAt(ctx, n, op)
}

// Follow follows the application in the default session. See [Session.Follow].
func (c *Client) Follow(ctx context.Context, after uint64, query func() []byte) iter.Seq2[Snapshot, error] {
	return c.first.Follow(ctx, after, query)
}

// readOnce makes one attempt at a read whose result is tied to a batch. It returns errOrder if another attempt may
// succeed.
func (s *Session) readOnce(ctx context.Context, op []byte, goal readGoal) (Snapshot, error) {
	if err := s.c.awaitLimits(ctx); err != nil {
		return Snapshot{}, err
	}

	got, err := s.askRead(ctx, op, goal)
	return Snapshot{N: got.N, Value: got.Value}, err
}

// preparePinned returns an error if a read whose result is tied to a batch cannot succeed. Such reads cannot use
// vouchers, and often come in series, so the client keeps its streams to all replicas for a while.
func (c *Client) preparePinned(ctx context.Context, op []byte) error {
	c.streams.keptUntil = c.now() + int64(longHold)
	if err := c.checkRefusal(ctx); err != nil {
		return err
	}

	unable := c.voters.Where(func(i int) bool { return c.conns[i].up && !c.conns[i].info.ReadsAt })
	switch {
	case c.closed:
		return errUnsent
	case c.settled && len(op) > c.limits.operation:
		return invalid("an operation must not be larger than %d bytes, got %d", c.limits.operation, len(op))
	case c.voters.Decide(unable):
		return fmt.Errorf("%w: %w", ErrNoAnswer, membership.ErrTooOld)
	}
	return nil
}
