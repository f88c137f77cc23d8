package state

import (
	"errors"
	"io"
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

// The iterator merges several levels, and finds the damage in one of them before it has delivered the keys of the others.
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
