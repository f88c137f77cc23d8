package storage

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// founderName is the founding mark: the file that gives a replica the right to found its cluster, until it has taken
// part. It holds the replica's public key, so that it is of no use to the replica of another cluster. Every release
// accepts a file with this extension in a directory that is otherwise empty.
const founderName = "may-found.tmp"

// MarkFounder durably gives the replica with a public key the right to found its cluster. It creates the directory if
// necessary.
func MarkFounder(dir, key string) error {
	err := file.OS().MkdirAll(dir)
	if err == nil {
		err = file.WriteFileAtomic(filepath.Join(dir, founderName), []byte(key+"\n"))
	}
	if err != nil {
		return fmt.Errorf("founding mark: %w", err)
	}
	return nil
}

// IsFounder reports whether a directory has the founding mark for a public key. If the mark cannot be read it reports
// false, which is the safe answer.
func IsFounder(dir, key string) bool {
	text, err := os.ReadFile(filepath.Join(dir, founderName))
	return err == nil && string(text) == key+"\n"
}

// UnmarkFounder durably removes the founding mark, if there is one.
func UnmarkFounder(dir string) error {
	err := os.Remove(filepath.Join(dir, founderName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = file.OS().SyncDir(dir)
	}
	if err != nil {
		return fmt.Errorf("founding mark: %w", err)
	}
	return nil
}

// HasData reports whether a directory may hold a log or a state, even an empty one.
func HasData(dir string) bool {
	for _, name := range []string{logName, stateName} {
		if _, err := os.Stat(filepath.Join(dir, name)); !errors.Is(err, fs.ErrNotExist) {
			return true
		}
	}
	return false
}
