//go:build unix

package file

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// WriteFileAtomic replaces the content of a file. After a crash it has the old or the new content,
// and the new one if WriteFileAtomic has returned. It writes to the file name.tmp first, which may
// remain after a crash, so only one goroutine at a time may write a name.
func WriteFileAtomic(name string, data []byte) error {
	return WriteAtomic(name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// WriteAtomic is like WriteFileAtomic, but write produces the content.
func WriteAtomic(name string, write func(io.Writer) error) error {
	tmp := name + ".tmp"
	err := writeSynced(tmp, write)
	if err == nil {
		err = os.Rename(tmp, name)
	}
	if err != nil {
		if remove := os.Remove(tmp); !errors.Is(remove, os.ErrNotExist) {
			err = errors.Join(err, remove)
		}
		return fmt.Errorf("write %s: %w%s", name, err, advice(err))
	}
	if err := OS().SyncDir(filepath.Dir(name)); err != nil {
		return fmt.Errorf("write %s: sync its directory: %w", name, err)
	}
	return nil
}

// writeSynced writes and syncs a file.
func writeSynced(name string, write func(io.Writer) error) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	err = write(f)
	if err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close())
}
