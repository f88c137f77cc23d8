package execution

import (
	"fmt"
	"runtime"
	"slices"
	"testing"
	"weak"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestHistoryReportsWhatIsCommitted(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	if l.HistoryFirst() != 0 || l.Committed(0, 1, 9, 9) != nil || l.Body(crypto.Digest{}) != nil {
		t.Fatal("a new history is not empty")
	}
	var want []message.NDigest
	var batches []*message.Batch
	for n := uint64(1); n <= 10; n++ {
		x := l.next(group(t, "a", 1, ops(n)...))
		l.Execute(x)
		want, batches = append(want, message.NDigest{N: n, Digest: x.Digest}), append(batches, x.Batch)
	}
	for _, c := range []struct {
		from, to uint64
		most     int
		want     []message.NDigest
	}{
		{0, 100, 100, want}, {1, 10, 100, want}, {4, 6, 100, want[3:6]}, {4, 100, 2, want[3:5]},
		{10, 10, 1, want[9:]}, {11, 20, 5, nil}, {6, 4, 5, nil}, {1, 10, 0, nil}, {1<<64 - 1, 1<<64 - 1, 5, nil},
	} {
		if got := l.Committed(0, c.from, c.to, c.most); !slices.Equal(got, c.want) {
			t.Errorf("Committed(%d to %d, at most %d) = %v, want %v", c.from, c.to, c.most, got, c.want)
		}
	}
	for i, d := range want {
		if l.Body(d.Digest) != batches[i] {
			t.Errorf("the body of batch %d differs", d.N)
		}
	}
	if l.Body(crypto.Digest{1}) != nil {
		t.Error("got a body for an unknown digest")
	}
}

func TestHistoryIsBoundedInBytes(t *testing.T) {
	const limit = 64 << 10
	l := newLab(t, &echo{}, func(c *Config) { c.HistoryBytes = limit })
	first := l.next(group(t, "a", 1, op{0, text(1000)}))
	l.Execute(first)
	for n := range uint64(5000) {
		l.one("a", 1, n+1, text(1000))
		if l.history.bytes > limit {
			t.Fatalf("the history has %d bytes after batch %d, want at most %d", l.history.bytes, n, limit)
		}
	}
	held := len(l.history.entries)
	if held < 20 || len(l.history.byDigest) != held || cap(l.history.entries) > 2*1024+2*held {
		t.Fatalf("the history holds %d batches, indexes %d and has capacity %d; want at least 20, all indexed, little slack",
			held, len(l.history.byDigest), cap(l.history.entries))
	}
	if got := l.HistoryFirst(); got != l.lastN-uint64(held)+1 {
		t.Fatalf("HistoryFirst() = %d, want %d", got, l.lastN-uint64(held)+1)
	}
	if l.Body(first.Digest) != nil {
		t.Fatal("the first body is still there")
	}
	l.one("a", 1, 6000, text(2*limit)) // The newest batch is kept even if it exceeds the limit.
	if got := l.Committed(0, 0, 1<<60, 10); len(got) != 1 || got[0].N != l.lastN {
		t.Fatalf("the history has %v, want only the newest batch", got)
	}
}

func TestLogShowsBatchesDecoded(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	l.exec(group(t, "a", 1, op{1, "x"}))
	l.exec(group(t, "a", 1, op{1, "x"}, op{2, "y"}), group(t, "a", 2, op{1, "z"}))
	l.Execute(&consensus.Exec{N: 3, View: 5, TimeUS: l.timeUS, Digest: l.cfg.Cluster.NullDigest(0, 3)})
	got := l.Log(2, 10)
	if len(got) != 2 || got[0].Header.N != 2 || got[1].Header.N != 3 || got[1].View != 5 || len(got[1].Requests) != 0 {
		t.Fatalf("Log(2, 10) = %+v, want batch 2 and the null batch 3", got)
	}
	var lines []string
	for _, r := range got[0].Requests {
		lines = append(lines, fmt.Sprint(r.Client, r.Session, " ", r.Number, string(r.Op), " ", r.Status, " ", r.Executed))
	}
	want := []string{"a1 1x OK false", "a1 2y OK true", "a2 1z REJECTED false"}
	if !slices.Equal(lines, want) {
		t.Fatalf("got %q, want %q", lines, want)
	}
	if got := l.Log(0, 1); len(got) != 1 || got[0].Header.N != 1 {
		t.Fatalf("Log(0, 1) = %+v, want only batch 1", got)
	}
}

func TestDumpListsExecutedRequestsOnce(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	for x := range uint64(10) {
		l.exec(group(t, "a", 1, op{x, fmt.Sprint(x)}))
		l.exec(group(t, "a", 1, op{x, "again"}), group(t, "a", 2, op{x, "other"}))
	}
	for _, limit := range []int{0, 1, 100, 1 << 20} {
		var got []string
		for from, calls := uint64(0), 0; ; calls++ {
			page := l.Dump(from, limit)
			for _, d := range page.Entries {
				got = append(got, string(d.Op))
			}
			if page.Next == 0 {
				break
			}
			if page.Next <= from || calls > 30 {
				t.Fatalf("limit %d: no progress at %d", limit, from)
			}
			from = page.Next
		}
		if want := []string{"0", "1", "2", "3", "4", "5", "6", "7", "8", "9"}; !slices.Equal(got, want) {
			t.Fatalf("limit %d: got %q, want %q", limit, got, want)
		}
	}
}

// Clients limit the size of the messages that they accept, so a page must stay within its limit.
func TestDumpStaysBelowItsLimit(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	for x := range uint64(8) {
		l.exec(group(t, "a", 1, op{x, text(900)}))
	}
	for _, c := range []struct{ limit, entries int }{{4096, 4}, {1, 1}, {1 << 20, 8}} {
		page := l.Dump(1, c.limit)
		if len(page.Entries) != c.entries || page.End != uint64(c.entries)+1 {
			t.Errorf("limit %d: %d entries up to %d, want %d", c.limit, len(page.Entries), page.End, c.entries)
		}
	}
}

// No batch is executed while a page is being read, and reading a batch takes time even if it adds nothing to the page.
func TestDumpReadsABoundedNumberOfBatches(t *testing.T) {
	l := newLab(t, &echo{}, nil)
	for range 3000 {
		l.exec()
	}

	first := l.Dump(1, 1<<20)
	rest := l.Dump(first.Next, 1<<20)
	if first.Next != 2049 || rest.Begin != 2049 || rest.End != 3001 || rest.Next != 0 {
		t.Errorf("got the pages %+v and %+v, want 2,048 batches and then the rest", first, rest)
	}
}

func TestNothingPinsABatchThatTheHistoryDropped(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) { c.HistoryBytes, c.ReplyBytes = 0, 10 })
	batch := func() weak.Pointer[message.Batch] {
		x := l.next(group(t, "a", 1, op{1, text(500)}, op{2, "short"}), group(t, "b", 1, ops(1)...))
		l.Execute(x)
		return weak.Make(x.Batch)
	}()
	l.exec()
	runtime.GC()
	if batch.Value() != nil {
		t.Fatal("the batch is still referenced")
	}
	runtime.KeepAlive(l)
}

