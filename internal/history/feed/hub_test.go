package feed

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// endless is a source of four replicas. Each batch has one entry of 64 KiB, and there are batches up to last.
type endless struct {
	last        uint64
	finish      chan struct{} // If finish is not nil, the last batch is held back until finish is closed.
	open, pages atomic.Int64  // open counts the open streams, and pages counts the pages that were sent.
}

var largeValue = make([]byte, 64<<10)

func (*endless) Members(context.Context) (Members, error) {
	return Members{Voters: quorum.Everybody(4)}, nil
}

func (*endless) Outvoted(Members, quorum.Set) {}

func (*endless) Locate(context.Context, Cursor) (Standing, error) { return Within, nil }

func (*endless) Verdict(quorum.Voters, map[int]error) error { return nil }

func (s *endless) Stream(
	ctx context.Context, _ Members, _ int, wanted Selection, at Position, take func(Page) bool,
) error {
	if wanted.Kind == Heads {
		take(Page{From: at, Next: Position{Batch: s.last + 1}})
		<-ctx.Done()
		return ctx.Err()
	}
	s.open.Add(1)
	defer s.open.Add(-1)
	for ; at.Batch <= s.last; at = (Position{Batch: at.Batch + 1}) {
		p := Page{From: at, Next: Position{Batch: at.Batch + 1}}
		if at.Index == 0 {
			p.Entries = []Entry{{Position: at, Value: largeValue}}
		}
		if at.Batch == s.last && s.finish != nil && !receive(ctx, s.finish) {
			break
		}
		s.pages.Add(1)
		if !take(p) {
			return nil
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

var errHubClosed = errors.New("closed")

// followAll checks that a follower gets every batch from the given one on, pausing after each, until the hub closes.
func followAll(t *testing.T, h *Hub, s *endless, from uint64, pause time.Duration) {
	next := from
	for page, err := range h.Pages(context.Background(), Log, Position{Batch: from}) {
		if err != nil && (!errors.Is(err, errHubClosed) || next != s.last+1) {
			t.Errorf("the follower from %d ends before batch %d: %v", from, next, err)
		}
		for _, e := range page.Entries {
			if e.Batch != next {
				t.Errorf("the follower from %d gets batch %d, want %d", from, e.Batch, next)
			}
			next++
			time.Sleep(pause)
		}
	}
}

func TestManyFollowersEndUpSharingOneStreamToEachReplica(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &endless{last: 100, finish: make(chan struct{})}
		h := NewHub(ctx, s, errHubClosed)
		var wg sync.WaitGroup
		for i := range 2 * maxRuns {
			wg.Go(func() { followAll(t, h, s, uint64(1+i), time.Duration(1+i%5)*time.Second) })
		}
		for range 600 {
			time.Sleep(time.Second)
			synctest.Wait()
			if open := s.open.Load(); open > 4*maxRuns {
				t.Fatalf("%d streams are open, want at most four for each run", open)
			}
		}
		close(s.finish) // Runs that have reached the same position merge after the next batch.
		time.Sleep(time.Minute)
		if open := s.open.Load(); open != 4 {
			t.Errorf("%d streams are open once all followers have caught up, want 4", open)
		}
		cancel()
		wg.Wait()
		h.Wait()
	})
}

func TestNothingIsFetchedForAFollowerThatDoesNotRead(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &endless{last: 1 << 40}
		h := NewHub(t.Context(), s, errHubClosed)
		for range h.Pages(t.Context(), Log, First) { //nolint:errcheck // the test counts the pages that are fetched
			time.Sleep(time.Hour)
			if pages := s.pages.Load(); pages > 2*4 {
				t.Errorf("the replicas have sent %d pages for a follower that has taken one", pages)
			}
			break
		}
		synctest.Wait()
		if open := s.open.Load(); open != 0 {
			t.Errorf("%d streams are open after the follower has left", open)
		}
	})
}

func TestFollowersOfTheFutureLeaveRoomForOthers(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		s := &endless{last: 3}
		h := NewHub(t.Context(), s, errHubClosed)
		for i := range uint64(2 * maxRuns) {
			go func() {
				for range h.Pages(t.Context(), Log, Position{Batch: 1000 + i}) { //nolint:errcheck // no page is needed
				}
			}()
		}
		synctest.Wait()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, err := range h.Pages(ctx, Log, Position{Batch: 2}) {
			if err != nil {
				t.Error(err)
			}
			break
		}
	})
}
