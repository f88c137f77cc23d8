//go:build !quick

package perfbudget

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/server/internal/execution"
)

// work measures what one call to an engine did, in bytes.
type work struct {
	allocated int
	written   int // written counts the bytes written to a save.
	posted    int // posted counts the bytes sent to the other replica.
}

// callBudgets limits the work of a single call, during which the executor can do nothing else. The limits hold for both
// sizes of the state; run go test -v to print the current figures. Most allocations are tables with an entry for each
// bucket. An answer to a query holds up to one megabyte plus one more piece.
var callBudgets = []struct {
	call string
	most work
}{
	{"Execute", work{allocated: 10 << 20, written: 2 << 20}},
	{"Advance", work{allocated: 2 << 20, written: 2 << 20}},
	{"Serve", work{allocated: 8 << 20, posted: 5 << 18}},
	{"Saved", work{allocated: 2 << 20}},
	{"Receive", work{allocated: 8 << 20}},
	{"Advance of the transfer", work{allocated: 8 << 20}},
}

// checkCalls rewrites the whole state and lets the replica fetch it under load. No single call to either engine may do
// more than a small piece of that work.
//
// Hashing and merging cannot be counted from outside the engine. They are covered by the tests in
// server/internal/execution/merkle/work_test.go and by TestTheClientsPagesAreHashedInPieces.
func checkCalls(t *testing.T, keys int) {
	disk := &countingStore{}
	l := newLagging(t, keys, disk)
	// The runtime updates this figure one span at a time, so it may be off by some kilobytes.
	// It is read for every message, and runtime.ReadMemStats would be too slow for that.
	heap := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	total := func() work {
		metrics.Read(heap)
		return work{int(heap[0].Value.Uint64()), disk.written, l.posted}
	}
	largest := map[string]work{}
	measure := func(what string, f func()) {
		before := total()
		f()
		after, w := total(), largest[what]
		largest[what] = work{
			max(w.allocated, after.allocated-before.allocated),
			max(w.written, after.written-before.written),
			max(w.posted, after.posted-before.posted),
		}
	}
	l.call = func(what string, f func()) {
		if what == "Execute" {
			f() // This is not measured, because write uses batches ten times as large as those under load.
		} else {
			measure(what, f)
		}
	}
	l.write(keys)
	l.call = measure
	l.fetchUnderLoad().check(100, 103)
	for _, b := range callBudgets {
		w, ok := largest[b.call]
		t.Logf("%s: at most %+v", b.call, w)
		switch {
		case !ok:
			t.Errorf("no call of %s was measured", b.call)
		case w.allocated > b.most.allocated || w.written > b.most.written || w.posted > b.most.posted:
			t.Errorf("calls of %s did up to %+v, want at most %+v", b.call, w, b.most)
		}
	}
	// Nearly all buckets change between any two of these checkpoints.
	t.Logf("the digests took %v calls", l.digests)
	if len(l.digests) < 3 || slices.Min(l.digests) < interval/4 {
		t.Errorf("the digests took %v calls, want at least three digests of %d or more calls each", l.digests, interval/4)
	}
}

// countingStore is a disk that counts what is written and keeps nothing. Unlike a real one, it
// has no goroutines whose allocations or progress would change the counts.
type countingStore struct{ written int }

func (*countingStore) Get([]byte) ([]byte, bool, error)                        { return nil, false, nil }
func (*countingStore) Scan(_, _ []byte, _ func(key, value []byte) error) error { return nil }
func (s *countingStore) NewSave() (execution.Save, error)                      { return s, nil }
func (s *countingStore) Delete(key []byte) error                               { return s.Put(key, nil) }
func (s *countingStore) DeleteRange(from, to []byte) error                     { return s.Put(from, to) }
func (*countingStore) Behind() bool                                            { return false }
func (*countingStore) Commit() error                                           { return nil }
func (*countingStore) Abort()                                                  {}

func (s *countingStore) Put(key, value []byte) error {
	s.written += len(key) + len(value)
	return nil
}

// BenchmarkLongestCalls runs the scenario of checkCalls with a million keys and a real disk, and reports the CPU time
// of the longest call of each kind. Garbage is collected only between calls.
func BenchmarkLongestCalls(b *testing.B) {
	l := newLagging(b, fullKeys, openState(b))
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	longest := map[string]time.Duration{}
	unmeasured := l.call
	for b.Loop() {
		l.call = unmeasured
		l.write(fullKeys)
		l.call = func(what string, f func()) {
			if what == "Execute" && l.lastN%(interval/2) == 0 {
				runtime.GC()
			}
			began := threadTime()
			f()
			longest[what] = max(longest[what], threadTime()-began)
		}
		l.fetchUnderLoad()
	}
	for what, took := range longest {
		b.ReportMetric(took.Seconds()*1000, "ms/"+strings.ReplaceAll(what, " ", "-"))
	}
}
