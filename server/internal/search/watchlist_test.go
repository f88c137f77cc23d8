package search

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// batchOf returns a scanner for which every batch has the given era and labels.
func batchOf(era feed.Era, labels ...string) Scanner {
	return func(_ uint64, visit func([]byte)) (feed.Era, bool) {
		for _, label := range labels {
			visit([]byte(label))
		}
		return era, era != 0
	}
}

func isClosed(news <-chan struct{}) bool {
	select {
	case <-news:
		return true
	default:
		return false
	}
}

func TestAStretchIsQuietExactlyIfNoLabelHasThePrefix(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	word := func(longest int) string {
		letters := make([]byte, random.IntN(longest+1))
		for i := range letters {
			letters[i] = "ab\xff"[random.IntN(3)]
		}
		return string(letters)
	}

	var l Watchlist
	l.Advance(0, nil)
	var prefixes []string
	for range 60 {
		prefix := word(4) + "a"
		prefixes = append(prefixes, prefix)
		l.Watch("owner", prefix)
	}

	batches := [][]string{nil}
	for n := uint64(1); n <= maxHits; n++ {
		batches = append(batches, []string{word(6), word(6), word(3)})
		l.Advance(n, batchOf(1, batches[n]...))

		for _, prefix := range prefixes {
			from := 1 + random.Uint64N(n+1)
			want := from
			matches := func(label string) bool { return strings.HasPrefix(label, prefix) }
			for want <= n && !slices.ContainsFunc(batches[want], matches) {
				want++
			}

			if got := l.QuietUntil(prefix, from); got != want || (l.News(prefix, from) != nil) != (want > n) {
				t.Fatalf("after batch %d, %q is quiet from %d until %d, want %d", n, prefix, from, got, want)
			}
		}
	}
}

func TestOnlyAnEntryWithThePrefixIsNews(t *testing.T) {
	var l Watchlist
	l.Watch("owner", "a/")
	l.Advance(1, batchOf(1))

	news := l.News("a/", 2)
	l.Advance(2, batchOf(1, "a", "a0", "b/"))
	if news == nil || isClosed(news) {
		t.Error("other keys are news")
	}
	l.Advance(3, batchOf(1, "a/1"))
	if !isClosed(news) {
		t.Error("an entry is no news")
	}
}

func TestNothingIsCalledQuietThatWasNotSeen(t *testing.T) {
	for name, disturb := range map[string]func(*Watchlist){
		"unknown entries":  func(l *Watchlist) { l.Advance(11, batchOf(0)) },
		"another era":      func(l *Watchlist) { l.Advance(11, batchOf(2)) },
		"a state transfer": func(l *Watchlist) { l.Advance(1000, nil) },
		"an earlier state": func(l *Watchlist) { l.Advance(8, nil) },
		"a restart":        func(l *Watchlist) { l.Restart("a/") },
		"forgotten hits":   func(l *Watchlist) { l.Advance(11, batchOf(1, "a/")); l.Advance(11+maxHits, batchOf(1, "a/")) },
	} {
		var l Watchlist
		l.Advance(4, nil)
		l.Watch("owner", "a/")
		l.Advance(10, batchOf(1))
		if l.QuietUntil("a/", 4) != 4 || l.QuietUntil("b/", 5) != 5 || l.QuietUntil("a/", 5) != 11 {
			t.Fatal("the list does not cover exactly what it has seen")
		}

		news := l.News("a/", 5)
		disturb(&l)
		if got := l.QuietUntil("a/", 5); got != 5 || !isClosed(news) || l.News("a/", 5) != nil {
			t.Errorf("after %s, the prefix is still quiet until %d, or its follower still waits", name, got)
		}
	}
}

func TestAGreedyOwnerLeavesRoomForOthersAndUnusedWatchesEnd(t *testing.T) {
	testport.Bubble(t, func(t *testing.T) {
		var l Watchlist
		l.Advance(1, nil)
		for i := range 2 * maxWatches {
			l.Watch("greedy", fmt.Sprint(i))
		}
		l.Watch("modest", "a/")
		if len(l.watches) > maxWatches || l.News("a/", 2) == nil {
			t.Errorf("there are %d watches, or none for the modest owner", len(l.watches))
		}

		// Without a scanner, this would panic if the list still looked at batches.
		time.Sleep(keepFor)
		l.Advance(2, nil)
		if len(l.owned) > 0 {
			t.Errorf("the owners still have %v", l.owned)
		}
	})
}
