package pbftclient

import (
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
)

// ErrOtherHistory ends a feed whose follower has seen batches that the cluster no longer has, because it has been
// restored from a backup, or because a seal has lost them or may have changed their results. It also refuses a
// plain position that such a recovery may have used again.
var ErrOtherHistory = feed.ErrOtherHistory

// A Position is a place in the log or among the application's events. It means the same at every replica. The
// zero value is the beginning. A restore or a seal may use positions again, and from then on a feed refuses to begin at
// any of those. A follower should therefore store the Resume of its last entry or event instead.
type Position struct {
	Batch uint64 // Batch is the sequence number of a batch.
	Index uint32 // Index counts the batch's operations, or its events, from 0.
}

// ParsePosition parses the result of [Position.String], such as "12.3". A batch number alone stands for the
// beginning of that batch.
func ParsePosition(text string) (Position, error) {
	p, err := feed.ParsePosition(text)
	return Position(p), err
}

// String returns the position in the form "12.3".
func (p Position) String() string { return feed.Position(p).String() }

// Next returns the position that follows the entry or event at p.
func (p Position) Next() Position { return Position(feed.Position(p).Next()) }

// Compare returns -1, 0 or 1, depending on whether p is before, at or after o.
func (p Position) Compare(o Position) int { return feed.Position(p).Compare(feed.Position(o)) }

// An Entry is an executed operation with its result. Its slices are shared with other followers, and must not be
// modified.
type Entry struct {
	Position Position
	Resume   string    // Resume continues after this entry if it is passed to [Client.ResumeLog].
	Time     time.Time // Time is the agreed time of the batch.
	Client   string
	Number   uint64
	Op       []byte
	Result   []byte

	// NoResult is set if the operation was executed, but too few replicas know its result. This is the case for operations
	// that were executed by an earlier release.
	NoResult bool
	// Omitted describes the result if it is larger than 4 MiB, in which case Result is empty. Otherwise Omitted is nil.
	Omitted *Omitted
}

// An Event is something that the application has published with statemachine.Emit. Data is shared with other
// followers, and must not be modified.
type Event struct {
	Position Position
	Resume   string    // Resume continues after this event if it is passed to [Client.ResumeEvents].
	Time     time.Time // Time is the agreed time of the batch.
	Topic    string
	Data     []byte

	// Omitted describes the data if it is larger than 4 MiB, in which case Data is empty. Otherwise Omitted is nil.
	Omitted *Omitted
}

// Omitted stands for a value that was too large for the history.
type Omitted struct {
	Size   uint64        // Size is the size of the value in bytes.
	Digest crypto.Digest // Digest is the digest of the value, as in Result.Digest.
}

func omitted(e *feed.Entry) *Omitted {
	if e.Size == 0 {
		return nil
	}
	return &Omitted{Size: e.Size, Digest: e.Digest}
}

// FollowLog returns an iterator over the executed operations and their results, in order, from the given position
// on. At the end of the log, it waits for more. If the client has a key, it needs [RightRead].
//
// Every entry is yielded exactly once, after f+1 replicas have confirmed it, so a faulty replica cannot add, drop or
// delay an entry. The iterator continues through restarts, view changes and changes of the members. It fetches only a
// bounded amount of data in advance, so the caller may be arbitrarily slow.
//
// If the replicas no longer retain some batches, the iterator yields a [*GapError] and continues after them. Any
// other error ends the iteration: it is the context's error, [ErrClosed], [ErrOutdatedConfig], [ErrOtherHistory] or a
// [*RefusedError]. To resume, pass the last entry's Resume to [Client.ResumeLog].
func (c *Client) FollowLog(ctx context.Context, from Position) iter.Seq2[Entry, error] {
	return c.ResumeLog(ctx, from.String())
}

// ResumeLog is like [Client.FollowLog], but begins after the entry whose Resume is given. It fails with
// [ErrOtherHistory] if a restore or a seal has dropped or changed that entry, or an earlier one. It also accepts "" for
// the beginning, "now" for the entries that are still to come, and a plain position such as "12.3", unless a restore
// or a seal may have used that position again.
func (c *Client) ResumeLog(ctx context.Context, resume string) iter.Seq2[Entry, error] {
	return followFeed(ctx, c, feed.Selection{Kind: feed.Log}, resume, func(e *feed.Entry) Entry {
		return Entry{
			Position: Position(e.Position), Resume: e.Resume().String(), Time: time.UnixMicro(e.TimeUS),
			Client: e.Client, Number: e.Number, Op: e.Op, Result: e.Value, NoResult: e.NoResult, Omitted: omitted(e),
		}
	})
}

// FollowEvents is like [Client.FollowLog], but yields the events that the application emits. Earlier releases did not
// record events, so the batches that they executed count as a gap.
func (c *Client) FollowEvents(ctx context.Context, from Position) iter.Seq2[Event, error] {
	return c.ResumeEvents(ctx, from.String())
}

// ResumeEvents is like [Client.ResumeLog] for the events.
func (c *Client) ResumeEvents(ctx context.Context, resume string) iter.Seq2[Event, error] {
	return c.ResumeTopic(ctx, "", resume)
}

// ResumeTopic is like [Client.ResumeEvents], but yields only the events whose topics begin with prefix. The replicas
// leave out the others. The client asks one replica at a time for their signed answer, so a faulty one can delay an
// event by a little over a second.
func (c *Client) ResumeTopic(ctx context.Context, prefix, resume string) iter.Seq2[Event, error] {
	return followFeed(ctx, c, feed.Selection{Kind: feed.Events, Prefix: prefix}, resume, func(e *feed.Entry) Event {
		return Event{
			Position: Position(e.Position), Resume: e.Resume().String(), Time: time.UnixMicro(e.TimeUS),
			Topic: e.Topic, Data: e.Value, Omitted: omitted(e),
		}
	})
}

// cursorFor returns the place at which a follower asks to begin.
func (c *Client) cursorFor(ctx context.Context, resume string) (feed.Cursor, error) {
	switch resume {
	case "":
		return feed.Cursor{}, nil
	case feed.Now:
		now, _, err := mirror.Now(ctx, feedSource{c})
		return now, err
	}

	cursor, err := feed.ParseCursor(resume)
	if err != nil {
		return cursor, invalid("%v", err)
	}
	return cursor.Checked(), nil
}

// followFeed yields the entries of a feed, converted to T.
func followFeed[T any](
	ctx context.Context, c *Client, wanted feed.Selection, resume string, convert func(*feed.Entry) T,
) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		from, err := c.cursorFor(ctx, resume)
		if err != nil {
			yield(none, err)
			return
		}

		for page, err := range c.feeds.Select(ctx, wanted, from) {
			if err == nil && page.Gap {
				err = &GapError{First: page.From.Batch, Last: page.Next.Batch - 1}
			}
			if err != nil && !yield(none, err) {
				return
			}

			for i := range page.Entries {
				if !yield(convert(&page.Entries[i]), nil) {
					return
				}
			}
		}
	}
}

// AwaitBatch waits until f+1 replicas have executed batch n, and returns the newest batch that f+1 replicas have
// executed. If n is 0, it returns as soon as f+1 replicas have answered. The returned batch is not necessarily the
// cluster's latest; use [Client.ReadLatest] to find the latest. All callers share one stream to each replica.
func (c *Client) AwaitBatch(ctx context.Context, n uint64) (head uint64, err error) {
	head, err = c.feeds.AwaitHead(ctx, n)
	if err != nil && n > 0 {
		return 0, fmt.Errorf("waiting for batch %d: %w", n, err)
	}
	return head, err
}
