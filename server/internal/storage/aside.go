package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// Damaged data is set aside as a whole, and the replica then starts as if it had lost its disk. The data may be
// the last copy of something, so it stays in the directory until the next damaged data replaces it.
const (
	asideName  = "damaged"
	movingName = "damaged.new" // exists while the data is being moved
)

// dataNames lists all that is set aside, including the notes that other packages keep about the data. Whatever else a
// replica leaves in its directory must be known to claim, or the replica could not start again.
var dataNames = []string{
	logName, stateName, sealedName, founderName, nodesName, remembersName, "halted", "seals", markerName,
}

// votedPrefix begins the names of the records of a key's votes, which outlast the data.
const votedPrefix = "voted-"

// SetAside arranges for the next Open to move the data aside and start with an empty directory. It returns the
// path at which the damaged data will then be found.
func SetAside(dir string) (aside string, err error) {
	err = os.Mkdir(filepath.Join(dir, movingName), 0o700)
	if err == nil || errors.Is(err, fs.ErrExist) {
		err = file.OS().SyncDir(dir)
	}
	if err != nil {
		return "", fmt.Errorf("set damaged data aside: %w", err)
	}
	return filepath.Join(dir, asideName), nil
}

// HasAside reports whether a directory contains data that was set aside.
func HasAside(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, asideName))
	return !errors.Is(err, fs.ErrNotExist)
}

// finishAside moves a directory's data aside if SetAside has been called. It also completes a move that a crash
// interrupted.
func finishAside(disk *file.Disk, dir string) error {
	moving := filepath.Join(dir, movingName)
	if _, err := os.Stat(moving); errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	// A file may be missing because it never existed, or because an interrupted attempt has already moved it.
	for _, name := range dataNames {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(moving, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set damaged data aside: %w", err)
		}
	}

	// The rename completes the move. Until then, every Open resumes it, so half of the data is never used.
	aside := filepath.Join(dir, asideName)
	err := os.RemoveAll(aside)
	if err == nil {
		err = os.Rename(moving, aside)
	}
	if err == nil {
		err = disk.SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("set damaged data aside: %w", err)
	}
	return nil
}
