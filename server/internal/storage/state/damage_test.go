package state

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// However a file is damaged, the error names it and says what to do, unless the replica can do without the file.
func TestADamagedFileIsReportedWithARemedy(t *testing.T) {
	for how, change := range map[string]func(mem *vfs.MemFS, name string, content []byte) error{
		"a flipped bit": func(mem *vfs.MemFS, name string, content []byte) error {
			content[len(content)/2] ^= 1
			return replace(mem, name, content)
		},
		"shortened": func(mem *vfs.MemFS, name string, content []byte) error {
			return replace(mem, name, content[:len(content)/2])
		},
		"empty": func(mem *vfs.MemFS, name string, _ []byte) error { return replace(mem, name, nil) },
	} {
		for _, expendable := range []string{"", "b"} {
			t.Run(how+" "+expendable, func(t *testing.T) {
				mem := vfs.NewMem()
				d, err := Open(Options{FS: mem, Dir: "db", Small: true})
				must(t, err)
				must(t, write(d, 0))
				name, _ := fileOf(t, d, 'b')
				must(t, d.Close())
				name = "db/" + name
				must(t, change(mem, name, contentOf(t, mem, name)))
				var lost atomic.Int64
				d, err = Open(Options{
					FS: mem, Dir: "db", Small: true, Expendable: []byte(expendable), Lost: func(error) { lost.Add(1) },
				})
				if err == nil {
					err = d.Scan([]byte("a"), []byte("z"), func(_, _ []byte) error { return nil })
					must(t, d.Close())
				}
				if expendable != "" {
					if err != nil || lost.Load() != 1 {
						t.Errorf("got error %v and %d lost files, want no error and one lost file", err, lost.Load())
					}
					return
				}
				for _, part := range []string{name + " is damaged: ", "replace the disk"} {
					if err == nil || strings.Count(err.Error(), part) != 1 {
						t.Errorf("the error must contain %q exactly once: %v", part, err)
					}
				}
			})
		}
	}
}

func contentOf(t *testing.T, mem *vfs.MemFS, name string) []byte {
	t.Helper()
	f, err := mem.Open(name)
	must(t, err)
	b, err := io.ReadAll(f)
	must(t, err, f.Close())
	return b
}

func replace(mem *vfs.MemFS, name string, content []byte) error {
	f, err := mem.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write(content)
	return errors.Join(err, f.Close())
}

// The iterator merges several levels, so it can find damage in one level before it has delivered the keys from the
// other levels.
func TestAScanDeliversTheIntactKeysOnBothSidesOfADamagedFile(t *testing.T) {
	for _, readOnly := range []bool{false, true} {
		mem := vfs.NewMem()
		d, err := Open(Options{FS: mem, Dir: "db", Small: true})
		must(t, err)
		put(t, d, "b1", "x", "b2", "x", "b8", "x")
		put(t, d, "b4", "x", "b5", "x")
		name, _ := fileOf(t, d, 'b')
		must(t, d.Close())
		harm(t, mem, name, 5)
		d, err = Open(Options{FS: mem, Dir: "db", Small: true, ReadOnly: readOnly, Expendable: []byte("b")})
		must(t, err)
		if got, want := content(t, d), "b1=x b2=x b8=x "; got != want {
			t.Errorf("with ReadOnly set to %t, the scan delivered %q, want %q", readOnly, got, want)
		}
		must(t, d.Close())
	}
}

// Deleting a damaged file also trims the files that overlap it, so the scan can meet further damage at a key that it
// has already delivered.
func TestAScanOfSeveralDamagedFilesDeliversEachIntactKeyOnce(t *testing.T) {
	for seed := range uint64(12) {
		for _, readOnly := range []bool{false, true} {
			mem := vfs.NewMem()
			intact := damageSome(t, mem, rand.New(rand.NewPCG(seed, 1)))
			d, err := Open(Options{FS: mem, Dir: "db", Small: true, ReadOnly: readOnly, Expendable: []byte("b")})
			must(t, err)
			last := ""
			must(t, d.Scan([]byte("b"), []byte("c"), func(key, _ []byte) error {
				if string(key) <= last {
					t.Errorf("seed %d: the scan delivered %s after %s", seed, key, last)
				}
				last = string(key)
				delete(intact, last)
				return nil
			}), d.Close())
			if len(intact) > 0 {
				t.Errorf("seed %d: the scan skipped the intact keys %v", seed, intact)
			}
		}
	}
}

// damageSome creates a database from saves with overlapping key ranges, and damages about half of its files. It
// returns the keys that are outside the ranges of the damaged files.
func damageSome(t *testing.T, mem *vfs.MemFS, r *rand.Rand) (intact map[string]bool) {
	t.Helper()
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	intact = map[string]bool{}
	for save := range 2 + r.IntN(2) {
		var pairs []string
		first := r.IntN(30)
		for k, last := first, first+r.IntN(30); k <= last; k++ {
			if k == first || r.IntN(2) == 0 {
				key, value := fmt.Sprintf("b%02d", k), make([]byte, 1+r.IntN(3000))
				for i := range value {
					value[i] = byte(r.Uint32())
				}
				pairs, intact[key] = append(pairs, key, fmt.Sprint(save)+string(value)), true
			}
		}
		put(t, d, pairs...)
	}
	must(t, d.Close())
	d, err = Open(Options{FS: mem, Dir: "db", Small: true, ReadOnly: true}) // No compaction may replace the files now.
	must(t, err)
	levels, err := d.pebble.SSTables()
	must(t, err, d.Close())
	for _, f := range slices.Concat(levels...) {
		if f.Smallest.UserKey[0] == 'b' && r.IntN(2) == 0 {
			harm(t, mem, fmt.Sprintf("%06d.sst", f.FileNum), int64(r.IntN(int(f.Size))))
			maps.DeleteFunc(intact, func(key string, _ bool) bool {
				return string(f.Smallest.UserKey) <= key && key <= string(f.Largest.UserKey)
			})
		}
	}
	return intact
}
