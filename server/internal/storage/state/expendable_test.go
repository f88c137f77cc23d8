package state

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Readers, saves, trims and compactions can each be the first to meet a damaged file, and deleting one file means
// reading those that overlap it.
func TestNoDamageToExpendableFilesEverFailsTheDatabase(t *testing.T) {
	for seed := range longtest.Pick[uint64](20, 400) {
		r, mem := rand.New(rand.NewPCG(seed, 2)), vfs.NewMem()
		o := Options{FS: mem, Dir: "db", Small: true, Expendable: []byte("b")}
		o.Failed = func(err error) { t.Errorf("seed %d: %v", seed, err) }
		key := func(k int) []byte { return fmt.Appendf(nil, "b%02d", k) }
		for range 3 {
			d, err := Open(o)
			must(t, err)
			for range 6 {
				first := r.IntN(40)
				end := first + 1 + r.IntN(30)
				switch s := begin(t, d); r.IntN(5) {
				case 0:
					err = d.Scan(key(first), key(end), func(k, _ []byte) error { _, _, err := d.Get(k); return err })
				case 1:
					must(t, s.DeleteRange(key(first), key(end)))
					err = s.Commit()
				default:
					for k := first; k < end; k += 1 + r.IntN(3) {
						must(t, s.Put(key(k), fmt.Append(nil, r.Perm(1+r.IntN(800)))))
					}
					err = s.Commit()
				}
				if err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
			must(t, d.Close())
			ruinSome(t, mem, r)
		}
	}
}

// ruinSome deletes, shortens or alters about half of the files of a closed database.
func ruinSome(t *testing.T, mem *vfs.MemFS, r *rand.Rand) {
	t.Helper()
	names, err := mem.List("db")
	must(t, err)
	slices.Sort(names)
	for _, name := range names {
		if name = "db/" + name; name[len(name)-len(tableExt):] != tableExt {
			continue
		}
		switch content := contentOf(t, mem, name); r.IntN(6) {
		case 0:
			must(t, mem.Remove(name))
		case 1:
			must(t, replace(mem, name, content[:len(content)/2]))
		case 2:
			content[r.IntN(len(content))] ^= 1
			must(t, replace(mem, name, content))
		}
	}
}

func TestAnExpendableFileMayBeCutShortWhileItIsOpen(t *testing.T) {
	dir := t.TempDir()
	d, err := Open(Options{Dir: dir, Small: true, Expendable: []byte("b"), Failed: func(err error) { t.Error(err) }})
	must(t, err)
	put(t, d, "a", "x", "b1", string(make([]byte, 20_000)), "b2", "x")
	name, first := fileOf(t, d, 'b')
	_, _, err = d.Get(first)
	must(t, err, os.Truncate(filepath.Join(dir, name), 100))
	if _, ok, err := d.Get([]byte("b2")); ok || err != nil || content(t, d) != "a=x " {
		t.Errorf("Get returned %v and %v, want the keys of the file to be gone", ok, err)
	}
	must(t, d.Close())
}

// A scan and a background goroutine both delete the damaged file, and the goroutine may run last.
func TestScanningPastADamagedFileLosesNoOtherKeys(t *testing.T) {
	mem := vfs.NewMem()
	o := Options{FS: mem, Dir: "db", Expendable: []byte("b"), Failed: func(err error) { t.Error(err) }}
	d, err := Open(o)
	must(t, err)
	put(t, d, "c1", "x", "c2", "x")
	s := begin(t, d)
	// A file that ends with a deleted range has an exclusive bound.
	must(t, s.Put([]byte("b1"), []byte("x")), s.DeleteRange([]byte("b2"), []byte("b99")), s.Commit())
	name, _ := fileOf(t, d, 'b')
	must(t, d.Close())
	damaged := contentOf(t, mem, "db/"+name)
	damaged[0] ^= 1
	must(t, replace(mem, "db/"+name, damaged))

	d, err = Open(o)
	must(t, err)
	d.mu.Lock()
	d.opened = make(chan struct{}) // The goroutine waits for this.
	d.mu.Unlock()
	during := content(t, d)
	close(d.opened)
	d.lost.wg.Wait()
	if after, want := content(t, d), "c1=x c2=x "; during != want || after != want {
		t.Errorf("the first scan found %q and the second %q, want %q", during, after, want)
	}
	must(t, d.Close())
}

// After opening, Pebble estimates in the background how much each deleted range would free. That reads the index of the
// files beneath the range, and if it is damaged, the error does not say which keys are affected.
func TestADamagedIndexThatOnlyAnEstimateReadsIsTracedToItsFile(t *testing.T) {
	for _, expendable := range []string{"b", ""} {
		mem, lost, failed := vfs.NewMem(), make(chan error, 1), make(chan error, 1)
		o := Options{FS: mem, Dir: "db", Small: true, Expendable: []byte(expendable)}
		o.Lost = func(err error) { lost <- err }
		o.Failed = func(err error) { failed <- err }
		d, err := Open(o)
		must(t, err)
		put(t, d, "a", "x", "b1", "x", "b3", "x", "b5", "x")
		name, _ := fileOf(t, d, 'b')
		s := begin(t, d)
		must(t, s.DeleteRange([]byte("b2"), []byte("b4")), s.Commit(), d.Close())
		ruinIndex(t, mem, "db/"+name)

		d, err = Open(o)
		must(t, err)
		select {
		case why := <-lost:
			if got := content(t, d); expendable == "" || got != "a=x " {
				t.Errorf("with the expendable tables %q, %q remains after a file was deleted: %v", expendable, got, why)
			}
		case err := <-failed:
			damage, ok := errors.AsType[*file.DamageError](err)
			if expendable != "" || !ok || damage.Path != "db/"+name {
				t.Errorf("with the expendable tables %q, damage to %s failed the database with: %v", expendable, name, err)
			}
		}
		must(t, d.Close())
	}
}

// ruinIndex alters the index block of a closed database's file.
func ruinIndex(t *testing.T, mem *vfs.MemFS, name string) {
	t.Helper()
	content := contentOf(t, mem, name)
	r, err := sstable.NewMemReader(content, sstable.ReaderOptions{})
	must(t, err)
	layout, err := r.Layout()
	must(t, err, r.Close())
	content[layout.Index[0].Offset] ^= 1
	must(t, replace(mem, name, content))
}
