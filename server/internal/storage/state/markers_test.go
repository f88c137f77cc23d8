package state

import (
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// The first save after a start begins a new manifest.
func TestAPowerFailureDuringAChangeOfTheManifestLosesNothing(t *testing.T) {
	mem := &disk{MemFS: vfs.NewCrashableMem()}
	d, err := Open(Options{FS: mem, Dir: "db", Small: true})
	must(t, err)
	put(t, d, "a1", "old")
	want := content(t, d)
	must(t, d.Close())

	rnd := rand.New(rand.NewPCG(1, 1))
	var left []*vfs.MemFS
	mem.on(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpRemove || op.Kind == errorfs.OpFileSync {
			for range 8 {
				left = append(left, mem.crash(rnd, 50))
			}
		}
		return nil
	})
	d = open(t, errorfs.Wrap(mem, mem))
	put(t, d, "a1", "old")
	mem.on(nil)

	for i, fs := range left {
		after, err := Open(Options{FS: fs, Dir: "db", Small: true})
		if err != nil {
			t.Fatalf("crash %d of %d: %v", i, len(left), err)
		}
		if got := content(t, after); got != want {
			t.Errorf("crash %d leaves %q, want %q", i, got, want)
		}
		must(t, after.Close())
	}
}
