package feed

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// sealable is a source whose batches up to 10 are of epoch 0. After a seal, those beyond kept have been replaced.
type sealable struct {
	scripted
	kept, head uint64
	sealed     chan struct{}
	seals      atomic.Uint64

	// reuse is set if the seal uses the epoch's number again.
	reuse bool
}

func (s *sealable) seal() {
	s.seals.Store(1)
	close(s.sealed)
}

func (s *sealable) stampOf(n uint64) Stamp {
	// The null batches with which a seal ends are still of the earlier epoch.
	if s.seals.Load() == 1 && n > s.kept {
		return Stamp{Era: 1 << 32, TimeUS: 1000}
	}
	return Stamp{Era: 1 << 32, TimeUS: int64(n)}
}

func (s *sealable) Members(context.Context) (Members, error) {
	m := Members{Voters: quorum.Everybody(4)}
	switch {
	case s.seals.Load() == 0:
		m.Recheck = s.sealed
	case s.reuse:
		m.Reconnected = 1
	default:
		m.Epoch = 1
	}
	return m, nil
}

func (s *sealable) Locate(_ context.Context, c Cursor) (Standing, error) {
	if s.stampOf(c.Seen()).Matches(c.Stamp) {
		return Within, nil
	}
	return Foreign, nil
}

func (s *sealable) Stream(
	ctx context.Context, _ Members, _ int, wanted Selection, at Position, take func(Page) bool,
) error {
	last := uint64(10)
	if s.seals.Load() == 1 {
		last = s.head
	}
	if wanted.Kind == Heads {
		at.Batch = last
	}

	for n := at.Batch; n <= last; n++ {
		if !take(Page{From: Position{Batch: n}, Next: Position{Batch: n + 1}, Stamp: s.stampOf(n)}) {
			return nil
		}
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestARunningFollowerEndsOnlyIfASealDropsWhatItHasSeen(t *testing.T) {
	for _, test := range []struct {
		kept, head, reached uint64
		reuse               bool
		want                error
	}{
		{kept: 10, head: 20, reached: 20, want: context.DeadlineExceeded},
		{kept: 5, head: 20, reached: 10, want: ErrOtherHistory},
		{kept: 5, head: 7, reached: 10, want: ErrOtherHistory}, // No page ever comes.
		{kept: 10, head: 20, reached: 20, reuse: true, want: context.DeadlineExceeded},
		{kept: 5, head: 20, reached: 10, reuse: true, want: ErrOtherHistory},
	} {
		testport.Bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			s := &sealable{kept: test.kept, head: test.head, reuse: test.reuse, sealed: make(chan struct{})}
			hub := NewHub(ctx, s, context.DeadlineExceeded)
			defer hub.Wait()
			defer cancel()

			var reached uint64
			for page, err := range hub.Pages(ctx, Log, First) {
				if err != nil {
					if !errors.Is(err, test.want) || reached != test.reached {
						t.Errorf("%+v: the follower ends after batch %d: %v", test, reached, err)
					}
					return
				}

				if reached = page.Next.Seen(); reached == 10 {
					s.seal()
				}
			}
		})
	}
}

func TestAHubServesNothingFromBeforeASeal(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		s := &sealable{kept: 5, head: 7, sealed: make(chan struct{})}
		hub := NewHub(ctx, s, context.DeadlineExceeded)
		defer hub.Wait()
		defer cancel()

		if _, err := hub.AwaitHead(ctx, 10); err != nil {
			t.Fatal(err)
		}

		// The first follower keeps its run, and the pages in it, while the second one begins.
		for page, err := range hub.Pages(ctx, Log, First) {
			if err != nil {
				t.Fatal(err)
			}
			if page.Next.Seen() < 10 && page.Next != (Position{}) {
				continue
			}
			s.seal()

			for again, err := range hub.Pages(ctx, Log, Position{Batch: 6}) {
				if err != nil || again.Stamp != s.stampOf(6) {
					t.Errorf("got a page with the stamp %v, %v; want %v", again.Stamp, err, s.stampOf(6))
				}
				break
			}
			break
		}

		if head, err := hub.AwaitHead(ctx, 0); head != 7 {
			t.Errorf("the head is %d, %v; want 7", head, err)
		}
	})
}

