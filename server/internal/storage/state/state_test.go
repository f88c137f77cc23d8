package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// open opens a database, and closes it at the end of the test. Any failure that the database reports fails the test.
func open(t *testing.T, fs vfs.FS) *DB {
	t.Helper()
	d, err := Open(Options{FS: fs, Dir: "db", Small: true, Failed: func(err error) { t.Error(err) }})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := d.Close(); err != nil {
			t.Error(err)
		}
	})
	return d
}

func begin(t *testing.T, d *DB) Changes {
	t.Helper()
	s, err := d.NewSave()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// put commits a save of the given pairs, which alternate between keys and values.
func put(t *testing.T, d *DB, pairs ...string) {
	t.Helper()
	s := begin(t, d)
	for i := 0; i < len(pairs); i += 2 {
		must(t, s.Put([]byte(pairs[i]), []byte(pairs[i+1])))
	}
	must(t, s.Commit())
}

// content returns all keys and values in a database, as text.
func content(t *testing.T, d *DB) string {
	t.Helper()
	var b strings.Builder
	must(t, d.Scan([]byte{0}, []byte{255}, func(key, value []byte) error {
		fmt.Fprintf(&b, "%s=%s ", key, value)
		return nil
	}))
	return b.String()
}

func TestASaveIsVisibleOnceItIsCommitted(t *testing.T) {
	d := open(t, vfs.NewMem())
	put(t, d, "a1", "old", "a2", "old", "b", "old")
	s := begin(t, d)
	must(t, s.Put([]byte("a1"), []byte("new")), s.Delete([]byte("a2")), s.Put([]byte("c"), nil))
	if got := content(t, d); got != "a1=old a2=old b=old " {
		t.Fatalf("before the commit, the database has %s, want the old values", got)
	}
	must(t, s.Commit())
	if got := content(t, d); got != "a1=new b=old c= " {
		t.Fatalf("after the commit, the database has %s, want the new values", got)
	}
	if v, ok, err := d.Get([]byte("a1")); string(v) != "new" || !ok || err != nil {
		t.Fatalf("Get(a1) = %q, %v, %v, want the new value", v, ok, err)
	}
	if v, ok, err := d.Get([]byte("a2")); v != nil || ok || err != nil {
		t.Fatalf("Get(a2) = %q, %v, %v, want it to be missing", v, ok, err)
	}
	if m := d.Metrics(); m.Saves != 2 || m.DiskBytes == 0 || m.Files == 0 || d.DiskUsage() != m.DiskBytes {
		t.Fatalf("the metrics are %+v, want two saves and some files", m)
	}
}

func TestAnAbortedSaveLeavesNothing(t *testing.T) {
	mem := vfs.NewMem()
	d := open(t, mem)
	put(t, d, "a", "old")
	s := begin(t, d)
	must(t, s.Put([]byte("a"), []byte("new")))
	s.Abort()
	if got := content(t, d); got != "a=old " {
		t.Fatal(got)
	}
	if names, err := mem.List("db/save"); len(names) > 0 || err != nil {
		t.Fatalf("files of the aborted save are left: %v (error %v)", names, err)
	}
	if err := s.Put([]byte("b"), nil); err == nil {
		t.Fatal("an aborted save accepted changes")
	}
	if err := s.Commit(); err == nil {
		t.Fatal("an aborted save could be committed")
	}
	put(t, d, "a", "newer")
}

// Keys that a save puts into a range that it has deleted must survive, however many files they span.
func TestARangeIsDeletedAsItWasBeforeTheSave(t *testing.T) {
	d := open(t, vfs.NewMem())
	key := func(i int) []byte { return binary.BigEndian.AppendUint32([]byte("a"), uint32(i)) }
	value := bytes.Repeat([]byte("v"), 1000)
	fill := func(s Changes, from, to, step int) {
		for i := from; i < to; i += step {
			must(t, s.Put(key(i), append(value, byte(i))))
		}
	}
	s := begin(t, d)
	fill(s, 0, 3000, 1)
	must(t, s.Commit())
	s = begin(t, d)
	must(t, s.DeleteRange(key(500), key(2500)))
	fill(s, 500, 2500, 2)
	must(t, s.DeleteRange(key(2600), key(2700)), s.Delete(key(2750)))
	must(t, s.Commit())
	want := func(i int) bool {
		return i < 500 || i >= 2500 && i < 2600 || i >= 2700 && i != 2750 || i < 2500 && i%2 == 0
	}
	check := func(d *DB) {
		t.Helper()
		next := 0
		must(t, d.Scan([]byte("a"), []byte("b"), func(k, v []byte) error {
			i := int(binary.BigEndian.Uint32(k[1:]))
			for ; next < i; next++ {
				if want(next) {
					return fmt.Errorf("%d is missing", next)
				}
			}
			next++
			if !want(i) || len(v) != 1001 || v[1000] != byte(i) {
				return fmt.Errorf("%d still exists, with %d bytes", i, len(v))
			}
			return nil
		}))
		if next != 3000 {
			t.Fatalf("the scan ended before key %d, want 3000", next)
		}
	}
	check(d)
	must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("b"), false))
	check(d)
	if m := d.Metrics(); m.Files < 2 {
		t.Fatalf("only %d files, so the test proves nothing", m.Files)
	}
	s = begin(t, d)
	must(t, s.DeleteRange([]byte("a"), []byte("b")), s.Commit())
	if got := content(t, d); got != "" {
		t.Fatalf("%d bytes are left after the whole table was deleted", len(got))
	}
}

