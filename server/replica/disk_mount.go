package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/platform"
)

// A disk that is not mounted yet looks like one that was lost. A replica that rejoined on the bare mount point would
// halt when the disk arrived, so the founding record notes which disk holds the data.

// foundingRecord returns the text for a founding record at the given path.
func (r *Replica) foundingRecord(path string) string {
	mount := mountPoint(r.dir)
	if mount == "" || mount == "/" || mount == mountPoint(filepath.Dir(path)) {
		return foundingText // Whenever the record can be read, the disk is there.
	}
	return foundingText + fmt.Sprintf(phrase.DiskNote, r.dir, mount)
}

// awaitDisk waits while the data seems to be on a disk that has yet to be mounted.
func (r *Replica) awaitDisk() (err error) {
	if r.o.Await == nil || r.file.Durability == config.Memory {
		return nil
	}
	if r.dir, err = r.file.LocateData(r.o.Index); err != nil {
		return err
	}

	for {
		if err := checkMounted(r.dir, r.findFounding()); err == nil || !r.o.Await(err) {
			return err
		}
	}
}

// checkMounted returns an error if a replica has left a founding record, but the disk for dir is absent. An empty disk
// in its place is a replacement, and passes.
func checkMounted(dir, record string) error {
	_, missing := os.Stat(dir)
	if missing == nil || record == "" {
		return nil
	}

	if mount := notedDisk(dir, record); mount != "" && mountPoint(mount) != mount {
		return fmt.Errorf("the data was on a disk at %s, which is not mounted; mount it or its replacement or, to "+
			"rejoin without one, create the empty directory %s for the replica's user", mount, dir)
	}

	// The records of earlier releases have no note, but a bare mount point usually belongs to root.
	if parent := existingParent(dir); errors.Is(missing, fs.ErrNotExist) {
		if err := platform.CheckWritable(parent); err != nil {
			return fmt.Errorf("the data is not in %s, and this user cannot write to %s (%w); mount the disk, "+
				"give a new disk to the replica's user, or correct data_dir", dir, parent, err)
		}
	}
	return nil
}

// notedDisk returns the mount point that a founding record notes for dir, or "" if there is none.
func notedDisk(dir, record string) string {
	text, _ := os.ReadFile(record) // An unreadable record has no note.
	for line := range strings.Lines(string(text)) {
		var noted, mount string
		if _, err := fmt.Sscanf(line, phrase.DiskNote, &noted, &mount); err == nil && noted == dir {
			return mount
		}
	}
	return ""
}

// existingParent returns the nearest parent of an absolute path that exists, if only as a dangling link.
func existingParent(path string) string {
	parent := filepath.Dir(path)
	if _, err := os.Lstat(parent); err == nil || parent == path {
		return parent
	}
	return existingParent(parent)
}

// mountPoint returns the top directory of the device that holds path, or "" if path cannot be examined. The table of
// mounts would not do, because systemd's sandbox mounts each writable directory onto itself.
func mountPoint(path string) string {
	path, err := filepath.Abs(path)
	if err == nil {
		path, err = filepath.EvalSymlinks(path)
	}
	if err != nil {
		return ""
	}

	for path != filepath.Dir(path) && platform.SameDevice(path, filepath.Dir(path)) {
		path = filepath.Dir(path)
	}
	return path
}
