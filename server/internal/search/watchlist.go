package search

import (
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

const (
	// maxWatches bounds the prefixes of a list, at up to 2 KiB each. Further ones are not watched.
	maxWatches = 4096
	// maxHits is the number of batches with entries that are remembered for a prefix. Earlier ones are no longer covered.
	maxHits = 64
	// maxStep is the largest number of batches that are looked at in one go. A larger step is a state transfer.
	maxStep = 64

	// keepFor is how long a prefix is watched after the last question about it.
	keepFor = time.Minute
)

// A Watchlist remembers in which batches a feed had entries under the prefixes that followers have asked for
// (docs/internals/mirror.md).
//
// A replica looks at each batch once, however many prefixes are watched. It can then hold a follower's question until
// its prefix has news, and skip any number of quiet batches without reading them. The list is only a shortcut: for a
// prefix or a batch that it does not cover, the replica reads the history.
//
// The zero value is ready for use, and it is safe for concurrent use.
type Watchlist struct {
	mu      sync.Mutex
	watches []*watch       // watches is sorted by prefix.
	owned   map[string]int // owned counts the watches of each owner.
	swept   time.Time

	next uint64   // next is the first batch that has not been looked at.
	era  feed.Era // era is that of all batches that any watch covers.
}

// A watch covers the batches from since up to List.next.
type watch struct {
	prefix, owner string
	asked         time.Time

	since uint64
	hits  []uint64      // hits holds the covered batches that have entries with the prefix, in ascending order.
	news  chan struct{} // news is closed when hits or since changes. It is nil while nobody waits.
}

// A Scanner passes the labels of a batch's entries to visit, and returns its era. It reports false if they are unknown.
type Scanner func(batch uint64, visit func(label []byte)) (feed.Era, bool)

// Watch notes that an owner has asked about a prefix, which is then watched for keepFor. If the list has no room, the
// prefix stays unwatched, and its pages are read from the history.
func (l *Watchlist) Watch(owner, prefix string) {
	if prefix == "" {
		return // Every entry has this prefix, so watching it would save nothing.
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.sweep()

	place, existing := l.find(prefix)
	if existing != nil {
		existing.asked = time.Now()
		return
	}
	if !l.hasRoomFor(owner) {
		return
	}

	added := &watch{prefix: prefix, owner: owner, asked: time.Now(), since: l.next}
	l.watches = slices.Insert(l.watches, place, added)

	if l.owned == nil {
		l.owned = map[string]int{}
	}
	l.owned[owner]++
}

// hasRoomFor reports whether an owner may add a watch. The list is shared by the same rule as a replica's queues: its
// last eighth is kept for owners that have few watches, so that a greedy one cannot fill it.
func (l *Watchlist) hasRoomFor(owner string) bool {
	return cputime.Fits(l.owned[owner], len(l.watches), maxWatches)
}

// Restart forgets the past of a prefix.
func (l *Watchlist) Restart(prefix string) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if _, w := l.find(prefix); w != nil {
		w.coverFrom(l.next)
	}
}

// QuietUntil returns the first batch, from the given one on, that may have an entry with the prefix. All batches in
// between have one era, which is also that of the returned batch if it has been executed.
func (l *Watchlist) QuietUntil(prefix string, from uint64) uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()

	_, w := l.find(prefix)
	if w == nil || from < w.since {
		return from
	}
	if i, _ := slices.BinarySearch(w.hits, from); i < len(w.hits) {
		return w.hits[i]
	}
	return max(l.next, from)
}

// News returns nil unless a prefix is known to have been quiet from the given batch on. Otherwise it returns a channel
// that is closed when that may have changed.
func (l *Watchlist) News(prefix string, from uint64) <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()

	_, w := l.find(prefix)
	if w == nil || from < w.since || w.lastHit() >= from {
		return nil
	}

	if w.news == nil {
		w.news = make(chan struct{})
	}
	return w.news
}

// Advance looks at the batches up to head, which has just been executed.
func (l *Watchlist) Advance(head uint64, scan Scanner) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if len(l.watches) > 0 {
		l.sweep()
	}
	if len(l.watches) == 0 || head < l.next || head-l.next >= maxStep {
		l.next = head + 1
		l.coverFrom(l.next)
		return
	}

	for ; l.next <= head; l.next++ {
		switch era, known := scan(l.next, l.match); {
		case !known:
			l.coverFrom(l.next + 1)
		case era != l.era: // A page has only one era.
			l.era = era
			l.coverFrom(l.next)
		}
	}
}

// match notes the batch l.next for each watched prefix of a label.
func (l *Watchlist) match(label []byte) {
	// The longest prefix of a label is the greatest one that does not exceed it, or else a prefix of what those two share.
	for candidates := l.watches; len(label) > 0; {
		after := sort.Search(len(candidates), func(i int) bool { return candidates[i].prefix > string(label) })
		if after == 0 {
			return
		}

		w := candidates[after-1]
		shared := 0
		for shared < min(len(w.prefix), len(label)) && w.prefix[shared] == label[shared] {
			shared++
		}
		if shared == len(w.prefix) && !w.hit(l.next) {
			return // An earlier label has also matched all the shorter prefixes.
		}

		candidates = candidates[:after-1]
		label = label[:shared]
	}
}

// find returns the watch for a prefix or nil, and its place in the list.
func (l *Watchlist) find(prefix string) (int, *watch) {
	i := sort.Search(len(l.watches), func(i int) bool { return l.watches[i].prefix >= prefix })
	if i < len(l.watches) && l.watches[i].prefix == prefix {
		return i, l.watches[i]
	}
	return i, nil
}

// sweep drops the watches that nobody has asked for, at most once a second.
func (l *Watchlist) sweep() {
	now := time.Now()
	if now.Sub(l.swept) < time.Second {
		return
	}

	l.swept = now
	l.watches = slices.DeleteFunc(l.watches, func(w *watch) bool {
		if now.Sub(w.asked) < keepFor {
			return false
		}

		w.wake()
		l.owned[w.owner]--
		if l.owned[w.owner] == 0 {
			delete(l.owned, w.owner)
		}
		return true
	})
}

func (l *Watchlist) coverFrom(batch uint64) {
	for _, w := range l.watches {
		w.coverFrom(batch)
	}
}

func (w *watch) coverFrom(batch uint64) {
	w.since = batch
	w.hits = slices.DeleteFunc(w.hits, func(hit uint64) bool { return hit != batch })
	w.wake()
}

func (w *watch) lastHit() uint64 {
	if len(w.hits) == 0 {
		return 0
	}
	return w.hits[len(w.hits)-1]
}

// hit notes an entry in a batch, and reports whether it is the first.
func (w *watch) hit(batch uint64) bool {
	if w.lastHit() == batch {
		return false
	}

	if len(w.hits) == maxHits {
		w.since = w.hits[0] + 1
		w.hits = slices.Delete(w.hits, 0, 1)
	}
	w.hits = append(w.hits, batch)
	w.wake()
	return true
}

func (w *watch) wake() {
	if w.news != nil {
		close(w.news)
		w.news = nil
	}
}