// The oldest keys are deleted in a save of their own. If that save also wrote the newest keys, its file would
// span the whole table, and a compaction would rewrite everything in between.
func TestASaveThatOnlyRemovesKeepsAFarRangeApart(t *testing.T) {
	d := open(t, vfs.NewMem())
	key := func(i int) []byte { return fmt.Appendf(nil, "a%04d", i) }
	value := bytes.Repeat([]byte("v"), 20_000)
	const saves, keep = 60, 20
	for i := range saves {
		if i >= keep {
			s := begin(t, d)
			must(t, s.DeleteRange(key(i-keep), key(i-keep+1)), s.Commit())
		}
		s := begin(t, d)
		must(t, s.Put(key(i), value), s.Put([]byte("b"), key(i)), s.Commit())
	}
	must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("c"), false))
	keys := 0
	must(t, d.Scan([]byte("a"), []byte("b"), func(k, _ []byte) error {
		if want := key(saves - keep + keys); !bytes.Equal(k, want) {
			return fmt.Errorf("%s, want %s", k, want)
		}
		keys++
		return nil
	}))
	if m := d.Metrics(); keys != keep || m.CompactedBytes > uint64(saves*len(value)) {
		t.Fatalf("%d keys are left and %d bytes were compacted, want 20 keys and at most the %d bytes written",
			keys, m.CompactedBytes, saves*len(value))
	}
}

func TestKeysOfATableMustAscend(t *testing.T) {
	for name, wrong := range map[string]func(s Changes) error{
		"a duplicate key":       func(s Changes) error { return s.Put([]byte("ab"), nil) },
		"a key out of order":    func(s Changes) error { return s.Delete([]byte("aa")) },
		"an empty key":          func(s Changes) error { return s.Put(nil, nil) },
		"an empty range":        func(s Changes) error { return s.DeleteRange([]byte("ac"), []byte("ac")) },
		"a range across tables": func(s Changes) error { return s.DeleteRange([]byte("ac"), []byte("bb")) },
		"a range within a range": func(s Changes) error {
			return errors.Join(s.DeleteRange([]byte("ac"), []byte("ae")), s.DeleteRange([]byte("ad"), []byte("af")))
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := open(t, vfs.NewMem())
			s := begin(t, d)
			must(t, s.Put([]byte("ab"), nil))
			if err := errors.Join(wrong(s), s.Commit()); err == nil {
				t.Fatal("the invalid save was committed")
			}
			put(t, d, "a", "v") // the next save still works
			if got := content(t, d); got != "a=v " {
				t.Fatal(got)
			}
		})
	}
}

func TestSavesOfDifferentTablesMayBeOpenAtOnce(t *testing.T) {
	d := open(t, vfs.NewMem())
	a, b, dropped := begin(t, d), begin(t, d), begin(t, d)
	must(t, a.Put([]byte("a"), []byte("1")))
	must(t, b.Put([]byte("b"), []byte("2")))
	must(t, dropped.Put([]byte("c"), []byte("3")))
	must(t, b.Commit())
	if got := content(t, d); got != "b=2 " {
		t.Fatal(got)
	}
	must(t, a.Commit())
	dropped.Abort()
	if got := content(t, d); got != "a=1 b=2 " {
		t.Fatal(got)
	}
}

func TestOpeningReadOnlyChangesNothing(t *testing.T) {
	mem := vfs.NewMem()
	if _, err := Open(Options{FS: mem, Dir: "db", ReadOnly: true}); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("opening a missing database read-only: got %v, want ErrNotExist", err)
	}
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	put(t, d, "a", "v")
	if _, err := Open(Options{FS: mem, Dir: "db", ReadOnly: true}); err == nil {
		t.Fatal("the database was opened read-only while it was open for writing")
	}
	must(t, d.Close())
	if d, err = Open(Options{FS: mem, Dir: "db", ReadOnly: true}); err != nil {
		t.Fatal(err)
	}
	if got := content(t, d); got != "a=v " {
		t.Fatal(got)
	}
	if _, err := d.NewSave(); err == nil {
		t.Fatal("a read-only database began a save")
	}
	must(t, d.Close())
}

func TestAScanReturnsTheErrorOfItsCallback(t *testing.T) {
	d := open(t, vfs.NewMem())
	put(t, d, "a", "1", "b", "2")
	enough := errors.New("enough")
	seen := 0
	if err := d.Scan([]byte("a"), []byte("z"), func(_, _ []byte) error {
		seen++
		return enough
	}); !errors.Is(err, enough) || seen != 1 {
		t.Fatalf("Scan returned %v after %d keys, want the callback's error after one key", err, seen)
	}
}

