package storage

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// Writes to an open file succeed even if the file has been deleted or its file system detached, so they do not show
// that the next start will find the data. Only a look at the paths does.

// WatchPresence returns a function that fails once the directory's path no longer leads to the data that is open.
// OpenAnswers must have been called first.
func (s *Storage) WatchPresence() (check func() error, err error) {
	// There is one file for each directory. They stay open, so no other file can take over their inode numbers.
	names := []string{lockName, filepath.Join(logName, answersNames[0]), filepath.Join(stateName, lockName)}
	opened := make([]fs.FileInfo, len(names))
	for i := range names {
		names[i] = filepath.Join(s.o.Dir, names[i])
		opened[i], err = os.Stat(names[i])
		if err != nil {
			return nil, err
		}
	}

	return func() error {
		for i, name := range names {
			now, err := os.Stat(name)
			if err != nil {
				return err
			}
			if !os.SameFile(now, opened[i]) {
				return fmt.Errorf("%s is not the file that was opened", name)
			}
		}

		if _, err := os.Stat(filepath.Join(s.o.Dir, markerName)); err != nil {
			return err
		}
		return s.checkSegments()
	}, nil
}

// checkSegments notices a clean-up job that took the write-ahead log for ordinary log files.
func (s *Storage) checkSegments() error {
	dir := filepath.Join(s.o.Dir, logName)

	// A listing can miss a file that is being renamed, so only several misses in a row count.
	for range 3 {
		// An error proves nothing, because the process may merely have run out of descriptors.
		found, err := wal.Exists(s.disk, dir)
		if missing := err == nil && !found; !missing {
			return nil
		}
	}
	return fmt.Errorf("%s holds no segment of the write-ahead log", dir)
}
