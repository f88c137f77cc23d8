package feed

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// ticking is a source with one batch every second. Batch n has one event, whose topic is n and a slash.
type ticking struct {
	scripted
	began   time.Time
	keyless bool
	spoil   func(*Page) error // spoil, if it is set, alters the signed pages.

	questions, filtered, whole atomic.Int64 // These count the questions, and the streams of both sorts.
}

func (s *ticking) Members(context.Context) (Members, error) {
	return Members{Voters: quorum.Everybody(4), Keyed: !s.keyless}, nil
}

func (s *ticking) page(ctx context.Context, wanted Selection, at Position) (Page, error) {
	if !wait.Sleep(ctx, time.Until(s.began.Add(time.Duration(at.Batch)*time.Second))) {
		return Page{}, ctx.Err()
	}

	entry := Entry{Position: at, Topic: fmt.Sprint(at.Batch, "/")}
	page := Page{From: at, Next: Position{Batch: at.Batch + 1}, Entries: []Entry{entry}}
	return page.WithPrefix(wanted.Kind, wanted.Prefix), nil
}

func (s *ticking) Prove(ctx context.Context, wanted Selection, from Cursor) (Page, error) {
	s.questions.Add(1)
	page, err := s.page(ctx, wanted, from.Position)
	if err == nil && s.spoil != nil {
		err = s.spoil(&page)
	}
	return page, err
}

func (s *ticking) Stream(
	ctx context.Context, _ Members, _ int, wanted Selection, at Position, take func(Page) bool,
) error {
	if wanted.Prefix != "" {
		s.filtered.Add(1)
	} else if wanted.Kind == Events {
		s.whole.Add(1)
	}

	for {
		page, err := s.page(ctx, wanted, at)
		if err != nil || !take(page) {
			return err
		}
		at = page.Next
	}
}

// followTopics follows ten batches for each topic at once, and checks that every follower gets exactly its event.
func (s *ticking) followTopics(t *testing.T, topics ...int) {
	s.began = time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	hub := NewHub(ctx, s, errHubClosed)
	defer hub.Wait()
	defer cancel()

	var followers sync.WaitGroup
	defer followers.Wait()
	for _, topic := range topics {
		followers.Go(func() {
			var got, want []uint64
			if topic <= 10 {
				want = append(want, uint64(topic))
			}

			for page, err := range hub.Select(ctx, Selection{Kind: Events, Prefix: fmt.Sprint(topic, "/")}, Cursor{}) {
				for _, e := range page.Entries {
					got = append(got, e.Batch)
				}
				if err != nil || page.Gap || page.Next.Batch > 10 {
					if err != nil || page.Gap || fmt.Sprint(got) != fmt.Sprint(want) {
						t.Errorf("topic %d has the events %v, and ends with %+v, %v", topic, got, page, err)
					}
					return
				}
			}
		})
	}
}

func TestFollowersOfOnePrefixShareTheirQuestions(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &ticking{}
		s.followTopics(t, 3, 3, 3, 3, 7, 7)
		if s.questions.Load() != 2*10 || s.filtered.Load()+s.whole.Load() != 0 {
			t.Errorf("two topics took %d questions in ten batches, or some streams", s.questions.Load())
		}
	})
}

func TestFilteredStreamsTakeOverIfPagesCannotBeSigned(t *testing.T) {
	for name, s := range map[string]*ticking{
		"no keys":   {keyless: true},
		"a refusal": {spoil: func(*Page) error { return errors.New("unknown question") }},
		"a gap":     {spoil: func(p *Page) error { *p = GapAt(p.From); return nil }},
	} {
		testport.Bubble(t, func(t *testing.T) {
			s.followTopics(t, 3, 3, 3)
			if s.questions.Load() > 1 || s.filtered.Load() != 4 || s.whole.Load() != 0 {
				t.Errorf("%s: there were %d questions, %d filtered streams and %d whole ones",
					name, s.questions.Load(), s.filtered.Load(), s.whole.Load())
			}
		})
	}
}

func TestTooManyPrefixesShareTheWholeFeed(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		topics := make([]int, 4*askingRunsPerVoter+maxRuns)
		for i := range topics {
			topics[i] = i + 1
		}

		s := &ticking{}
		s.followTopics(t, topics...)
		if s.questions.Load() > 11*4*askingRunsPerVoter || s.whole.Load() == 0 {
			t.Errorf("there were %d questions and %d whole streams", s.questions.Load(), s.whole.Load())
		}
	})
}
