package execution

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// meter is a StateStore that tracks the bodies in the history on disk. It records their peak total size, including
// the bodies that a save is still writing.
type meter struct {
	StateStore
	held map[uint64]int
	most int
}

func (m *meter) NewSave() (Save, error) {
	s, err := m.StateStore.NewSave()
	return &meteredSave{Save: s, m: m, written: map[uint64]int{}}, err
}

type meteredSave struct {
	Save
	m       *meter
	below   uint64 // The save deletes the bodies below this batch.
	written map[uint64]int
}

func (s *meteredSave) DeleteRange(from, to []byte) error {
	if from[0] == tableBodies {
		s.below = binary.BigEndian.Uint64(to[1:])
	}
	return s.Save.DeleteRange(from, to)
}

func (s *meteredSave) Put(key, value []byte) error {
	if key[0] == tableBodies {
		s.written[binary.BigEndian.Uint64(key[1:])] = len(value)
		total := 0
		for _, held := range []map[uint64]int{s.m.held, s.written} {
			for _, size := range held {
				total += size
			}
		}
		s.m.most = max(s.m.most, total)
	}
	return s.Save.Put(key, value)
}

func (s *meteredSave) Commit() error {
	for n := range s.below {
		delete(s.m.held, n)
	}
	for n, size := range s.written {
		s.m.held[n] = size
	}
	return s.Save.Commit()
}

// TestTheHistoryOnDiskNeverExceedsItsLimit checks that the limit holds even while a save is being written: old
// batches are deleted first to make room, and the save writes no more than may be kept.
func TestTheHistoryOnDiskNeverExceedsItsLimit(t *testing.T) {
	for name, keep := range map[string]int{
		"of many saves": 50_000, "smaller than a save": 5000, "smaller than a batch": 10,
	} {
		t.Run(name, func(t *testing.T) {
			h, _ := quietHost(t, func(c *Config) { c.HistoryKeep, c.SaveBytes, c.HistoryBytes = int64(keep), 15_000, 1 })
			m := &meter{StateStore: h.db, held: map[uint64]int{}}
			h.saver.db = m
			body := 0
			for i := range 200 {
				x := h.batch(i%5 == 4, group(t, "a", 1, op{uint64(i), "put k " + text(900)}))
				body = max(body, len(x.Batch.Body))
				h.execute(x)
				h.settle()
			}
			if m.most > max(keep, body) {
				t.Errorf("%d bytes of bodies were on disk, want at most %d", m.most, keep)
			}
			if m.most < min(keep, 15_000)/2 || h.saves < 10 {
				t.Errorf("the history peaked at only %d bytes in %d saves, so the test proves nothing", m.most, h.saves)
			}
			if _, ok := m.held[h.SavedN()]; !ok {
				t.Errorf("the newest batch is missing")
			}
			s, err := Inspect(h.cfg, h.db)
			if err != nil || len(s.History) != 1 || s.History[0].Last != h.SavedN() || s.HistoryBatches != len(m.held) {
				t.Errorf("Inspect returned %+v and error %v, want one range of %d batches that ends with the saved state",
					s, err, len(m.held))
			}
			h.crash()
		})
	}
}

// TestLoweringTheHistoryLimitTrimsAtOnce checks that a lower HistoryKeep takes effect at startup rather than
// with the next save, for which the disk may have no room.
func TestLoweringTheHistoryLimitTrimsAtOnce(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.HistoryKeep, c.SaveBytes = -1, 20_000 })
	for i := range 100 {
		h.run("a", uint64(i), "put k "+text(900))
	}
	last := h.SavedN()
	for _, keep := range []int64{60_000, 60_000, 5000, 1} { // The second round has nothing to trim.
		h.cfg.HistoryKeep = keep
		h.crash()
		if err := h.TrimHistory(); err != nil {
			t.Fatal(err)
		}
		state := *h.loaded.State
		s, err := Inspect(h.cfg, h.db)
		if err != nil {
			t.Fatal(err)
		}
		if most := max(int(keep)/(900+batchOverhead), 1); s.HistoryBatches > most || s.HistoryBatches < most/2 {
			t.Errorf("%d batches are kept in %d bytes, want up to %d", s.HistoryBatches, keep, most)
		}
		if want := []Range{{last - uint64(s.HistoryBatches) + 1, last}}; !slices.Equal(s.History, want) || *s.State != state {
			t.Errorf("history %v, want %v; state %+v, want %+v", s.History, want, s.State, state)
		}
	}
	for i := range 50 { // Saving continues afterwards.
		h.run("a", last+uint64(i), "put k "+text(900))
	}
	if h.SavedN() <= last {
		t.Errorf("the saved state is at %d, want it beyond %d", h.SavedN(), last)
	}
	h.crash()
}

func TestTrimmingTheHistoryLeavesNoFilesBehind(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.HistoryKeep, c.SaveBytes, c.HistoryBytes = 2000, 1, 1 })
	const trims = 60
	for i := range uint64(trims) {
		h.run("a", i, "put k v")
	}
	if h.saves < trims {
		t.Fatalf("the state was saved only %d times, so the test proves nothing", h.saves)
	}

	// Three batches remain, in four tables, and the state takes a few more files.
	testport.Until(t, "the database has fewer than 30 files", func() bool {
		names, err := h.fs.List("db")
		tables := slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".sst") })
		return err == nil && len(tables) < 30
	})
}
