package replica

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// A disk that is not mounted yet looks like one that was lost. A replica that rejoined on the bare mount point would
// halt when the disk arrived, so it leaves a note outside its data directory that says which disk holds the data.

const noteText = "This note lets a replica wait for its disk to be mounted; see docs/operations.md.\n"

// notePaths returns the places for the note, best first. There are none for a replica that an embedding program runs
// without a configuration file or a key file.
func (r *Replica) notePaths() (paths []string) {
	name := fmt.Sprintf("founded-%x-%d", r.cluster[:8], r.o.Index) // Existing hosts have their notes under this name.
	for _, beside := range []string{r.o.Config.File, r.o.KeyFile} {
		if info, err := os.Stat(beside); err == nil && info.Mode().IsRegular() {
			paths = append(paths, filepath.Join(filepath.Dir(beside), name))
		}
	}
	if r.o.Config.File == "" && r.o.KeyFile == "" {
		return nil
	}

	if state := os.Getenv("XDG_STATE_HOME"); state != "" {
		paths = append(paths, filepath.Join(state, "pbft", name))
	} else if home, err := os.UserHomeDir(); err == nil {
		paths = append(paths, filepath.Join(home, ".local", "state", "pbft", name))
	}

	return append(slices.Compact(paths), filepath.Join(r.dir, "..", "..", name))
}

// findNote returns the first of the paths that exists, or "".
func findNote(paths []string) string {
	for _, path := range paths {
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

// noteDisk notes the data's disk. A failure does not stop the replica, which may have nowhere to write but its data
// directory.
func (r *Replica) noteDisk() {
	if err := placeNote(r.notePaths(), r.dir, mountPoint(r.dir)); err != nil {
		r.log.Info("cannot note which disk holds the data, so this replica will not wait for it to be mounted", "err", err)
	}
}

// placeNote renews the note that dir is on the disk at mount, or leaves one in the first place that accepts it.
func placeNote(paths []string, dir, mount string) (failed error) {
	if old := findNote(paths); old != "" {
		paths = []string{old}
	}

	for _, path := range paths {
		if platform.InMemory(path) && !platform.InMemory(dir) {
			failed = errors.Join(failed, fmt.Errorf("%s would be in memory, and lost in a reboot", path))
			continue
		}

		err := writeNote(path, dir, mount)
		if err == nil {
			return nil
		}
		failed = errors.Join(failed, err)
	}
	return failed
}

// writeNote brings the note at path up to date. It creates none if there is nothing to say.
func writeNote(path, dir, mount string) error {
	if mount == "/" || mount == mountPoint(existingParent(path)) {
		mount = "" // Whenever the note can be read, the disk is there.
	}
	if notedDisk(dir, path) == mount {
		return nil
	}

	text := noteText
	if mount != "" {
		text += fmt.Sprintf(phrase.DiskNote, dir, mount)
	}
	if err := file.OS().MkdirAll(filepath.Dir(path)); err != nil {
		return err
	}
	return file.WriteFileAtomic(path, []byte(text))
}

// awaitDisk sets r.dir, and waits while the data seems to be on a disk that has yet to be mounted.
func (r *Replica) awaitDisk() (err error) {
	if r.file.Durability == config.Memory {
		return nil
	}
	if r.dir, err = r.file.LocateData(r.o.Index); err != nil || r.o.Await == nil {
		return err
	}

	for {
		if err := checkMounted(r.dir, findNote(r.notePaths())); err == nil || !r.o.Await(err) {
			return err
		}
	}
}

// checkMounted returns an error if a replica has left a note, but the disk for dir is absent. An empty disk
// in its place is a replacement, and passes.
func checkMounted(dir, note string) error {
	_, missing := os.Stat(dir)
	if missing == nil || note == "" {
		return nil
	}

	if mount := notedDisk(dir, note); mount != "" && mountPoint(mount) != mount {
		return fmt.Errorf("the data was on a disk at %s, which is not mounted; mount it or its replacement or, to "+
			"rejoin without one, create the empty directory %s for the replica's user", mount, dir)
	}

	// The notes of earlier releases name no disk, but a bare mount point usually belongs to root.
	if parent := existingParent(dir); errors.Is(missing, fs.ErrNotExist) {
		if err := platform.CheckWritable(parent); err != nil {
			return fmt.Errorf("the data is not in %s, and this user cannot write to %s (%w); mount the disk, "+
				"give a new disk to the replica's user, or correct data_dir", dir, parent, err)
		}
	}
	return nil
}

// notedDisk returns the mount point that a note names for dir, or "" if there is none.
func notedDisk(dir, note string) string {
	text, _ := os.ReadFile(note) // An unreadable note names nothing.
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
