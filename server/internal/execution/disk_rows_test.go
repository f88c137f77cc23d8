package execution

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/storage/state"
)

// checkIndex compares the index of an engine that orders all keys with a pass over its buckets.
func checkIndex(t testing.TB, e *Engine) {
	t.Helper()
	unindexed := *e.store
	merkle.SetOrdered(&unindexed, nil)
	got, want := slices.Collect(e.store.KeysIn(nil, nil)), slices.Collect(unindexed.KeysIn(nil, nil))
	if !slices.EqualFunc(got, want, bytes.Equal) {
		t.Fatalf("the index has %d keys, which differ from the %d in the buckets", len(got), len(want))
	}
}

// scribble makes random changes of every kind to the store.
func (h *host) scribble(rnd *rand.Rand, count int) {
	for range count {
		key, value := fmt.Append(nil, "k", rnd.IntN(200)), []byte(text(rnd.IntN(6)*100))
		if rnd.IntN(4) == 0 {
			key = []byte(crowded()[rnd.IntN(len(crowded()))])
		}
		switch rnd.IntN(10) {
		case 0, 1:
			h.store.Delete(key)
		case 2:
			_ = h.store.SetTimer(key, 1<<50+rnd.Int64N(1000))
		case 3:
			h.store.CancelTimer(key)
		case 4:
			h.store.ForceMark(key, value)
		case 5:
			_ = h.store.Atomically(func() error { h.store.Put(key, value); return errPut })
		default:
			h.store.Put(key, value)
		}
	}
}

// save saves the current state.
func (h *host) save() {
	h.execute(h.batch(true))
	h.settle()
}

// outline describes a store, including what its root does not cover.
func outline(s *merkle.Store) string {
	text := fmt.Sprint(s.Root().Hex(), " ", s.Size())
	for key, at := range s.Timers() {
		text += fmt.Sprint(" ", string(key), "=", at)
	}
	return text
}

// tableBytes returns the size of the values in some tables.
func (h *host) tableBytes(tables ...byte) (n int) {
	for _, table := range tables {
		if err := scanTable(h.db, table, func(_, value []byte) error { n += len(value); return nil }); err != nil {
			h.t.Fatal(err)
		}
	}
	return n
}

// crashing is a file system that keeps what a power failure before each write would have left.
type crashing struct {
	*vfs.MemFS
	mu   sync.Mutex
	rnd  *rand.Rand
	left []*vfs.MemFS
}

// Link must not run during a clone, because MemFS.Link takes its lock twice.
func (c *crashing) Link(from, to string) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.MemFS.Link(from, to)
}

func (c *crashing) MaybeError(op errorfs.Op) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
		c.left = append(c.left, c.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * c.rnd.IntN(3), RNG: c.rnd}))
	}
	return nil
}

func (c *crashing) count() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.left)
}

func TestTheConversionSurvivesACrashAtEveryFileOperation(t *testing.T) {
	longtest.Slow(t)
	h, _ := quietHost(t, nil)
	rnd := rand.New(rand.NewPCG(2, 2))
	h.scribble(rnd, 600)
	h.save()
	h.useLayout3()
	closed(t, h.db)
	fs := &crashing{MemFS: h.fs, rnd: rand.New(rand.NewPCG(3, 3))}
	var err error
	if h.db, err = state.Open(state.Options{FS: errorfs.Wrap(fs, fs), Dir: "db", Small: true}); err != nil {
		t.Fatal(err)
	}
	h.saver.db = h.db
	want, durableAt := map[uint64]string{1: outline(h.store)}, []int{0}
	for h.saver.swept < merkle.NumBuckets*3/2 {
		h.scribble(rnd, 250)
		h.save()
		want[h.lastN], durableAt = outline(h.store), append(durableAt, fs.count())
	}
	if old := h.tableBytes(tableBuckets, tableValues); old > 0 || h.lastN < 5 {
		t.Fatalf("%d saves left %d bytes in the old tables, want several saves and no bytes", h.lastN, old)
	}
	for i := 0; i < durableAt[len(durableAt)-1]; i++ {
		closed(t, h.db)
		h.fs = fs.left[i]
		h.start()
		durable, _ := slices.BinarySearch(durableAt, i+1)
		if h.lastN < uint64(durable) || outline(h.store) != want[h.lastN] {
			t.Fatalf("crash %d: state %d is wrong, or older than the durable state %d", i, h.lastN, durable)
		}
		if i%longtest.Pick(10, 1) == 0 { // The conversion continues from there.
			h.scribble(rnd, 250)
			h.save()
			checkIndex(t, h.Engine)
			h.reload()
		}
	}
	t.Logf("%d crashes in %d saves", durableAt[len(durableAt)-1], len(want)-1)
}

