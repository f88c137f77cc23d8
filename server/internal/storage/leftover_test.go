package storage

import (
	"errors"
	"testing"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// A lagging replica released its log, but crashed before the files were recycled. It restarts from its old
// state and executes the batches in those files again, so its next checkpoint vote depends on them.
func TestSegmentsLeftByACrashedReleaseAreKeptWhileNeeded(t *testing.T) {
	const saved, stable, last = 3, 25, 31
	d := crashfs.New()
	open := func() (l *wal.Log, numbers int) {
		l, err := wal.Open(wal.Options{
			FS: d, Dir: "log", SegmentBytes: wal.MinSegmentBytes,
		}, func(r *consensus.Record) error {
			if r.Kind == consensus.RecCommitted && r.N > saved {
				numbers++
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return l, numbers
	}
	l, _ := open()
	for n := range uint64(last) {
		if err := l.Append(committed(n + 1)); err != nil {
			t.Fatal(err)
		}
	}
	d.OnOp = func(op crashfs.Op) error {
		if op.Kind == crashfs.Rename {
			return crashfs.ErrCrash
		}
		return nil
	}
	if err := l.Release(stable); !errors.Is(err, crashfs.ErrCrash) {
		t.Fatal(err)
	}

	d = d.Crash(crashfs.Power{})
	l, numbers := open()
	if numbers != last-saved {
		t.Fatalf("only %d sequence numbers are left in the log, so the test proves nothing", numbers)
	}
	o := newTold()
	w := NewWriter(l, saved, consensus.Position{LowWatermark: stable, Voted: stable}, o.options())
	w.Persist(1, []consensus.Record{{Kind: consensus.RecPrepared, N: last + 1}})
	w.Close()
	l, numbers = open()
	if numbers != last-saved {
		t.Errorf("the log has only %d of the %d sequence numbers above the saved state", numbers, last-saved)
	}

	w = NewWriter(l, saved, consensus.Position{LowWatermark: stable, Voted: stable}, o.options())
	w.Saved(stable)
	w.Close()
	_, numbers = open()
	if numbers > last-stable+3 { // only whole segments are released
		t.Errorf("the log still has %d sequence numbers after a newer state was saved", numbers)
	}
}