// Both readers and compactions still get all the data outside the damaged file.
func TestADamagedFileOfAnExpendableTableCostsOnlyWhatItHeld(t *testing.T) {
	for _, test := range []struct {
		expendable   string
		readOnly     bool
		failed, lost int64
	}{
		{"b", false, 0, 1}, {"b", true, 0, 1}, {"ac", false, 1, 0}, {"ac", true, 1, 0},
	} {
		mem := vfs.NewMem()
		d, err := Open(Options{FS: mem, Dir: "db", Small: true})
		must(t, err)
		must(t, write(d, 0))
		name, first := fileOf(t, d, 'b')
		must(t, d.Close())
		harm(t, mem, name, 100)
		var failed, lost atomic.Int64
		o := Options{
			FS: mem, Dir: "db", Small: true, ReadOnly: test.readOnly, Expendable: []byte(test.expendable),
			Failed: func(error) { failed.Add(1) }, Lost: func(error) { lost.Add(1) },
		}
		d, err = Open(o)
		must(t, err)
		count := func(table byte) (n int, err error) {
			err = d.Scan([]byte{table}, []byte{table + 1}, func(_, _ []byte) error { n++; return nil })
			return n, err
		}
		_, err = count('b')
		_, ok, got := d.Get(first)
		if ok || (err == nil) != (test.failed == 0) || (got == nil) != (test.failed == 0) {
			t.Errorf("%+v: unexpected outcome: Scan returned %v, and Get returned %v, %v", test, err, ok, got)
		}
		if !test.readOnly && test.failed == 0 {
			must(t, write(d, 1))
			must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("z"), false))
			if got := roundOf(t, d); got != 1 {
				t.Errorf("the database has round %d, want 1", got)
			}
		}
		if n, err := count('a'); n != 600 || err != nil || failed.Load() != test.failed || lost.Load() != test.lost {
			t.Errorf("%+v: %d keys of another table, %v, %d failures, %d files lost", test, n, err, failed.Load(), lost.Load())
		}
		must(t, d.Close())
	}
}

// The damaged file in this test belongs to an expendable table.
func TestACompactionContinuesWithoutADamagedFile(t *testing.T) {
	mem := vfs.NewMem()
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	must(t, write(d, 0), write(d, 1))
	name, _ := fileOf(t, d, 'b')
	must(t, d.Close())
	harm(t, mem, name, 100)
	lost := make(chan error, 1)
	d, err = Open(Options{
		FS: mem, Dir: "db", Small: true, Expendable: []byte("b"), Failed: func(err error) { t.Error(err) },
		Lost: func(err error) { lost <- err },
	})
	must(t, err)
	d.scheduler.begin()                                                // as the first save would
	_ = d.pebble.Compact(t.Context(), []byte("b"), []byte("c"), false) // this may run into the damage
	if err := <-lost; !strings.Contains(err.Error(), name+" is damaged") {
		t.Error(err)
	}
	d.lost.wg.Wait()
	must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("z"), false), d.Close())
}

// fileOf returns the name and first key of the newest file that holds keys of a table.
func fileOf(t *testing.T, d *DB, table byte) (name string, first []byte) {
	t.Helper()
	levels, err := d.pebble.SSTables()
	must(t, err)
	for _, level := range levels {
		for _, f := range level {
			if n := fmt.Sprintf("%06d.sst", f.FileNum); f.Smallest.UserKey[0] == table && n > name {
				name, first = n, bytes.Clone(f.Smallest.UserKey)
			}
		}
	}
	return name, first
}

// If two tables shared a file, damage to one would also cost data from the other.
func TestNoFileHasKeysOfTwoTables(t *testing.T) {
	d, err := Open(Options{FS: vfs.NewMem(), Dir: "db", Small: true})
	must(t, err)
	for round := range 3 {
		must(t, write(d, round))
	}
	must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("z"), false))
	levels, err := d.pebble.SSTables()
	must(t, err)
	files := 0
	for _, level := range levels {
		for _, f := range level {
			files++
			if f.Smallest.UserKey[0] != f.Largest.UserKey[0] {
				t.Errorf("a file spans the keys %q to %q", f.Smallest.UserKey, f.Largest.UserKey)
			}
		}
	}
	if files < 3 {
		t.Errorf("the database has %d files, want at least 3", files)
	}
	must(t, d.Close())
}

// Metrics holds sizes and counts that describe a database.
type Metrics struct {
	DiskBytes      uint64 // total size of all files
	Files          int
	Saves          uint64 // saves committed since Open
	CompactedBytes uint64 // bytes written by compactions since Open
	Debt           uint64 // estimated bytes that remain to be compacted
	ReadAmp        int    // number of files that a read may have to consult
}

// Metrics returns the current metrics of d.
func (d *DB) Metrics() Metrics {
	p := d.metrics()
	m := Metrics{DiskBytes: p.DiskSpaceUsage(), Saves: p.Ingest.Count, Debt: p.Compact.EstimatedDebt, ReadAmp: p.ReadAmp()}
	for i := range p.Levels {
		m.Files += int(p.Levels[i].TablesCount)
		m.CompactedBytes += p.Levels[i].TableBytesCompacted
	}
	return m
}
