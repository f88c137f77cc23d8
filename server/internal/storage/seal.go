package storage

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/internal/base/platform"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/storage/file"
	"github.com/pbft-go/pbft/server/internal/storage/wal"
)

// sealedName is a file that marks a directory whose epoch has not yet begun. Such a directory has a state but no log.
const sealedName = "SEALED"

// Copy copies a data directory, which no replica may be using. Immutable files are hard-linked instead of
// copied, if the file system allows it. Once Copy has returned nil, the contents of the new directory are durable.
func Copy(from, to string) error {
	var dirs []string
	err := filepath.WalkDir(from, func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		inside, err := filepath.Rel(from, name)
		if err != nil {
			return err
		}

		target := filepath.Join(to, inside)
		clutter := name != from && platform.IsClutter(e.Name()) // It may be unreadable, like lost+found.
		switch {
		case clutter && e.IsDir():
			return fs.SkipDir
		case e.IsDir():
			dirs = append(dirs, target)
			return os.MkdirAll(target, 0o700)
		case clutter, e.Name() == lockName:
			return nil
		case filepath.Ext(name) == ".sst" && !platform.Windows:
			// Pebble never modifies these files, so the two directories can share them. On Windows, a file that is open
			// under one name could not be removed under the other.
			if os.Link(name, target) == nil {
				return nil
			}
		}
		return copyFile(name, target)
	})
	if err != nil {
		return fmt.Errorf("copy of the data directory: %w", err)
	}

	// Syncing a file does not make its name durable.
	for _, dir := range dirs {
		if err := file.OS().SyncDir(dir); err != nil {
			return fmt.Errorf("copy of the data directory: %w", err)
		}
	}
	return nil
}

// CopyState is like Copy, but copies only the marker and the state. That is all that a seal keeps of a directory.
func CopyState(from, to string) error {
	if err := Copy(filepath.Join(from, stateName), filepath.Join(to, stateName)); err != nil {
		return err
	}
	if err := copyFile(filepath.Join(from, markerName), filepath.Join(to, markerName)); err != nil {
		return fmt.Errorf("copy of the data directory: %w", err)
	}
	return file.OS().SyncDir(to)
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer func() { _ = in.Close() }()

	out, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	if err == nil {
		err = out.Sync()
	}
	closeErr := out.Close()
	return errors.Join(err, closeErr)
}

// Seal removes the log from a data directory whose state is complete, and writes the marker for id, which
// describes the same replica in the next epoch. Storage.Begin later creates the new log.
func Seal(dir string, id *Identity) error {
	// The seal is written before the log is removed, because a state without a log would otherwise count as damage.
	note := []byte("This state begins an epoch: replica.yaml says which.\n")
	if err := file.WriteFileAtomic(filepath.Join(dir, sealedName), note); err != nil {
		return err
	}

	// The proofs are removed too, because trust starts afresh from the next configuration file.
	for _, name := range []string{logName, proofsName, retiredName, markerName} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("sealed directory: %w", err)
		}
	}
	return writeMarker(dir, id)
}

// Sealed reports whether the directory has been sealed and its new epoch has not yet begun.
func (s *Storage) Sealed() (bool, error) {
	_, err := os.Stat(filepath.Join(s.o.Dir, sealedName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// Begin creates the log of a sealed directory, and writes the first records of the epoch to it.
func (s *Storage) Begin(records []consensus.Record) error {
	// A crash during an earlier attempt may have left a partial log.
	if err := os.RemoveAll(filepath.Join(s.o.Dir, logName)); err != nil {
		return fmt.Errorf("write-ahead log: %w", err)
	}

	l, err := wal.Open(s.logOptions(), func(*consensus.Record) error { return nil })
	if err != nil {
		return fmt.Errorf("write-ahead log: %w", err)
	}
	appendErr := l.Append(records)
	closeErr := l.Close()
	if err := errors.Join(appendErr, closeErr); err != nil {
		return fmt.Errorf("write-ahead log: %w", err)
	}

	// The seal is removed only now, so that a crash at any earlier point leads to another attempt. Its removal must be
	// durable before the replica votes, or a later attempt would delete those votes.
	if err := os.Remove(filepath.Join(s.o.Dir, sealedName)); err != nil {
		return fmt.Errorf("sealed directory: %w", err)
	}
	return s.disk.SyncDir(s.o.Dir)
}
