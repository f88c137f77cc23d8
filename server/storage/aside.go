package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/server/storage/file"
)

// Damaged data is set aside as a whole: the replica then starts as one that lost its disk. It stays in
// the directory until data is damaged again, because it may be the last copy of something.
const (
	asideName  = "damaged"
	movingName = "damaged.new" // exists while the data is being moved
)

// SetAside makes the next Open begin with an empty directory. It returns where the damaged data will be.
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

// HasAside reports whether a directory has data that was set aside.
func HasAside(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, asideName))
	return !errors.Is(err, fs.ErrNotExist)
}

// finishAside moves the data of a directory aside if SetAside was called. A crash may have come between.
func finishAside(disk *file.Disk, dir string) error {
	moving := filepath.Join(dir, movingName)
	if _, err := os.Stat(moving); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range []string{logName, stateName, sealedName, nodesName, markerName} {
		err := os.Rename(filepath.Join(dir, name), filepath.Join(moving, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set damaged data aside: %w", err)
		}
	}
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
