package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// disk is a file system that lets a test intercept the database's file operations.
type disk struct {
	*vfs.MemFS
	link   sync.Mutex
	mu     sync.Mutex
	before func(op errorfs.Op) error
}

// on sets the function that is called before each operation.
func (d *disk) on(f func(op errorfs.Op) error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.before = f
}

// MaybeError implements errorfs.Injector, together with String.
func (d *disk) MaybeError(op errorfs.Op) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.before == nil {
		return nil
	}
	return d.before(op)
}

func (d *disk) String() string { return "disk" }

// Link implements vfs.FS. MemFS.Link takes its lock twice, which deadlocks if the file system is cloned in
// between, so Link and crash exclude each other.
func (d *disk) Link(from, to string) error {
	d.link.Lock()
	defer d.link.Unlock()
	return d.MemFS.Link(from, to)
}

// crash returns the disk as a power failure might leave it, keeping the given percentage of unsynced data.
func (d *disk) crash(rnd *rand.Rand, unsynced int) *vfs.MemFS {
	d.link.Lock()
	defer d.link.Unlock()
	return d.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: unsynced, RNG: rnd})
}

// write commits a save that rewrites several tables completely, with values that identify the round.
func write(d *DB, round int) error {
	s, err := d.NewSave()
	if err != nil {
		return err
	}
	text := strings.Repeat(fmt.Sprint(round, " "), 400)
	for i := range 600 {
		for _, t := range "ab" {
			if err := s.Put(fmt.Appendf(nil, "%c%06d", t, i), []byte(text)); err != nil {
				return err
			}
		}
	}
	_ = s.DeleteRange(fmt.Appendf(nil, "c%06d", round-1), fmt.Appendf(nil, "c%06d", round))
	_ = s.Put(fmt.Appendf(nil, "c%06d", round), []byte(text))
	return s.Commit()
}

// roundOf returns the round whose data a database holds. It fails the test if the data comes from several rounds.
func roundOf(t *testing.T, d *DB) int {
	t.Helper()
	round, keys, c := -1, 0, 0
	must(t, d.Scan([]byte("a"), []byte("z"), func(key, value []byte) error {
		var r int
		if _, err := fmt.Sscan(string(value), &r); err != nil {
			return err
		}
		keys++
		if keys > 1 && r != round {
			return fmt.Errorf("%s is from round %d, but other keys are from round %d", key, r, round)
		}
		round = r
		if key[0] == 'c' {
			c++
		}
		return nil
	}))
	if keys > 0 && (keys != 1201 || c != 1) {
		t.Fatalf("round %d has %d keys with %d in table c, want 1201 and 1", round, keys, c)
	}
	return round
}

// The test simulates crashes at a sample of the file operations of a save and its commit.
func TestASaveIsAtomicWhereverItCrashes(t *testing.T) {
	longtest.Slow(t)
	step := longtest.Pick(17, 5)
	rnd := rand.New(rand.NewPCG(1, 2))
	mem := &disk{MemFS: vfs.NewCrashableMem()}
	d, err := Open(Options{FS: errorfs.Wrap(mem, mem), Dir: "db", Small: true})
	must(t, err)
	must(t, write(d, 0), write(d, 1))
	var crashed []*vfs.MemFS
	ops := 0
	for round := 2; round < 5; round++ {
		mem.on(func(op errorfs.Op) error {
			ops++
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite && ops%step == 0 {
				crashed = append(crashed, mem.crash(rnd, []int{0, 50, 100}[ops/step%3]))
			}
			return nil
		})
		must(t, write(d, round))
		mem.on(nil)
		seen := map[int]bool{}
		for _, clone := range append(crashed, mem.crash(rnd, 0)) {
			d, err := Open(Options{FS: clone, Dir: "db", Small: true})
			must(t, err)
			got := roundOf(t, d)
			if got != round && got != round-1 {
				t.Fatalf("found the data of round %d after a crash in round %d", got, round)
			}
			seen[got] = true
			if names, err := clone.List("db/save"); len(names) > 0 || err != nil {
				t.Fatalf("files of an unfinished save are left: %v (error %v)", names, err)
			}
			must(t, write(d, got+1))
			must(t, d.Close())
		}
		if len(crashed) < 5 || !seen[round] || !seen[round-1] {
			t.Fatalf("%d crashes gave only the rounds %v, so the test covers too little", len(crashed), seen)
		}
		crashed = nil
	}
	must(t, d.Close())
}

