package replica_test

import (
	"io"
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestAReplicaGetsItsDamagedHistoryBack(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		release int
		files   string
		harm    func(t *testing.T, files []string)
	}{
		"a missing file of the log, and a flipped bit": {1, "log/*.history", func(t *testing.T, files []string) {
			if err := os.Remove(files[1]); err != nil {
				t.Fatal(err)
			}
			harm(t, files[2], 100_000)
		}},
		"a file of the database": {0, "state/*.sst", func(t *testing.T, files []string) {
			largest, size := "", int64(0)
			for _, name := range files {
				if i, err := os.Stat(name); err == nil && i.Size() > size {
					largest, size = name, i.Size()
				}
			}
			harm(t, largest, size/2) // the largest file holds batch bodies
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testport.Simulate(t, func(t *testing.T) {
				r := released[tt.release]
				dir := unpack(t, filepath.Join("testdata", "released", r.archive))
				files, err := filepath.Glob(filepath.Join(dir, "0", filepath.FromSlash(tt.files)))
				if err != nil || len(files) < 3 {
					t.Fatal(files, err)
				}
				tt.harm(t, files)
				if replica.Check(filepath.Join(dir, "0"), io.Discard) == nil {
					t.Fatal("the history is intact, so the test proves nothing")
				}
				c := replicatest.StartOn(t, dir, 4, r.config)
				until(t, "replica 0 has the whole history", func() bool { return len(c.Dump(0)) == r.requests })
				c.StopReplica(0)
				if err := replica.Check(filepath.Join(dir, "0"), io.Discard); err != nil {
					t.Error(err)
				}
			})
		})
	}
}
