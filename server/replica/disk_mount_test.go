package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/base/phrase"
)

func TestAReplicaWaitsForAnAbsentDiskButNotForLostData(t *testing.T) {
	bare := t.TempDir()
	dir := filepath.Join(bare, "my data", "2")
	link := filepath.Join(bare, "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}

	for name, test := range map[string]struct {
		dir, note string
		waits     bool
	}{
		"the disk is not mounted":       {dir: dir, note: fmt.Sprintf(phrase.DiskNote, dir, bare), waits: true},
		"the mount point is missing":    {dir: dir, note: fmt.Sprintf(phrase.DiskNote, dir, dir), waits: true},
		"a link leads nowhere yet":      {dir: filepath.Join(link, "2"), waits: true},
		"an empty disk is mounted":      {dir: dir, note: fmt.Sprintf(phrase.DiskNote, dir, mountPoint(bare))},
		"the directory was made for it": {dir: bare, note: fmt.Sprintf(phrase.DiskNote, bare, bare)},
		"data_dir has changed":          {dir: dir, note: fmt.Sprintf(phrase.DiskNote, link, bare)},
		"it had no disk of its own":     {dir: dir},
	} {
		record := filepath.Join(bare, "founded")
		if err := os.WriteFile(record, []byte(foundingText+test.note), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := checkMounted(test.dir, record); (err != nil) != test.waits {
			t.Errorf("%s: got %v, but whether the replica waits should be %v", name, err, test.waits)
		}
	}
}
