package state

import (
	"errors"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// markerFS syncs a directory before one of Pebble's markers appears in it or vanishes.
//
// The name of a marker says which manifest is current. Pebble creates a manifest, creates its marker and removes the
// old marker, and only then syncs the directory. A file system may keep any of these changes through a power failure,
// so the database could be left with a marker that names no file, or with none.
type markerFS struct{ vfs.FS }

// Create implements vfs.FS.
func (m markerFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if err := m.settle(name); err != nil {
		return nil, err
	}
	return m.FS.Create(name, category)
}

// Remove implements vfs.FS.
func (m markerFS) Remove(name string) error {
	if err := m.settle(name); err != nil {
		return err
	}
	return m.FS.Remove(name)
}

// settle makes the earlier changes to a file's directory durable, if the file is a marker.
func (m markerFS) settle(name string) error {
	if !strings.HasPrefix(m.PathBase(name), "marker.") {
		return nil
	}

	dir, err := m.OpenDir(m.PathDir(name))
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
