package file

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// Disk implements FS on the operating system's file system. It is safe for concurrent use.
type Disk struct {
	readOnly bool
	prefer   Method

	mu sync.Mutex
	// refused caches the result of trying Direct in each directory: nil if it works, and otherwise the reason why
	// it does not. It is guarded by mu.
	refused map[string]error
}

// OS returns the operating system's file system. It writes with the Direct method, and falls back to Plain
// where that does not work.
func OS() *Disk { return osBy(Direct) }

func osBy(m Method) *Disk { return &Disk{prefer: m, refused: make(map[string]error)} }

// ReadOnly returns a Disk on which every change fails with ErrReadOnly.
func ReadOnly() *Disk { return &Disk{readOnly: true} }

// MkdirAll creates dir and any missing parents, accessible only to their owner. It syncs the parent of each, so
// that dir is durable even if an earlier process created part of the path and then died.
func (d *Disk) MkdirAll(dir string) error {
	if err := d.mayChange("make", dir); err != nil {
		return err
	}
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	info, err := os.Stat(dir)
	switch {
	case err == nil && !info.IsDir():
		return fmt.Errorf("create the directory %s: a file of that name exists: move it away, or name another directory", dir)
	case err == nil:
		err := d.SyncDir(parent)
		if errors.Is(err, fs.ErrPermission) {
			return nil // another user created dir
		}
		return err
	case !errors.Is(err, fs.ErrNotExist):
		return err
	}
	if err := d.MkdirAll(parent); err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	return d.SyncDir(parent)
}

// List returns the sorted names of the files in dir. It leaves out subdirectories.
func (d *Disk) List(dir string) ([]string, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, e := range entries {
		if !e.IsDir() {
			names = append(names, e.Name())
		}
	}
	return names, nil
}

// Rename renames a file, replacing new if it exists.
func (d *Disk) Rename(old, new string) error {
	if err := d.mayChange("rename", old); err != nil {
		return err
	}
	return os.Rename(old, new)
}

// Remove removes a file.
func (d *Disk) Remove(name string) error {
	if err := d.mayChange("remove", name); err != nil {
		return err
	}
	return os.Remove(name)
}

// SyncDir makes the entries of dir durable, except on Windows.
func (d *Disk) SyncDir(dir string) error {
	if err := d.mayChange("sync", dir); err != nil {
		return err
	}
	return platform.SyncDir(dir)
}

// mayChange returns an error if the Disk is read-only.
func (d *Disk) mayChange(what, name string) error {
	if d.readOnly {
		return fmt.Errorf("%s %s: %w", what, name, ErrReadOnly)
	}
	return nil
}
