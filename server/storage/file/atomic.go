package file

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// WriteFileAtomic replaces the contents of a file. After a crash, the file has either its old or its new contents;
// once WriteFileAtomic has returned nil, the new contents are durable. The data is first written to name.tmp, which a
// crash may leave behind. Since that name is fixed, only one goroutine at a time may write a given file.
func WriteFileAtomic(name string, data []byte) error {
	return WriteAtomic(name, func(w io.Writer) error {
		_, err := w.Write(data)
		return err
	})
}

// WriteAtomic is like WriteFileAtomic, but calls write to produce the contents.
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

// writeSynced creates or truncates a file, fills it by calling write, and syncs it.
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