// A save must survive a crash immediately after its commit.
func TestWhatIsCommittedSurvives(t *testing.T) {
	mem := &disk{MemFS: vfs.NewCrashableMem()}
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	for round := range 12 {
		must(t, write(d, round))
		after, err := Open(Options{FS: mem.crash(nil, 0), Dir: "db", Small: true})
		must(t, err)
		if got := roundOf(t, after); got != round {
			t.Fatalf("found the data of round %d after round %d was committed", got, round)
		}
		must(t, after.Close())
	}
	must(t, d.Close())
}

var errDisk = errors.New("the disk is broken")

// Whichever operation of a save fails, either Commit returns an error or Options.Failed is called, and the
// previous state remains intact.
func TestAFailedWriteIsReported(t *testing.T) {
	for _, kind := range []errorfs.OpKind{
		errorfs.OpCreate, errorfs.OpFileWrite, errorfs.OpFileSync, errorfs.OpFileSyncData, errorfs.OpLink,
	} {
		for _, where := range []string{"save/", ".sst", "MANIFEST"} {
			mem := &disk{MemFS: vfs.NewCrashableMem()}
			heard := make(chan error, 1)
			d, err := Open(Options{FS: errorfs.Wrap(mem, mem), Dir: "db", Small: true, Failed: func(err error) { heard <- err }})
			must(t, err)
			must(t, write(d, 0))
			hit := 0
			mem.on(func(op errorfs.Op) error {
				if op.Kind == kind && strings.Contains(op.Path, where) && hit == 0 {
					hit++
					return errDisk
				}
				return nil
			})
			err = write(d, 1)
			mem.on(nil)
			switch {
			case hit == 0 && err != nil:
				t.Fatalf("%v %s: got an error although no operation failed: %v", kind, where, err)
			case hit > 0 && where == "MANIFEST" && (err == nil || len(heard) == 0):
				t.Fatalf("%v %s: the failure was not reported to the host: %v", kind, where, err)
			}
			want := 1 // Pebble copies a file that it cannot link
			if err != nil {
				want = 0
			}
			after, err := Open(Options{FS: mem.crash(nil, 0), Dir: "db", Small: true})
			must(t, err)
			if got := roundOf(t, after); got != want {
				t.Fatalf("%v %s: round %d, want %d", kind, where, got, want)
			}
			must(t, after.Close(), d.Close())
		}
	}
}

// Left to itself, Pebble would exit the process if it cannot sync its first manifest.
func TestADiskThatCannotBeginIsReported(t *testing.T) {
	mem := &disk{MemFS: vfs.NewCrashableMem()}
	mem.on(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST") {
			return errDisk
		}
		return nil
	})
	heard := make(chan error, 1)
	d, err := Open(Options{FS: errorfs.Wrap(mem, mem), Dir: "db", Small: true, Failed: func(err error) { heard <- err }})
	if d != nil || err == nil || len(heard) == 0 {
		t.Fatalf("Open returned %v after %d calls to Failed, want an error and a call", err, len(heard))
	}
	if err := <-heard; !strings.Contains(err.Error(), errDisk.Error()) {
		t.Fatal(err)
	}
}

// A byte that has changed on disk is never returned as if it were correct. The damage is reported once, however
// often it is found.
func TestDamageIsFoundAndReported(t *testing.T) {
	mem := vfs.NewMem()
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	must(t, write(d, 0), d.Close())
	harmTables(t, mem, 100)
	for name, read := range map[string]func(d *DB) error{
		"scan": func(d *DB) error {
			return d.Scan([]byte("a"), []byte("z"), func(_, _ []byte) error { return nil })
		},
		"get": func(d *DB) error {
			_, _, err := d.Get([]byte("a000000"))
			return err
		},
	} {
		var heard atomic.Int64
		d, err := Open(Options{FS: mem, Dir: "db", Small: true, Failed: func(error) { heard.Add(1) }})
		must(t, err)
		for range 2 {
			if err := read(d); err == nil || heard.Load() != 1 {
				t.Fatalf("%s: got error %v and %d calls to Failed, want an error and one call", name, err, heard.Load())
			}
		}
		must(t, d.Close())
	}
}

