package execution

import (
	"bytes"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// keepingLog is a bodyLog that, like the real log, keeps a segment from a call to Find until the next call to Keep.
type keepingLog struct{ bodyLog }

func (l *keepingLog) Find(d crypto.Digest) (segment uint64, offset int64, ok bool) {
	segment, offset, ok = l.bodyLog.Find(d)
	if ok {
		l.kept = append(l.kept, segment)
	}
	return segment, offset, ok
}

func TestUnsavedBatchesBeyondHistoryBytesAreReadFromTheLog(t *testing.T) {
	log := &keepingLog{}
	h, _ := quietHost(t, func(c *Config) {
		c.Bodies, c.HistoryBytes, c.HistoryKeep = log, 100<<10, -1
		c.Lost = func(err error) { t.Error(err) }
	})
	var all []*consensus.Exec
	run := func(count int) { // The last batch is a checkpoint.
		for i := range count {
			x := h.batch(i == count-1, group(t, "a", 1, op{uint64(len(all)), "put k " + text(8<<10)}))
			all = append(all, x)
			if x.N%20 != 0 {
				log.add(x)
			}
			h.execute(x)
		}
	}
	check := func() {
		t.Helper()
		if h.history.bytes > h.cfg.HistoryBytes {
			t.Errorf("the history has %d bytes in memory, want at most %d", h.history.bytes, h.cfg.HistoryBytes)
		}
		if d := h.Dump(1, 1<<30); len(d.Entries) != len(all) || len(h.Committed(0, 1, 1000, 1000)) != len(all) {
			t.Fatalf("the history has %d of %d requests", len(d.Entries), len(all))
		}
		for _, x := range all {
			if b := h.Body(x.Digest); b == nil || !bytes.Equal(b.Body, x.Batch.Body) {
				t.Fatalf("batch %d has lost its body", x.N)
			}
		}
	}
	run(30)
	check()
	h.advance()
	run(40) // These are spilled while the first save is pending, and their segments must outlast it.
	h.commit()
	check()
	h.SaveSoon()
	run(1)
	h.settle()
	if slices.ContainsFunc(h.history.entries, (*LogEntry).isSpilled) {
		t.Error("a saved batch still refers to the log, which the history on disk may release")
	}
	h.crash()
	check()
}

func TestSpilledBatchesAreSavedWithAFetchedState(t *testing.T) {
	r, log := newRing(t, 20, 0, puts), &keepingLog{}
	cfg := labConfig()
	cfg.Self, cfg.Bodies, cfg.HistoryBytes, cfg.HistoryKeep, cfg.SaveBytes = 3, log, 1, -1, 1
	h := newHost(t, cfg, newLabMachine)
	for n := 1; n <= 15; n++ {
		x := ringExec(n, n == 4)
		log.add(x)
		h.execute(x)
	}
	h.advance()
	r.engines[3] = h.Engine
	r.install(20)
	h.commit()
	if !slices.Contains(log.kept, 2) {
		t.Errorf("the log keeps the segments %v, but batches that are still to be saved are in the second", log.kept)
	}
	h.settle()
	h.crash()
	if sum, err := Inspect(h.cfg, h.db); err != nil || !slices.Equal(sum.History, []Range{{1, 15}}) {
		t.Errorf("the disk has %+v, %v, want the batches 1 to 15", sum, err)
	}
}