func TestRowsHoldTheStateAtTheirCheckpoint(t *testing.T) {
	h, _ := quietHost(t, nil)
	rnd := rand.New(rand.NewPCG(4, 4))
	for round := range longtest.Pick(24, 600) {
		h.scribble(rnd, rnd.IntN(200))
		h.execute(h.batch(true))
		want := outline(h.store)
		h.scribble(rnd, rnd.IntN(100))
		if h.settle(); round%3 == 2 {
			if h.crash(); outline(h.store) != want {
				t.Fatalf("round %d: loaded %s, want %s", round, outline(h.store), want)
			}
		}
	}
}

// A restart reads the rows once, so the bound on their size also bounds its work.
func TestSavesFollowTheChangesAndTheDiskFollowsTheState(t *testing.T) {
	h, w := quietHost(t, nil)
	keys := findKeys("", 4000, func(bucket int) bool { return bucket%512 == 0 }) // The buckets are those of a large state.
	rnd := rand.New(rand.NewPCG(5, 5))
	for _, key := range keys {
		h.store.Put([]byte(key), []byte(text(100)))
	}
	h.save()
	for round := range 49 {
		for range 400 {
			if round < 40 {
				h.store.Put([]byte(keys[rnd.IntN(len(keys))]), []byte(text(100)))
			} else {
				h.store.Delete([]byte(takeFirst(&keys)))
			}
		}
		h.save()
		if wrote, held := w.bytes[tableRows], h.tableBytes(tableRows); wrote > 400*115*17/10 || held > h.store.Size()*4 {
			t.Fatalf("round %d: 400 changes wrote %d bytes, and a state of %d takes %d", round, wrote, h.store.Size(), held)
		}
	}
	h.reload()
}

func TestATransferReplacesTheRowsAndTheIndex(t *testing.T) {
	for _, converting := range []bool{false, true} {
		r, h := transferred(t, 8)
		h.settle()
		h.useLayout3()
		r.engines[3] = h.Engine
		merkle.SetOrdered(h.store, []string{""})
		rnd := rand.New(rand.NewPCG(6, 6))
		if h.scribble(rnd, 100); converting {
			h.save()
		}
		h.execute(h.batch(true)) // The transfer drops this save.
		h.scribble(rnd, 100)
		r.install(20)
		checkIndex(t, h.Engine)
		h.settle()
		h.scribble(rnd, 100)
		h.save()
		checkIndex(t, h.Engine)
		h.reload()
	}
}

func TestADamagedRowIsNotLoaded(t *testing.T) {
	h, _ := quietHost(t, nil)
	h.run("a", 0, "put k1 short")
	rows := map[string][]byte{}
	_ = scanTable(h.db, tableRows, func(key, row []byte) error { rows[string(key)] = bytes.Clone(row); return nil })
	key := slices.Min(slices.Collect(maps.Keys(rows)))
	for at := 0; at < len(rows[key]); at += longtest.Pick(3, 1) {
		row := bytes.Clone(rows[key])
		row[at] ^= 4
		db := h.altered(func(s Save) error { return s.Put([]byte(key), row) })
		if _, _, err := Open(h.cfg, newKV(), db); !errors.Is(err, ErrDamaged) {
			t.Errorf("byte %d: got %v, want a report of damage", at, err)
		}
		closed(t, db)
	}
}
