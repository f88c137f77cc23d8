package feed

import (
	"context"
	"errors"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A script plays one stream of a replica. It returns nil if the stream is to stay open.
type script func(ctx context.Context, from Position, take func(Page) bool) error

// scripted is a source with one script for each replica. It gives up once a quorum has failed with errDenied.
type scripted []script

var errDenied = errors.New("denied")

func (s scripted) Members(context.Context) (Members, error) {
	return Members{Voters: quorum.Everybody(len(s))}, nil
}

func (scripted) Verdict(voters quorum.Voters, failures map[int]error) error {
	if voters.Decide(voters.Where(func(i int) bool { return errors.Is(failures[i], errDenied) })) {
		return errDenied
	}
	return nil
}

func (s scripted) Stream(
	ctx context.Context, _ Members, replica int, _ Selection, at Position, take func(Page) bool,
) error {
	if err := s[replica](ctx, at, take); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

// lastBatch is the end of the scripted feeds, in which each batch has one event.
const lastBatch = 2000

// serving returns a script for a replica that has the batches from first on. It sends pages of the given number of
// batches, and pauses before each.
func serving(first, batches uint64, pause time.Duration) script {
	return func(ctx context.Context, at Position, take func(Page) bool) error {
		for at.Batch <= lastBatch {
			p := Page{From: at, Next: Position{Batch: first}, Gap: at.Batch < first}
			for n := at.Batch; !p.Gap && n < min(at.Batch+batches, lastBatch+1); n++ {
				p.Entries = append(p.Entries, Entry{Position: Position{Batch: n}, Value: []byte("data")})
				p.Next = Position{Batch: n + 1}
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
			if ctx.Err() != nil || !take(p) {
				break
			}
			at = p.Next
		}
		return nil
	}
}

func correct(first uint64) script { return serving(first, MaxBatches, 10*time.Millisecond) }

func silent(context.Context, Position, func(Page) bool) error { return nil }

// followToEnd returns the batches whose events a follower gets, and the time that it needs to reach the end.
func followToEnd(t *testing.T, s scripted, from Position) (got map[uint64]bool, took time.Duration) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	began, got := time.Now(), map[uint64]bool{}
	for page, err := range NewHub(t.Context(), s, errHubClosed).Pages(ctx, Events, from) {
		if err != nil {
			t.Fatalf("after %d events: %v", len(got), err)
		}
		for _, e := range page.Entries {
			got[e.Batch] = true
		}
		if page.Next.Batch > lastBatch {
			break
		}
	}
	return got, time.Since(began)
}

// wantEvents checks that a follower has received all events from the given batch on.
func wantEvents(t *testing.T, got map[uint64]bool, first uint64) {
	t.Helper()
	for n := first; n <= lastBatch; n++ {
		if !got[n] {
			t.Fatalf("the event of batch %d is missing, although two correct replicas have it", n)
		}
	}
}

// In the following tests, the correct replicas have trimmed their histories at different batches, as they usually do.

func TestALiarCannotStopAFollowerByContradictingTheOnlyCopyOfAnEvent(t *testing.T) {
	m := NewMerger(quorum.Everybody(4), First)
	next := Position{Batch: 2}
	m.Add(0, Page{From: First, Next: next, Entries: []Entry{{Position: First, Value: []byte("true")}}})
	m.Add(1, Page{From: First, Next: next, Entries: []Entry{{Position: First, Value: []byte("forged")}}})
	m.Add(2, Page{From: First, Next: next, Gap: true})
	m.Add(3, Page{From: First, Next: next, Gap: true})
	if p, ok := m.Next(); !ok || !p.Gap || p.Next != next {
		t.Errorf("once all voters have reported, the next page is %+v, %v; want a gap", p, ok)
	}
}

func TestALiarCannotSlowAFollowerDownByConfirmingOneEventAtATime(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		liar := serving(1, 1, patience-time.Second)
		got, took := followToEnd(t, scripted{correct(1), correct(1000), correct(1500), liar}, First)
		wantEvents(t, got, 1000)
		if took > 2*patience {
			t.Errorf("the follower took %v, want at most twice its patience", took)
		}
	})
}

func TestWaitingInVainForALiarCostsACorrectReplicaNoPatience(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		// The liar speaks just after the follower has given up on it, and before replica 1 has sent its first events.
		liar := serving(math.MaxUint64, 1, 2*time.Second+patience+time.Millisecond)
		distant := serving(100, MaxBatches, 2*time.Second)
		got, _ := followToEnd(t, scripted{correct(1), distant, correct(1500), liar}, First)
		wantEvents(t, got, 100)
	})
}

func TestADistantReplicaIsWaitedForAsLongAsItSendsFullPages(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		distant := serving(1, MaxBatches, patience-time.Second)
		got, _ := followToEnd(t, scripted{correct(1), distant, correct(lastBatch), correct(lastBatch)}, First)
		wantEvents(t, got, 1)
	})
}

func TestAReplicaThatIsDownCostsOneWait(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		got, took := followToEnd(t, scripted{correct(1), correct(1900), correct(1900), silent}, First)
		wantEvents(t, got, 1900)
		if took < patience || took > patience+time.Second {
			t.Errorf("the follower took %v, want a little over %v", took, patience)
		}
	})
}

func TestTheHighestIndexOfATrimmedBatchIsAGap(t *testing.T) {
	m := NewMerger(quorum.Everybody(4), Position{1, math.MaxUint32})
	for i := range 4 {
		m.Add(i, Page{From: m.at, Next: Position{Batch: 9}, Gap: true})
	}
	if p, ok := m.Next(); !ok || !p.Gap || p.Next.Batch != 9 {
		t.Errorf("the next page is %+v, %v; want a gap up to batch 9", p, ok)
	}
}

// One replica is down, and another has sent a page just before the revocation. The follower must still hear the
// refusal of a quorum.
func TestAFollowerLearnsOfARevocationWhileItHoldsAnUnconfirmedPage(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		denying := func(context.Context, Position, func(Page) bool) error { return errDenied }
		var streams atomic.Int64
		ahead := func(ctx context.Context, at Position, take func(Page) bool) error {
			if streams.Add(1) == 1 {
				_ = correct(1)(ctx, at, take)
			}
			return errDenied
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for _, err := range NewHub(t.Context(), scripted{ahead, denying, denying, silent}, nil).Pages(ctx, Log, First) {
			if !errors.Is(err, errDenied) {
				t.Errorf("the follower gets %v, want the refusal", err)
			}
		}
	})
}

func (scripted) Outvoted(Members, quorum.Set) {}

func (scripted) Locate(context.Context, Cursor) (Standing, error) { return Within, nil }
