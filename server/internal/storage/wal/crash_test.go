package wal

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
)

// crashAt makes the power fail during the operation with the given index. That operation is stored in the
// returned Op when it happens.
func crashAt(d *crashfs.Disk, index int) *crashfs.Op {
	at := &crashfs.Op{}
	count := 0
	d.OnOp = func(op crashfs.Op) error {
		count++
		if count-1 == index {
			*at = op
			return crashfs.ErrCrash
		}
		return nil
	}
	return at
}

// offsets returns the offsets from first to last that are step apart, and last itself.
func offsets(first, last, step int64) (list []int64) {
	for off := first; off < last; off += step {
		list = append(list, off)
	}
	return append(list, last)
}

// scriptEnd is the last sequence number in the script that these tests run. The script starts about ten
// segments, and reuses old files from the fourth segment on.
const scriptEnd = 36

// life runs the script on a new disk until it ends or the power fails.
func life(d *crashfs.Disk) (*script, error) {
	s := &script{}
	r, err := open(options(d))
	if err != nil {
		return s, err
	}
	if err := s.check(r); err != nil {
		panic(err)
	}
	if err := s.live(r.log, rand.New(rand.NewPCG(3, 4)), 1, scriptEnd); err != nil {
		return s, err
	}
	return s, r.log.Close()
}

func (s *script) clone() *script {
	c := *s
	c.m.appends, c.m.started = slices.Clone(s.m.appends), slices.Clone(s.m.started)
	return &c
}

// reopens opens the log that a crash left behind and checks it against the script, which can then continue.
func (s *script) reopens(d *crashfs.Disk) (*Log, error) {
	r, err := open(options(d))
	if err != nil {
		return nil, err
	}
	return r.log, s.check(r)
}

// goesOn appends enough further records to cross into a new segment, and releases old ones.
func (s *script) goesOn(l *Log, seed uint64) error {
	return s.live(l, rand.New(rand.NewPCG(seed, 1)), 100, 105)
}

// cuts returns the outcomes to try for the operation with the given index. By default it returns an eighth of
// allCuts. The choice rotates with the index, so that the sample still interrupts every operation and tries every
// outcome.
func cuts(op crashfs.Op, index uint64) map[string]crashfs.Power {
	all := allCuts(op, index)
	if longtest.Enabled() {
		return all
	}
	for i, name := range slices.Sorted(maps.Keys(all)) {
		if (uint64(i)+index)%8 != 0 {
			delete(all, name)
		}
	}
	return all
}

// allCuts returns a range of possible outcomes for an interrupted operation, by name.
func allCuts(op crashfs.Op, seed uint64) map[string]crashfs.Power {
	all := map[string]crashfs.Power{"nothing": {}, "everything": crashfs.Everything()}
	for i := range uint64(6) {
		all[fmt.Sprintf("part %d", i)] = crashfs.Random(rand.New(rand.NewPCG(seed, i)))
	}
	if op.Kind != crashfs.Write {
		return all
	}
	for _, n := range []int{
		1, checksumAt + 2, counterAt + 8, headerSize - 1, headerSize, headerSize + 1, 511, 512, 4095, 4096, 4097,
		int(op.Size) - 1,
	} {
		all[fmt.Sprintf("%d bytes", n)] = crashfs.Prefix(true, n)
	}
	return all
}

func TestACrashAtAnyOperationLosesNothingThatWasDurable(t *testing.T) {
	ops := 0
	for ; ; ops++ {
		d := crashfs.New()
		op := crashAt(d, ops)
		s, err := life(d)
		if err == nil {
			break
		}
		if !errors.Is(err, crashfs.ErrCrash) {
			t.Fatal(err)
		}
		for name, power := range cuts(*op, uint64(ops)) {
			after, then := d.Copy().Crash(power), s.clone()
			l, err := then.reopens(after)
			if err == nil {
				err = then.goesOn(l, uint64(ops))
			}
			if err == nil {
				_, err = then.reopens(after.Crash(crashfs.Power{}))
			}
			if err != nil {
				t.Fatalf("crash at operation %d (%s), keeping %s: %v", ops, op, name, err)
			}
		}
	}
	if ops < 150 {
		t.Errorf("the script has only %d operations, want at least 150", ops)
	}
}

func TestASecondCrashDuringRecovery(t *testing.T) {
	for first := 0; ; first += longtest.Pick(13, 3) {
		d := crashfs.New()
		crashAt(d, first)
		s, err := life(d)
		if err == nil {
			break
		}
		for second := range 14 {
			random := rand.New(rand.NewPCG(uint64(first), uint64(second)))
			after, then := d.Copy().Crash(crashfs.Random(random)), s.clone()
			op := crashAt(after, second)
			l, err := then.reopens(after)
			if err == nil {
				err = then.goesOn(l, uint64(second))
			}
			if err != nil && !errors.Is(err, crashfs.ErrCrash) {
				t.Fatalf("crash at operation %d: %v", first, err)
			}
			if _, err := then.reopens(after.Crash(crashfs.Random(random))); err != nil {
				t.Fatalf("crash at operation %d, then at %d (%s): %v", first, second, op, err)
			}
		}
	}
}

