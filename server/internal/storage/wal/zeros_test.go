package wal

import (
	"testing"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
)

const burstBatches = 40

// afterBurst returns a log that holds burstBatches of the given size. Large ones take it into its second segment.
func afterBurst(t *testing.T, d *crashfs.Disk, size int) *Log {
	o := newHistorian(d).o
	o.SegmentBytes = 2 << 20
	r, err := open(o)
	must(t, err)
	for n := range uint64(burstBatches) {
		must(t, r.log.Append([]consensus.Record{accept(n+1, 1, size)}))
	}
	return r.log
}

func TestSmallFramesAfterABurstLandInPreparedBlocks(t *testing.T) {
	const frames = 300
	for size, want := range map[int]int{2 * largeBody: calmAfter + 2, 10: frames} {
		d := crashfs.New()
		l := afterBurst(t, d, size)

		// Without a burst, the segment was created with zeros, and no block should be written twice.
		var end int64
		firstWrites := 0
		d.OnOp = func(op crashfs.Op) error {
			if op.Kind == crashfs.Write && op.Off+op.Size > end {
				firstWrites++
				end = op.Off + op.Size
			}
			return nil
		}
		appendAll(t, l, 100, 100+frames/2, 10)

		if firstWrites != want {
			t.Errorf("after batches of %d bytes, %d of %d writes reached new blocks, want %d", size, firstWrites, frames, want)
		}
	}
}

func TestACrashWhileBlocksArePreparedLosesNothing(t *testing.T) {
	d := crashfs.New()
	l := afterBurst(t, d, 2*largeBody)
	op := crashAt(d, calmAfter-1)
	durable := burstBatches
	for l.Append([]consensus.Record{accept(uint64(durable)+1, 1, 10)}) == nil {
		durable++
	}
	if op.Size <= file.Block {
		t.Fatalf("the crash interrupted %v, which prepares no blocks", op)
	}

	for name, power := range allCuts(*op, 1) {
		r, err := open(options(d.Copy().Crash(power)))
		if err != nil || len(r.records) < durable || len(r.records) > durable+1 {
			t.Errorf("%s: got %d records and the error %v, want %d or one more", name, len(r.records), err, durable)
		}
	}
}
