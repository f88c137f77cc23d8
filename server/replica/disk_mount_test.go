package replica

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/testhook"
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
		if err := os.WriteFile(record, []byte(noteText+test.note), 0o600); err != nil {
			t.Fatal(err)
		}

		if err := checkMounted(test.dir, record); (err != nil) != test.waits {
			t.Errorf("%s: got %v, but whether the replica waits should be %v", name, err, test.waits)
		}
	}
}

func TestTheNoteOfTheDiskGoesToTheFirstPlaceThatKeepsIt(t *testing.T) {
	const dir, mount = "/srv/pbft/2", "/srv/pbft"
	var paths []string
	for range 4 {
		paths = append(paths, filepath.Join(t.TempDir(), "note"))
		testhook.SetInMemory(filepath.Dir(paths[len(paths)-1]), len(paths) == 1)
	}
	if err := os.MkdirAll(filepath.Join(paths[1]+".tmp", "x"), 0o700); err != nil { // Unlike a mode, this stops root too.
		t.Fatal(err)
	}

	if err := placeNote(paths[1:], dir, "/"); err != nil || findNote(paths) != "" {
		t.Errorf("data without a disk of its own leaves the note %q (%v), want none", findNote(paths), err)
	}
	if err := placeNote(paths, dir, mount); err != nil || notedDisk(dir, paths[2]) != mount {
		t.Errorf("the note is in %q (%v), want %s in %s", findNote(paths), err, mount, paths[2])
	}
	if err := placeNote(paths, dir, "/"); err != nil || notedDisk(dir, paths[2]) != "" {
		t.Errorf("the note names the disk %q (%v) after the data has left it", notedDisk(dir, paths[2]), err)
	}
}
