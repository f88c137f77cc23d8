package state

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// crowd disables compactions, and commits the given number of saves that all write the same keys.
func crowd(t *testing.T, d *DB, saves int) {
	t.Helper()
	d.scheduler.mu.Lock()
	d.scheduler.ended = true
	d.scheduler.mu.Unlock()
	for i := range saves {
		put(t, d, "a1", fmt.Sprint(i), "a5", fmt.Sprint(i))
	}
}

// Deleted data must stop taking up space as soon as the save is committed, because there may be no room for a
// compaction.
func TestDeletedKeysTakeNoSpace(t *testing.T) {
	d := open(t, vfs.NewMem())
	crowd(t, d, 1)
	key := func(i int) []byte { return fmt.Appendf(nil, "b%04d", i) }
	value := bytes.Repeat([]byte("v"), 10_000)
	s := begin(t, d)
	for i := range 200 {
		must(t, s.Put(key(i), value))
	}
	must(t, s.Commit())
	size := func() int {
		total := d.pebble.Metrics().Total()
		return int(total.TablesSize)
	}
	if got := size(); got < 200*len(value) {
		t.Fatalf("only %d bytes are on disk, which is less than was written", got)
	}
	s = begin(t, d)
	must(t, s.DeleteRange(key(0), key(150)), s.Commit())
	if got := size(); got > 60*len(value) {
		t.Errorf("%d bytes are on disk after three quarters were deleted", got)
	}
	if v, ok, err := d.Get(key(150)); !ok || err != nil || !bytes.Equal(v, value) {
		t.Errorf("the first key after the deleted range: found %t, error %v; want its value", ok, err)
	}
	if v, ok, err := d.Get(key(149)); ok || err != nil {
		t.Errorf("the last deleted key: got %d bytes and error %v, want it to be missing", len(v), err)
	}
	if n := d.Metrics().CompactedBytes; n > 0 {
		t.Errorf("%d bytes were compacted, so the test proves nothing", n)
	}
}

// Compactions wait for the first save, because it may free the space that they need.
func TestNothingIsCompactedBeforeTheFirstSave(t *testing.T) {
	mem := vfs.NewMem()
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	crowd(t, d, 30)
	must(t, d.Close())
	d = open(t, mem)
	waits, _ := d.scheduler.db.GetWaitingCompaction()
	if m := d.Metrics(); !waits || m.CompactedBytes > 0 || m.ReadAmp < 30 {
		t.Fatalf("before the first save: compaction waiting is %t with metrics %+v, want it waiting and not run", waits, m)
	}
	put(t, d, "a1", "new")
	must(t, d.pebble.Compact(t.Context(), []byte("a"), []byte("b"), false))
	if m := d.Metrics(); m.CompactedBytes == 0 || m.ReadAmp > 2 {
		t.Fatalf("after the first save, the metrics are %+v, want a compaction", m)
	}
	if got := content(t, d); got != "a1=new a5=29 " {
		t.Fatal(got)
	}
}

// The database must open even if an unfinished save has filled the disk.
func TestAFullDiskIsOpened(t *testing.T) {
	full := &disk{MemFS: vfs.NewMem()}
	fs := errorfs.Wrap(full, full)
	d, err := Open(Options{FS: fs, Dir: "db", Small: true})
	must(t, err)
	put(t, d, "a", "v")
	must(t, d.Close())
	left, err := full.Create("db/save/7-0.sst", vfs.WriteCategoryUnspecified)
	must(t, err, left.Close())
	full.on(func(op errorfs.Op) error {
		_, err := full.Stat("db/save/7-0.sst")
		if writes := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite; writes && err == nil &&
			!strings.HasSuffix(op.Path, "LOCK") {
			return syscall.ENOSPC
		}
		return nil
	})
	d, err = Open(Options{FS: fs, Dir: "db", Small: true})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { must(t, d.Close()) }()
	if got := content(t, d); got != "a=v " {
		t.Fatal(got)
	}
	if _, err := Open(Options{FS: fs, Dir: "db", Small: true}); err == nil || errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("opening a database that is already open: got %v, want a locking error", err)
	}
}