// class is a category of write. recycled is set if the write overwrites old frames.
type class struct {
	kind     kind
	blocks   int64
	recycled bool
}

// TestACrashAtEveryByteOfAWrite interrupts one write of each class after each of its bytes. Unless long tests
// are enabled, it covers every byte of the header but only a sample of the rest.
func TestACrashAtEveryByteOfAWrite(t *testing.T) {
	done := map[class]bool{}
	for ops := 0; ; ops++ {
		d := crashfs.New()
		op := crashAt(d, ops)
		s, err := life(d)
		if err == nil {
			break
		}
		if op.Kind != crashfs.Write {
			continue
		}
		before, err := d.Copy().Crash(crashfs.Power{}).Content(op.Name)
		must(t, err)
		after, err := d.Copy().Crash(crashfs.Everything()).Content(op.Name)
		must(t, err)
		frame := after[op.Off:][:op.Size]
		c := class{kind: kind(frame[kindAt]), blocks: min(op.Size/file.Block, 2)}
		c.recycled = before[op.Off] != 0 && (c.kind == kindSegment || c.kind == kindRecords)
		if done[c] {
			continue
		}
		done[c] = true
		h, err := parseHeader(frame)
		must(t, err)
		end := int64(headerSize + h.length) // a cut in the padding would add nothing new
		for _, n := range append(offsets(0, headerSize-1, 1), offsets(headerSize, end, longtest.Pick[int64](97, 1))...) {
			then := s.clone()
			if _, err := then.reopens(d.Copy().Crash(crashfs.Prefix(true, int(n)))); err != nil {
				t.Fatalf("%s, kind %d, cut after byte %d: %v", op, c.kind, n, err)
			}
		}
	}
	for _, c := range []class{
		{kindSegment, 1, false}, {kindSegment, 1, true}, {kindRecords, 1, false}, {kindRecords, 1, true},
		{kindRecords, 2, false}, {kindRecords, 2, true}, {kindRelease, 1, false}, {kindClean, 1, false},
	} {
		if !done[c] {
			t.Errorf("no write of kind %d with %d blocks, recycled %t, was cut", c.kind, c.blocks, c.recycled)
		}
	}
}

// TestOldFramesAreNotMistakenForNewOnes reuses spares in which an old frame starts exactly where the next frame
// would, and crashes after each write to them.
func TestOldFramesAreNotMistakenForNewOnes(t *testing.T) {
	d := crashfs.New()
	s := &script{}
	l, err := s.reopens(d)
	must(t, err)
	one := func(n uint64) []consensus.Record { return []consensus.Record{prepared(n, 1)} }
	n := uint64(0)
	for l.last() < 6 {
		n++
		must(t, s.append(l, one(n)))
	}
	must(t, s.track(l, func() error { return l.Release(n - 7) }))
	if l.Stats().Spares < 2 {
		t.Fatalf("the stats are %+v, want at least 2 spares", l.Stats())
	}
	met := 0
	for l.last() < 8 { // until two spares have been reused
		n++
		must(t, s.append(l, one(n)))
		after := d.Copy().Crash(crashfs.Power{})
		if seg := &l.segs[len(l.segs)-1]; seg.number > 6 && seg.used < seg.size {
			old := frameAt(t, after, seg)
			if old.id != l.id || old.counter >= l.k {
				t.Fatalf("at byte %d of segment %d: got %+v, want an old frame", seg.used, seg.number, old)
			}
			met++
		}
		if _, err := s.clone().reopens(after); err != nil {
			t.Fatal(err)
		}
	}
	if met < 7 {
		t.Errorf("an old frame was encountered %d times, want at least 7", met)
	}
}

// frameAt returns the header of the intact old frame that follows the used part of a segment.
func frameAt(t *testing.T, d *crashfs.Disk, seg *segment) header {
	t.Helper()
	s := scan{l: &Log{o: options(d)}}
	must(t, s.load(seg))
	h, _, reason := s.frame(seg.used)
	if reason != "" {
		t.Fatalf("at %d of segment %d: %s", seg.used, seg.number, reason)
	}
	return h
}

// If the process is killed without a power failure, the next start may read data that was never synced. It acts
// on that data, so it must first make it durable.
func TestWritesOfAKilledProcessAreMadeDurableOnOpening(t *testing.T) {
	for ops := 0; ; ops++ {
		d := crashfs.New()
		op := crashAt(d, ops)
		s, err := life(d)
		if err == nil {
			break
		}
		d = d.Kill(crashfs.Everything())
		if _, err := s.reopens(d); err != nil {
			t.Fatalf("killed at operation %d (%s): %v", ops, op, err)
		}
		if _, err := s.reopens(d.Crash(crashfs.Power{})); err != nil {
			t.Fatalf("killed at operation %d (%s), restarted, power lost: %v", ops, op, err)
		}
	}
}
