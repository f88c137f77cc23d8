package state

import (
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/internal/testing/testport"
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

func TestATrimLeavesNoFileBehindHoweverLittleItDeletes(t *testing.T) {
	d := open(t, vfs.NewMem())
	crowd(t, d, 0)
	const keep = 3
	for i := byte(keep); i < 20; i++ {
		s := begin(t, d)
		must(t, s.DeleteRange([]byte{'h'}, []byte{'h', i - keep + 1}), s.Put([]byte{'h', i}, nil), s.Commit())
		if files := d.Metrics().Files; files > keep {
			t.Fatalf("%d keys take %d files", keep, files)
		}
	}
}

// Each client has a new id, so no later save overlaps the files that have deleted it.
func TestClientsThatComeAndGoLeaveFewFilesBehind(t *testing.T) {
	d := open(t, vfs.NewMem())
	key := func(table byte, id int) []byte { return fmt.Appendf(nil, "%c%04d", table, id) }
	const clients = 100
	for id := range clients {
		put(t, d, string(key('c', id)), "entry", string(key('p', id))+"0", "page")
		s := begin(t, d)
		must(t, s.Delete(key('c', id)), s.DeleteRange(key('p', id), key('p', id+1)), s.Commit())
	}

	testport.Until(t, "the files of most clients are gone", func() bool { return d.Metrics().Files < clients/2 })
}
