package wal

import (
	"testing"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
)

func TestSalvageLosesOnlyTheDamagedFrames(t *testing.T) {
	// Each batch gets a frame of one block, after the segment's own first frame.
	const perSegment = smallSegment/file.Block - 1
	const batches = 3 * perSegment
	intact := crashfs.New()
	l := mustOpen(t, intact).log
	for n := range uint64(batches) {
		must(t, l.Append([]consensus.Record{accept(n+1, 0, 100)}))
	}
	intact = intact.Crash(crashfs.Power{})
	first := l.o.path(l.segs[0].name())
	second := l.o.path(l.segs[1].name())

	for name, c := range map[string]struct {
		harm        func(d *crashfs.Disk) error
		first, last uint64 // These batches are lost.
	}{
		"a bit in a frame": {
			harm:  func(d *crashfs.Disk) error { return d.Flip(second, 2*file.Block+100, 1) },
			first: perSegment + 2, last: perSegment + 2,
		},
		"a bit in a length": {
			harm:  func(d *crashfs.Disk) error { return d.Flip(second, 2*file.Block+lengthAt+2, 0x40) },
			first: perSegment + 2, last: perSegment + 2,
		},
		"the log's first frame": {harm: func(d *crashfs.Disk) error { return d.Flip(first, 70, 1) }},
		"the end of a file": {
			harm:  func(d *crashfs.Disk) error { return truncate(d, second, smallSegment-file.Block-10) },
			first: 2*perSegment - 1, last: 2 * perSegment,
		},
		"a whole file": {
			harm:  func(d *crashfs.Disk) error { return d.Remove(second) },
			first: perSegment + 1, last: 2 * perSegment,
		},
	} {
		hurt := intact.Copy()
		must(t, c.harm(hurt))
		_, err := open(options(hurt))
		_ = corrupt(t, err)
		before := hurt.Copy()

		var got, want []consensus.Record
		must(t, Salvage(options(hurt), func(r *consensus.Record) { got = append(got, *r) }))
		for n := uint64(1); n <= batches; n++ {
			if n < c.first || n > c.last {
				want = append(want, accept(n, 0, 100))
			}
		}
		if !equal(got, want) || !hurt.Same(before) {
			t.Errorf("%s: got %s, want %s and an unchanged disk", name, brief(got), brief(want))
		}
	}
}
