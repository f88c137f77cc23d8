package state

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/server/internal/storage/file"
)

// tableFS is the operating system's file system, except that it bypasses the page cache and pauses regularly when it
// writes sstables. The pauses are needed because a goroutine that makes many short system calls keeps its processor:
// each call ends before the Go runtime's monitor would take the processor away. Without the pauses, a replica with
// GOMAXPROCS=1 stalled for 150 ms on every save.
type tableFS struct {
	vfs.FS
	disk *file.Disk
}

// osFS returns the operating system's file system, wrapped in a tableFS.
func osFS() vfs.FS { return tableFS{FS: vfs.Default, disk: file.OS()} }

// lookFS is the file system of a read-only database.
type lookFS struct{ vfs.FS }

// Lock implements vfs.FS. A reader must not create the lock file, so Lock succeeds without taking a lock if the
// file is missing or this user cannot lock it.
func (l lookFS) Lock(name string) (io.Closer, error) {
	_, err := l.Stat(name)
	if err == nil {
		var held io.Closer
		held, err = l.FS.Lock(name)
		if err == nil {
			return held, nil
		}
	}

	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
		return io.NopCloser(nil), nil
	}
	return nil, err
}

const (
	tableExt = ".sst"

	paceBytes = 64 << 10 // bytes written between two pauses
	pace      = 100 * time.Microsecond
	maxPaces  = 8 // the most pauses that a single long one counts for
)

func (t tableFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f, err := t.FS.Create(name, category)
	if err != nil || filepath.Ext(name) != tableExt {
		return f, err
	}

	s, err := t.disk.Stream(name)
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &tableFile{File: f, stream: s}, nil
}

func (t tableFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := t.FS.Open(name, opts...)
	if err != nil || filepath.Ext(name) != tableExt {
		return f, err
	}
	return openTable{File: f, name: filepath.Base(name)}, nil
}

// openTable is an sstable that is being read.
type openTable struct {
	vfs.File
	name string
}

// ReadAt reports a file that was cut short while it was open as damaged. Pebble would take it for a failed disk.
func (f openTable) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("file %s was cut short: %w", f.name, pebble.ErrCorruption)
	}
	return n, err
}

// tableFile is an sstable that is being written. It is not safe for concurrent use.
type tableFile struct {
	vfs.File
	stream  *file.Stream
	unpaced int // bytes written that no pause has made up for; negative after a long pause
}

func (f *tableFile) Write(b []byte) (int, error) {
	n, err := f.stream.Write(b)
	f.unpaced += n
	if f.unpaced >= paceBytes {
		began := time.Now()
		time.Sleep(pace)

		// A pause often lasts a millisecond or more. Unless that is made up for, saves fall behind a bulk load.
		paces := min(int(time.Since(began)/pace), maxPaces)
		f.unpaced = paceBytes - paces*paceBytes
	}
	return n, err
}

func (f *tableFile) Sync() error     { return errors.Join(f.stream.Flush(), f.File.Sync()) }
func (f *tableFile) SyncData() error { return errors.Join(f.stream.Flush(), f.File.SyncData()) }
func (f *tableFile) Close() error {
	return errors.Join(f.stream.Flush(), f.stream.Close(), f.File.Close())
}
