// Package file defines the file system interface on which durable storage is built, and implements it for the operating
// system. It also provides atomic file replacement, lock files and the error that reports damaged data. Package crashfs
// implements the same interface in memory, and simulates power failures.
//
//	file.go     the FS and File interfaces
//	disk.go     Disk, the operating system's FS, and its directory operations
//	open.go     creating, preallocating and opening files
//	write.go    synced writes
//	method.go   the choice between direct I/O and a write followed by a sync
//	aligned.go  buffers for direct I/O
//	stream.go   sequential writes that bypass the page cache
//	atomic.go   atomic replacement of a file
//	lock.go     lock files
//	damage.go   DamageError
package file

import "errors"

// Block is the unit of writing, in bytes. A write never changes other blocks, so an incomplete write can damage
// only the blocks that it covers.
const Block = 4096

// FS is the file system that the write-ahead log uses. Names are paths. A change to a directory (Create, Rename
// or Remove) is durable only once SyncDir has returned.
type FS interface {
	MkdirAll(dir string) error
	// List returns the sorted names of the files in dir.
	List(dir string) ([]string, error)
	// Create creates a file filled with size bytes of zeros and syncs it, so that later writes change no metadata.
	// It fails if the file exists. If pace is not nil, it is called after each chunk with the number of bytes
	// written so far, and may sleep to slow Create down.
	Create(name string, size int64, pace func(written int64)) (File, error)
	// Reserve is like Create, but only reserves the file's blocks, so the first write to each block changes metadata.
	Reserve(name string, size int64) (File, error)
	// Open opens a file for reading and writing.
	Open(name string) (File, error)
	// Rename renames a file, replacing new if it exists.
	Rename(old, new string) error
	Remove(name string) error
	SyncDir(dir string) error
}

// File is an open file. It is not safe for concurrent use.
type File interface {
	Size() (int64, error)
	// ReadAt implements io.ReaderAt.
	ReadAt(b []byte, off int64) (int, error)
	// WriteSync writes b at offset off, and returns once the data is durable. Both off and len(b) must be
	// multiples of Block, and the write must not extend the file. b must start on a Block boundary in a buffer
	// from Aligned, and must not be modified during the call. After an error, the contents of that part of the
	// file are unknown, and the caller must not retry.
	WriteSync(b []byte, off int64) error
	Close() error
}

// ErrReadOnly is returned for an attempt to change a read-only file system.
var ErrReadOnly = errors.New("the file system was opened read-only")
