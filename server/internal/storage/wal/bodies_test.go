package wal

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file/crashfs"
)

// historian stands in for the history. It remembers where in the log the body of each batch is.
type historian struct {
	*Bodies
	o        Options
	at       map[uint64]body
	segments []uint64
}

// largeBody is an operation size, in bytes, at which three batches fill a segment.
const largeBody = 30_000

func newHistorian(d *crashfs.Disk) *historian {
	h := &historian{Bodies: NewBodies(d, testDir), o: options(d), at: map[uint64]body{}}
	h.o.Bodies, h.o.SegmentBytes = h.Bodies, 128<<10
	return h
}

// save records the locations of the bodies of the batches in [from, to).
func (h *historian) save(from, to uint64, size int) {
	for n := from; n < to; n++ {
		if segment, offset, ok := h.Find(batch(n, size).Digest); ok {
			h.at[n] = body{n, segment, offset}
			if !slices.Contains(h.segments, segment) {
				h.segments = append(h.segments, segment)
			}
		}
	}
	h.Keep(h.segments, to-1)
}

// missing returns the numbers of the batches whose bodies can no longer be read from their recorded locations.
func (h *historian) missing(size int) (list []uint64) {
	for n, x := range h.at { //maporder: sorted below
		want := batch(n, size).Body
		got := make([]byte, len(want))
		if err := h.Read(x.segment, x.offset, got); err != nil || !bytes.Equal(got, want) {
			list = append(list, n)
		}
	}
	slices.Sort(list)
	return list
}

func appendAll(t testing.TB, l *Log, from, to uint64, size int) {
	t.Helper()
	for n := from; n < to; n++ {
		must(t, l.Append([]consensus.Record{accept(n, 1, size)}))
		must(t, l.Append([]consensus.Record{prepared(n, 1)}))
	}
}

func names(t testing.TB, d *crashfs.Disk, suffix string) (list []string) {
	t.Helper()
	all, err := d.List(testDir)
	must(t, err)
	return slices.DeleteFunc(all, func(name string) bool { return !strings.HasSuffix(name, suffix) })
}

// A segment stays while the history needs it, even after the log has released it and been reopened. Once the
// history has finished with it, it becomes a spare.
func TestSegmentsStayAsLongAsTheHistoryNeedsTheirBodies(t *testing.T) {
	const size = largeBody
	d := crashfs.New()
	h := newHistorian(d)
	r, err := open(h.o)
	must(t, err)
	appendAll(t, r.log, 1, 9, size)
	h.save(1, 9, size)
	must(t, r.log.Release(8))
	if got := names(t, d, suffixHistory); len(h.at) != 8 || len(got) != 2 || len(r.log.spares) != 0 {
		t.Fatalf("found %d bodies, kept the segments %v and has %d spares; want 8 bodies, 2 segments and no spares",
			len(h.at), got, len(r.log.spares))
	}
	if lost := h.missing(size); lost != nil {
		t.Fatalf("the bodies of %v have moved", lost)
	}
	must(t, r.log.Close())

	again := newHistorian(d)
	again.at, again.segments = h.at, h.segments
	again.Keep(h.segments, 8)
	r, err = open(again.o)
	must(t, err)
	if lost := again.missing(size); lost != nil {
		t.Fatalf("after a restart, the bodies of %v have moved", lost)
	}
	if _, _, ok := again.Find(batch(8, size).Digest); ok {
		t.Fatal("the log still has the position of a released batch")
	}
	appendAll(t, r.log, 9, 10, size)
	if _, _, ok := again.Find(batch(9, size).Digest); !ok {
		t.Fatal("the log has no position for the newest batch")
	}
	again.Keep(h.segments[1:], 8)
	must(t, r.log.RecycleHistory())
	if got := names(t, d, suffixHistory); len(got) != 1 || len(r.log.spares) != 1 {
		t.Fatalf("the history keeps the segments %v and the log has %d spares, want one of each", got, len(r.log.spares))
	}
}

// Segments of small batches are mostly votes and padding, so it takes less space for the history to store the
// bodies itself.
func TestSegmentsOfSmallBatchesAreNotKept(t *testing.T) {
	d := crashfs.New()
	h := newHistorian(d)
	r, err := open(h.o)
	must(t, err)
	appendAll(t, r.log, 1, 60, 500)
	h.save(1, 60, 500)
	must(t, r.log.Release(59))
	if got := names(t, d, suffixHistory); len(h.at) != 0 || len(got) != 0 || len(r.log.spares) == 0 {
		t.Fatalf("found %d bodies, kept the segments %v and has %d spares; want no bodies, no segments and some spares",
			len(h.at), got, len(r.log.spares))
	}
}

// The decision must not rest on the first frames of the current segment, which are only votes in this test.
func TestASegmentThatBodiesWillFillIsNotFilledWithZerosFirst(t *testing.T) {
	for _, tt := range []struct {
		size   int
		filled bool
	}{{38_000, true}, {500, false}} {
		h := newHistorian(crashfs.New())
		r, err := open(h.o)
		must(t, err)
		for n := range uint64(3) {
			must(t, r.log.Append([]consensus.Record{accept(n+1, 1, tt.size)}))
		}
		for len(r.log.segs) == 1 {
			must(t, r.log.Append([]consensus.Record{prepared(1, 1)}))
		}
		if got := r.log.Preallocate().filled; got != tt.filled {
			t.Errorf("operations of %d bytes: Preallocation.filled = %v, want the opposite", tt.size, got)
		}
	}
}

// The test crashes at every disk operation of the log in turn.
func TestACrashLosesNoBodyThatTheHistoryNeeds(t *testing.T) {
	const size = largeBody
	ops, held := 0, 0
	for ; ; ops++ {
		d := crashfs.New()
		op := crashAt(d, ops)
		h := newHistorian(d)
		err := func() error {
			r, err := open(h.o)
			if err != nil {
				return err
			}
			for n := uint64(1); n < 20; n++ {
				if err := r.log.Append([]consensus.Record{accept(n, 1, size)}); err != nil {
					return err
				}
				if n%4 == 0 {
					h.save(n-3, n+1, size)
					if err := errors.Join(r.log.Release(n), r.log.RecycleHistory()); err != nil {
						return err
					}
				}
				if n == 12 { // trim the oldest batches from the history
					for k := range uint64(5) {
						delete(h.at, k)
					}
					h.segments = slices.DeleteFunc(h.segments, func(s uint64) bool {
						for _, x := range h.at { //maporder: any match gives the same result
							if x.segment == s {
								return false
							}
						}
						return true
					})
					h.Keep(h.segments, n)
				}
			}
			return r.log.Close()
		}()
		if err == nil {
			break
		}
		for name, power := range cuts(*op, uint64(ops)) {
			after := newHistorian(d.Copy().Crash(power))
			after.at = h.at
			after.Keep(h.segments, 0)
			if _, err := open(after.o); err != nil {
				t.Fatalf("crash at operation %d (%s), keeping %s: %v", ops, op, name, err)
			}
			if lost := after.missing(size); lost != nil {
				t.Fatalf("crash at operation %d (%s), keeping %s: the bodies of %v are lost", ops, op, name, lost)
			}
			held = max(held, len(after.at))
		}
	}
	if ops < 50 || held < 10 {
		t.Errorf("%d operations and %d bodies are too few to prove anything", ops, held)
	}
}
