package execution

import (
	"errors"
	"io/fs"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// bodyLog is a fake BodyLog that stores ten bodies in each segment.
type bodyLog struct {
	bodies [][]byte
	of     map[crypto.Digest]int
	kept   []uint64
	saved  uint64
	gone   error    // if not nil, the error that Read returns
	lost   []uint64 // the segments whose files are missing
}

func (l *bodyLog) add(x *consensus.Exec) {
	if l.of == nil {
		l.of = map[crypto.Digest]int{}
	}
	l.of[x.Digest] = len(l.bodies)
	l.bodies = append(l.bodies, x.Batch.Body)
}

func (l *bodyLog) Find(d crypto.Digest) (segment uint64, offset int64, ok bool) {
	i, ok := l.of[d]
	return uint64(i/10 + 1), int64(i % 10), ok
}

func (l *bodyLog) Read(segment uint64, offset int64, body []byte) error {
	if l.gone == nil && !slices.Contains(l.kept, segment) {
		return errors.New("the log was not asked to keep the segment")
	}
	if slices.Contains(l.lost, segment) {
		return fs.ErrNotExist
	}
	copy(body, l.bodies[int(segment-1)*10+int(offset)])
	return l.gone
}

func (l *bodyLog) Keep(segments []uint64, n uint64) { l.kept, l.saved = slices.Clone(segments), n }

// The history on disk stores only the bodies that the log does not have, and can read both kinds.
func TestBodiesThatTheLogHasAreWrittenOnce(t *testing.T) {
	log := &bodyLog{}
	h, w := quietHost(t, func(c *Config) { c.Bodies, c.HistoryKeep, c.HistoryBytes = log, 60_000, 1 })
	written := 0
	run := func(from, to uint64) {
		for i := from; i < to; i++ {
			x := h.batch(true, group(t, "a", 1, op{i, "put k " + text(900)}))
			if i%4 != 0 {
				log.add(x)
			}
			h.execute(x)
			h.settle()
			written += w.puts[tableBodies]
			w.puts[tableBodies] = 0
		}
	}
	run(0, 40)
	if written != 10 {
		t.Errorf("%d bodies were written, want the 10 that the log lacks", written)
	}
	whole := func() {
		t.Helper()
		h.crash()
		w.StateStore, h.saver.db = h.db, w
		d := h.Dump(1, 1<<20)
		if want := h.HistoryFirst(); d.Begin != want || d.End != h.SavedN()+1 || len(d.Entries) != int(d.End-d.Begin) {
			t.Fatalf("the dump covers batches [%d, %d) with %d requests, want one for each of batches %d to %d",
				d.Begin, d.End, len(d.Entries), want, h.SavedN())
		}
	}
	whole()
	if !slices.Equal(log.kept, []uint64{1, 2, 3}) || log.saved != 40 {
		t.Errorf("the log keeps segments %v with the state at %d saved, want segments 1 to 3 and state 40",
			log.kept, log.saved)
	}
	run(40, 100)
	whole()
	if len(log.kept) > 6 || slices.Contains(log.kept, 1) {
		t.Errorf("the log keeps segments %v, which is too many for a history that starts at %d", log.kept, h.HistoryFirst())
	}
	if err := h.CopyBodies(); err != nil {
		t.Fatal(err)
	}
	log.gone = errors.New("the log is gone")
	whole()
	if len(log.kept) != 0 {
		t.Errorf("segments %v are kept unnecessarily", log.kept)
	}
}

// Losing a body does no other harm, because nothing depends on the history.
func TestABodyThatTheLogLostCostsOnlyItsBatch(t *testing.T) {
	log, lost := &bodyLog{}, 0
	h, _ := quietHost(t, func(c *Config) {
		c.Bodies, c.HistoryBytes = log, 1
		c.Lost = func(err error) {
			if !errors.Is(err, ErrHistory) {
				t.Error(err)
			}
			lost++
		}
	})
	for i := range uint64(20) {
		x := h.batch(true, group(t, "a", 1, op{i, "put k 1"}))
		if i == 7 {
			log.add(x)
		}
		h.execute(x)
		h.settle()
	}
	h.crash()
	log.bodies[0] = []byte("something else")
	if d := h.Dump(1, 1<<20); d.End != 8 {
		t.Errorf("the first page ends at %d, want 8, the damaged batch", d.End)
	}
	if d := h.Dump(8, 1<<20); d.Begin != 9 || lost == 0 || h.saver.readErr != nil {
		t.Errorf("the next page begins at %d, with %d batches reported lost and read error %v; want 9, a loss and no error",
			d.Begin, lost, h.saver.readErr)
	}
}
