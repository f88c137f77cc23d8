package mirror

import (
	"context"
	"iter"
	"slices"
	"testing"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/history/signedanswer"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// hasty is a source with an empty state after batch 1. It then sends its pages at once.
type hasty []feed.Page

var afterFirst = feed.Cursor{Position: feed.Position{Batch: 2}}

func (hasty) Ask(_ context.Context, subject pbftv1.Subject, _ []byte) (*pbftv1.Answer, error) {
	if subject == pbftv1.Subject_SUBJECT_POSITION {
		return &pbftv1.Answer{Result: signedanswer.EncodeNow(afterFirst)}, nil
	}
	result, err := signedanswer.EncodeState(&signedanswer.StateQuery{}, afterFirst, func(func(key, value []byte) bool) {})
	return &pbftv1.Answer{Result: result}, err
}

func (s hasty) Changes(ctx context.Context, _ feed.Selection, _ feed.Cursor) iter.Seq2[feed.Page, error] {
	return func(yield func(feed.Page, error) bool) {
		for _, page := range s {
			if !yield(page, nil) {
				return
			}
		}
		<-ctx.Done()
		yield(feed.Page{}, ctx.Err())
	}
}

func TestAMarkThatIsNotDueIsPostponed(t *testing.T) {
	quiet := func(n uint64) feed.Page {
		return feed.Page{From: feed.Position{Batch: n}, Next: feed.Position{Batch: n + 1}}
	}
	half := feed.Page{From: feed.Position{Batch: 4}, Next: feed.Position{Batch: 4, Index: 1}}
	half.Entries = []feed.Entry{{Position: half.From, Topic: feed.Put}}
	rest := feed.Page{From: half.Next, Next: feed.Position{Batch: 7}}

	for name, test := range map[string]struct {
		pages hasty
		want  []uint64
	}{
		"only the last of several":  {hasty{quiet(2), quiet(3), quiet(4)}, []uint64{1, 4}},
		"not after a later change":  {hasty{quiet(2), quiet(3), half}, []uint64{1}},
		"after the mark of a batch": {hasty{quiet(2), quiet(3), half, rest}, []uint64{1, 4, 6}},
	} {
		testport.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), feed.QuietPeriod+time.Millisecond)
			defer cancel()

			var got []uint64
			err := Run(ctx, test.pages, Request{}, func(items []Item) error {
				for _, item := range items {
					if item.Kind == Synced {
						got = append(got, item.Batch)
					}
				}
				return nil
			})
			if !slices.Equal(got, test.want) {
				t.Errorf("%s: the marks are for the batches %v, want %v (%v)", name, got, test.want, err)
			}
		})
	}
}
