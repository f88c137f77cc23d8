package pbftclient

import (
	"context"
	"errors"
	"iter"
	"time"

	"github.com/pbft-go/pbft/internal/history/keyhistory"
)

// A HistoryKind says what a [HistoryItem] reports.
type HistoryKind int

// These are the kinds of items.
const (
	// HistoryPut says that the entry got Value.
	HistoryPut = HistoryKind(keyhistory.Put)
	// HistoryDelete says that the entry was deleted.
	HistoryDelete = HistoryKind(keyhistory.Delete)
	// HistoryGap says that the changes in the batches from First to Last are unknown.
	HistoryGap = HistoryKind(keyhistory.Gap)
	// HistoryProgress comes about once a second during a long search, which has got as far as the batch Searched.
	HistoryProgress = HistoryKind(keyhistory.Progress)
	// HistoryEnd says that the search is complete. It is the last item, unless there is an error.
	HistoryEnd = HistoryKind(keyhistory.End)
)

// A HistoryItem is one part of the history of a key.
type HistoryItem struct {
	Kind   HistoryKind
	Resume string // Resume continues after this item if it is passed to [Client.KeyHistory].

	// These fields describe a put or a delete.
	Position Position
	Time     time.Time // Time is the agreed time of the batch.
	// Client and Number identify the request, as for [Session.Receipt]. They are empty if the change has a Cause.
	Client string
	Number uint64
	// Organisation is the one that the client belonged to at the time. It is empty if there was none, or no record.
	Organisation string
	Cause        string // Cause is "expiry", "timer" or "upgrade" if no request has made the change.
	Value        []byte

	// First and Last are the batches that a gap covers. For [HistoryProgress] and [HistoryEnd], they are those of the
	// whole search, which has finished with batch Searched.
	First, Last uint64
	Searched    uint64
}

// KeyHistory returns an iterator over the changes of one entry of the application kv or of a program, oldest first. It
// includes every write that was answered before the iteration began, and then ends. To continue an earlier search, pass
// the Resume of its last item, and otherwise "". If the client has a key, it needs [RightHistory], and for a program
// also [RightBackup].
//
// f+1 replicas confirm every change, and that none is missing, unless Options.Keys is nil. Where the history has been
// trimmed or lost, the iterator yields a [HistoryGap]. The replicas read their whole history for this, which takes
// several seconds per GiB, and ten times as long while they are busy.
//
// An error ends the iteration: the context's error, [ErrClosed], [ErrOutdatedConfig], [ErrOtherHistory], a
// [*RefusedError], or one that says that too few replicas have answered for a minute. A position beyond the next batch
// is refused.
func (c *Client) KeyHistory(ctx context.Context, key, resume string) iter.Seq2[HistoryItem, error] {
	return func(yield func(HistoryItem, error) bool) {
		wanted, err := keyhistory.NewRequest([]byte(key), resume)
		if err != nil {
			yield(HistoryItem{}, invalid("%v", err))
			return
		}

		errStopped := errors.New("the caller stopped iterating")
		err = keyhistory.Run(ctx, feedSource{c}, wanted, func(items []keyhistory.Item) error {
			for _, x := range items {
				item := HistoryItem{
					Kind: HistoryKind(x.Kind), Resume: x.Resume.String(), Position: Position(x.Position),
					Client: x.Client, Number: x.Number, Organisation: x.Organisation, Cause: x.Cause, Value: x.Value,
					First: x.First, Last: x.Last, Searched: x.Searched,
				}
				if x.Kind == keyhistory.Put || x.Kind == keyhistory.Delete {
					item.Time = time.UnixMicro(x.TimeUS)
				}
				if !yield(item, nil) {
					return errStopped
				}
			}
			return nil
		})
		if errors.Is(err, keyhistory.ErrFuture) {
			err = invalid("%v", err)
		}
		if err != nil && !errors.Is(err, errStopped) {
			yield(HistoryItem{}, err)
		}
	}
}
