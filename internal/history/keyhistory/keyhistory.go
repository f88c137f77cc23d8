// Package keyhistory lists the changes of one key, from pages that the replicas have signed
// (docs/feeds.md#who-changed-an-entry).
package keyhistory

import (
	"context"
	"errors"
	"fmt"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/mirror"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
)

// A Kind says what an item reports. Its values are those of pbft.v1.HistoryItemKind.
type Kind int

// These are the kinds of items.
const (
	Put Kind = iota + 1
	Delete
	Gap
	Progress
	End
)

// An Item is one part of a key's history. Its fields are those of pbft.v1.HistoryItem.
type Item struct {
	Kind   Kind
	Resume feed.Cursor

	// These fields describe a put or a delete. It has either a client or a cause.
	Position     feed.Position
	TimeUS       int64
	Client       string
	Number       uint64
	Organisation string
	Cause        string
	Value        []byte

	// First and Last are the batches that a gap covers. For Progress and End, they are those of the whole search, which
	// has finished with batch Searched.
	First, Last uint64
	Searched    uint64
}

// Bytes returns the approximate size of the item, in bytes.
func (it *Item) Bytes() int {
	const overhead = 256
	return overhead + len(it.Client) + len(it.Value)
}

// A Request says what to search for.
type Request struct {
	Key  []byte
	From feed.Cursor
}

// NewRequest returns the request for the changes of a key from a cursor on, or for all of them if from is empty.
func NewRequest(key []byte, from string) (r Request, err error) {
	r = Request{Key: key}
	if from != "" {
		if r.From, err = feed.ParseCursor(from); err != nil {
			return r, err
		}
	}

	r.From.Position = r.From.Start()
	return r, signedanswer.CheckKey(key)
}

// ErrFuture matches the error for a search that would begin beyond the next batch.
var ErrFuture = errors.New("is in the future")

// progressEvery is the least time between two items of the kind Progress.
const progressEvery = time.Second

// Run passes the history of a key to send, oldest first, up to a batch that follows every write that has been answered
// so far. It returns nil only after it has sent the item of the kind End.
func Run(ctx context.Context, src mirror.Source, r Request, send func([]Item) error) error {
	src = impatient{Source: src}
	if err := check(ctx, src, r.From); err != nil {
		return err
	}

	now, _, err := mirror.Now(ctx, src)
	if err != nil {
		return err
	}
	if r.From.Seen() > now.Seen() { // "No change since then" would be true, but hide the caller's mistake.
		return fmt.Errorf("position %v %w: the cluster's last batch is %d", r.From.Position, ErrFuture, now.Seen())
	}

	query := signedanswer.WritesQuery{From: r.From, Last: now.Seen(), Key: r.Key}
	search := Item{Kind: Progress, First: r.From.Batch, Last: query.Last}
	reported := time.Now()
	var gap *Item
	var beforeGap feed.Cursor

	// Even a cursor at the end is asked about, because it may belong to another history.
	for search.Kind != End {
		page, err := nextPage(ctx, src, query)
		if err != nil {
			return err
		}
		if gap == nil {
			beforeGap = query.From
		}
		query.From = page.Resume()
		search.Resume = query.From
		search.Searched = min(page.Next.Batch-1, query.Last)
		if search.Searched == query.Last {
			search.Kind = End
		}

		// Replicas end a gap at different batches, so it is held back until its true end is known.
		if page.Gap {
			if gap == nil {
				gap = &Item{Kind: Gap, First: page.From.Batch}
			}
			gap.Last = search.Searched
			gap.Resume = query.From
			if search.Kind != End {
				continue
			}
		}

		var items []Item
		if gap != nil {
			if gap.Resume, err = passGap(ctx, src, beforeGap, gap.Resume); err != nil {
				return err
			}
			if page.Gap {
				search.Resume = gap.Resume
			}
			items = append(items, *gap)
			gap = nil
		}
		for i := range page.Entries {
			items = append(items, itemOf(&page.Entries[i]))
		}
		if search.Kind == End || time.Since(reported) >= progressEvery {
			items = append(items, search)
			reported = time.Now()
		}

		if len(items) == 0 {
			continue
		}
		if err := send(items); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error if a cursor is not, or may not be, one of the current history.
func check(ctx context.Context, src mirror.Source, c feed.Cursor) error {
	if c.Seen() == 0 {
		return nil
	}

	standing, err := mirror.Locate(ctx, src, c.Checked())
	if err == nil && standing == feed.Foreign {
		return feed.OtherHistory(c)
	}
	return err
}

// passGap returns the cursor to hand out for the end of a gap. That has no batch to name, so it needs a date if a plain
// position would be refused.
func passGap(ctx context.Context, src mirror.Source, before, end feed.Cursor) (feed.Cursor, error) {
	err := check(ctx, src, end)
	if reused, ok := errors.AsType[*feed.ReusedError](err); ok {
		// The date may be that of a rollback which has come during the search.
		return reused.Current(), check(ctx, src, before)
	}
	return end, err
}

// patience is how long a search waits for one answer.
const patience = time.Minute

// An impatient source gives up on a question, so that a search always ends.
type impatient struct{ mirror.Source }

func (s impatient) Ask(ctx context.Context, subject pbftv1.Subject, op []byte) (*pbftv1.Answer, error) {
	limited, cancel := context.WithTimeout(ctx, patience)
	defer cancel()

	answer, err := s.Source.Ask(limited, subject, op)
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		return nil, fmt.Errorf("the history is incomplete, because too few replicas have given the same answer within %v; "+
			`"pbft status" shows which are down, or lack a part of the history: %s`, patience, err.Error())
	}
	return answer, err
}

func nextPage(ctx context.Context, src mirror.Source, q signedanswer.WritesQuery) (feed.Page, error) {
	answer, err := src.Ask(ctx, pbftv1.Subject_SUBJECT_WRITES, q.Op())
	if err != nil {
		return feed.Page{}, err
	}

	page, err := signedanswer.DecodePage(answer.GetResult(), q.From)
	if err != nil || q.From.Batch > q.Last {
		return page, err
	}
	return page, page.Check() // Without keys, a page is one replica's word, and must at least advance.
}

func itemOf(e *feed.Entry) Item {
	item := Item{
		Kind: Delete, Resume: e.Resume(), Position: e.Position, TimeUS: e.TimeUS, Client: e.Client, Number: e.Number,
	}
	if e.Topic == feed.Put {
		item.Kind = Put
		item.Value = e.Value
	}

	if e.Client == "" {
		item.Cause = string(e.Op)
	} else {
		item.Organisation = string(e.Op)
	}
	return item
}