func TestRecentKeepsTombstonesWhole(t *testing.T) {
	l := newLab(t, &echo{}, func(c *Config) { c.ResultCache, c.ReplyBytes = 2000, 150 })
	l.one("a", 7, 1, text(500))
	l.one("a", 7, 2, text(100))
	l.one("a", 7, 3, text(90)) // This turns the result of 2 into a tombstone.
	for x, size := range map[uint64]int{1: 500, 2: 100, 3: 90} {
		r, _ := l.Lookup("a", 7, x)
		wantOutcome(t, r, request.StatusOK, x, text(size))
	}
	r, _ := l.Lookup("a", 8, 1)
	wantOutcome(t, r, request.StatusRejected, 1, "")
	// A block reports what the client table holds, and ignores the cache.
	wantTombstone(t, l.cfg.Cluster, l.one("a", 7, 1, text(500)), 1, text(500))

	for x := range uint64(3000) {
		l.one("a", 7, 10+x, text(500))
	}
	r, _ = l.Lookup("a", 7, 3000)
	wantTombstone(t, l.cfg.Cluster, r, r.N, text(500))
	r, _ = l.Lookup("a", 7, 3009)
	wantOutcome(t, r, request.StatusOK, r.N, text(500))
}

// TestADumpReportsMissingBatches checks that a page ends at a gap in the history, and that the next page says where
// the history resumes.
func TestADumpReportsMissingBatches(t *testing.T) {
	r, h := transferred(t, 10)
	want := func(from, begin, end, next uint64) {
		t.Helper()
		p := h.Dump(from, 1<<20)
		if p.Begin != begin || p.End != end || p.Next != next {
			t.Errorf("from %d: batches %d up to %d, next %d, want %d up to %d, next %d",
				from, p.Begin, p.End, p.Next, begin, end, next)
		}
		if k := len(p.Entries); (k > 0) != (begin < end) || k > 0 && (p.Entries[0].N != begin || p.Entries[k-1].N != end-1) {
			t.Errorf("from %d: the entries %+v do not match the page's range", from, p.Entries)
		}
	}
	want(1, 1, 11, 0)
	h.settle()
	r.install(20)
	h.settle()
	want(0, 1, 11, 11)
	want(11, 21, 21, 0)
	want(30, 30, 30, 0)
	for n := 21; n <= 24; n++ {
		h.execute(ringExec(n, n == 24))
	}
	h.settle()
	want(5, 5, 11, 11)
	want(11, 21, 25, 0)
	want(22, 22, 25, 0)
	if s, err := Inspect(h.cfg, h.db); err != nil || !slices.Equal(s.History, []Range{{1, 10}, {21, 24}}) {
		t.Errorf("the history on disk is %v (error %v), want batches 1 to 10 and 21 to 24", s.History, err)
	}
}

// TestAPeerThatKeepsAskingEvictsNoOtherPeersEntries checks that a flood from one peer does not evict another peer's
// digests. A peer that lacks a batch asks for its digest and then for its body, which may exist only on disk.
func TestAPeerThatKeepsAskingEvictsNoOtherPeersEntries(t *testing.T) {
	var s digestIndex
	s.add(1, []message.NDigest{{N: 7, Digest: crypto.Digest{7}}})
	for k := range uint64(3 * maxAnnounced) {
		s.add(3, []message.NDigest{{N: 1 + k, Digest: crypto.Digest{1, byte(k), byte(k >> 8), byte(k >> 16)}}})
	}
	if s.find(crypto.Digest{7}) != 7 || len(s[3]) > maxAnnounced {
		t.Errorf("the other peer's digest maps to batch %d and the flood left %d entries, want 7 and at most maxAnnounced",
			s.find(crypto.Digest{7}), len(s[3]))
	}
}
