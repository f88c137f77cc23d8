package state

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestATableThatIsUsedAsAQueueIsNeverRewritten(t *testing.T) {
	d, err := Open(Options{FS: vfs.NewMem(), Dir: "db", Small: true})
	must(t, err)
	value := make([]byte, 20<<10)
	for i := byte(20); i < 80; i++ {
		s, err := d.NewSave()
		must(t, err)
		must(t, s.DeleteRange([]byte{'e'}, []byte{'e', i - 20}), s.Put([]byte{'e', i}, value), s.Commit())
		// A file that overlaps no other goes straight to the last level.
		if levels := d.metrics().Levels; levels[len(levels)-1].TableBytesIngested < uint64(i-19)*uint64(len(value)) {
			t.Fatalf("save %d overlaps earlier files", i-20)
		}
	}
	must(t, d.Close())
}