// divided is a source whose replicas never agree on a cursor, and have no changes.
type divided struct{ sealable }

func (*divided) Locate(ctx context.Context, _ Cursor) (Standing, error) {
	<-ctx.Done()
	return 0, ctx.Err()
}

func (*divided) Stream(
	ctx context.Context, _ Members, _ int, _ Selection, at Position, take func(Page) bool,
) error {
	if at.Batch <= 10 {
		take(Page{From: at, Next: Position{Batch: 11}, Gap: true})
	}
	<-ctx.Done()
	return ctx.Err()
}

func TestAMirrorReachesASealsGapAlthoughTheReplicasDifferOnItsCursor(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		hub := NewHub(ctx, &divided{}, context.DeadlineExceeded)
		defer hub.Wait()
		defer cancel()

		for page, err := range hub.Resume(ctx, Changes, Cursor{Position: Position{Batch: 5}, Stamp: Stamp{Era: 1}}) {
			if err != nil || !page.Gap {
				t.Errorf("got %+v, %v; want a gap", page, err)
			}
			break
		}
	})
}

func TestALiarCannotChangeAStamp(t *testing.T) {
	truth := Stamp{Era: 7, TimeUS: 100}
	for _, lie := range []Stamp{{}, {Era: 8, TimeUS: 100}, {Era: 7, TimeUS: 101}} {
		m := NewMerger(quorum.Everybody(4), First)
		for replica, stamp := range []Stamp{lie, truth, truth} {
			m.Add(replica, Page{From: First, Next: Position{Batch: 3}, Stamp: stamp})
			if page, ok := m.Next(); ok && page.Stamp != truth && page.Stamp != (Stamp{Era: truth.Era}) {
				t.Errorf("beside the lie %v, the stamp is %v", lie, page.Stamp)
			}
		}
		if m.at.Batch != 3 {
			t.Errorf("beside the lie %v, the merger stops at %v", lie, m.at)
		}
	}
}

func FuzzCursor(f *testing.F) {
	for _, text := range []string{"12", "12.3@", "12.3@0a1b2c3d00000001000663f0c1d2e3f4", "1@00", "@"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseCursor(text)
		if err != nil || !c.Stamped() {
			return
		}
		if again, err := ParseCursor(c.String()); err != nil || again != c {
			t.Errorf("%q is written as %v, which is read as %v: %v", text, c, again, err)
		}
	})
}

// gapped is a sealable whose first page is a gap, and which is sealed as soon as the end of that gap is to be dated.
type gapped struct{ sealable }

func (s *gapped) Stream(ctx context.Context, _ Members, _ int, _ Selection, at Position, take func(Page) bool) error {
	if at.Batch < 20 {
		take(Page{From: at, Next: Position{Batch: 20}, Gap: true})
	}
	<-ctx.Done()
	return ctx.Err()
}

func (s *gapped) Locate(ctx context.Context, c Cursor) (Standing, error) {
	if !c.IsDated() {
		return s.sealable.Locate(ctx, c)
	}
	if s.seals.Load() == 0 {
		s.seal()
	}
	return Foreign, c.Reused(rules.Rollback{TimeUS: 1000, Batch: s.kept, First: s.kept})
}

func TestAGapDoesNotHideARollbackThatFollowsIt(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		src := &gapped{sealable{kept: 5, sealed: make(chan struct{})}}
		from := Cursor{Position: Position{Batch: 9}, Stamp: src.stampOf(8)}
		for page, err := range NewHub(t.Context(), src, nil).Resume(t.Context(), Log, from) {
			if !errors.Is(err, ErrOtherHistory) {
				t.Errorf("got %+v and %v, want the follower to be refused", page, err)
			}
			break
		}
	})
}