// After a fatal error, Pebble's goroutine stays blocked while holding its locks. A caller that asks for metrics
// must not wait for those locks, or the replica would never shut down.
func TestAFailedDatabaseBlocksNoCaller(t *testing.T) {
	mem := &disk{MemFS: vfs.NewCrashableMem()}
	d, err := Open(Options{FS: errorfs.Wrap(mem, mem), Dir: "db", Small: true})
	must(t, err)
	must(t, write(d, 0))
	if m := d.Metrics(); m.DiskBytes == 0 || m.DiskBytes != d.DiskUsage() {
		t.Errorf("before the failure, the metrics are %+v and DiskUsage is %d, want the same non-zero size", m, d.DiskUsage())
	}
	mem.on(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileSync && strings.Contains(op.Path, "MANIFEST") {
			return errDisk
		}
		return nil
	})
	if err := write(d, 1); !errors.Is(err, errDead) || !strings.Contains(err.Error(), errDisk.Error()) {
		t.Fatal(err)
	}
	if m := d.Metrics(); m != (Metrics{}) || d.DiskUsage() != 0 {
		t.Errorf("a failed database still reports metrics: %+v, %d bytes", m, d.DiskUsage())
	}
	if got := roundOf(t, d); got != 0 {
		t.Errorf("after the failure, the database has round %d, want 0", got)
	}
	must(t, d.Close())
}

// harmTables applies harm to every sstable in the directory db.
func harmTables(t *testing.T, mem *vfs.MemFS, at int64) {
	t.Helper()
	names, err := mem.List("db")
	must(t, err)
	for _, name := range names {
		if !strings.HasSuffix(name, ".sst") {
			continue
		}
		harm(t, mem, name, at)
	}
}

// harm changes the byte at offset at in a file in the directory db. A negative offset counts from the end.
func harm(t *testing.T, mem *vfs.MemFS, name string, at int64) {
	t.Helper()
	f, err := mem.OpenReadWrite("db/"+name, vfs.WriteCategoryUnspecified)
	must(t, err)
	info, err := f.Stat()
	must(t, err)
	off := (at + info.Size()) % info.Size()
	b := make([]byte, 1)
	_, err = f.ReadAt(b, off)
	must(t, err)
	_, err = f.WriteAt([]byte{b[0] ^ 1}, off)
	must(t, err, f.Close())
}

// The error says which file is damaged and what was found, without the stack traces that Pebble adds.
func TestDamageIsReportedInOneLine(t *testing.T) {
	for _, at := range []int64{100, -5} { // in a data block, and in the footer
		mem := vfs.NewMem()
		d, err := Open(Options{FS: mem, Dir: "db", Small: true})
		must(t, err)
		must(t, write(d, 0), d.Close())
		harmTables(t, mem, at)
		heard := make(chan error, 1)
		d, err = Open(Options{FS: mem, Dir: "db", Small: true, Failed: func(err error) { heard <- err }})
		must(t, err)
		_, _, got := d.Get([]byte("a000000"))
		scanned := d.Scan([]byte("a"), []byte("z"), func(_, _ []byte) error { return nil })
		must(t, d.Close())
		close(heard)
		told := []error{got, scanned}
		for err := range heard {
			told = append(told, err)
		}
		for _, err := range told {
			if err == nil || !strings.Contains(err.Error(), ".sst is damaged: ") || strings.Contains(err.Error(), "\n") ||
				strings.Contains(err.Error(), "carrier") {
				t.Errorf("byte %d was changed: got %v, want a one-line error that names the file", at, err)
			}
		}
	}
}

// A database must be reported as damaged only if it really is, because its data is then given up.
func TestOpenExplainsWhyItFails(t *testing.T) {
	for want, harm := range map[string]func(mem *vfs.MemFS, name string) error{
		"db is damaged: ": func(mem *vfs.MemFS, name string) error {
			if strings.HasPrefix(name, "MANIFEST") {
				return mem.Remove("db/" + name)
			}
			return nil
		},
		"unknown format major version": func(mem *vfs.MemFS, name string) error {
			if strings.HasPrefix(name, "marker.format-version.") {
				return mem.Rename("db/"+name, "db/marker.format-version.000099.999")
			}
			return nil
		},
	} {
		mem := vfs.NewMem()
		d, err := Open(Options{FS: mem, Dir: "db", Small: true})
		must(t, err)
		must(t, write(d, 0), d.Close())
		names, err := mem.List("db")
		must(t, err)
		for _, name := range names {
			must(t, harm(mem, name))
		}
		if _, err := Open(Options{FS: mem, Dir: "db", Small: true}); err == nil || !strings.Contains(err.Error(), want) ||
			strings.Contains(err.Error(), "damaged") != strings.Contains(want, "damaged") {
			t.Errorf("want %q, got: %v", want, err)
		}
	}
}
