// Package testhook lets tests change how the clients and replicas of their process behave, in
// ways that have no place in the public options. The programs never set a hook.
package testhook

import (
	"context"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
)

// A DialFunc opens a connection to an address of the form host:port.
type DialFunc func(ctx context.Context, addr string) (net.Conn, error)

var (
	dialer       atomic.Pointer[DialFunc]
	segmentBytes atomic.Int64
	fullDisks    sync.Map
	memoryDirs   sync.Map
)

// SetDialer makes the clients and replicas that are created from now on connect with d.
//
// The fake clock of testing/synctest stands still while a goroutine waits for a socket, so a
// cluster that runs on that clock needs connections in memory. Package testport provides them.
func SetDialer(d DialFunc) { dialer.Store(&d) }

// Dialer returns the function that was set, or nil if there is none.
func Dialer() DialFunc {
	if d := dialer.Load(); d != nil {
		return *d
	}
	return nil
}

// UseSmallSegments makes the write-ahead logs that are opened from now on use small segments.
// A test that starts many replicas otherwise spends most of its time filling and reading
// segments that are almost empty.
func UseSmallSegments() { segmentBytes.Store(512 << 10) }

// SegmentBytes returns the segment size that a test has asked for, or 0 if none has.
func SegmentBytes() int64 { return segmentBytes.Load() }

// SetDiskFull decides whether the replica with the given data directory finds no free space on its disk.
func SetDiskFull(dir string, full bool) { fullDisks.Store(dir, full) }

// IsDiskFull returns what a test has last set for a data directory, or false.
func IsDiskFull(dir string) bool {
	full, _ := fullDisks.Load(dir)
	return full == true
}

// SetInMemory decides whether an existing file, or a directory with its contents, seems to be in memory or on a disk.
func SetInMemory(path string, inMemory bool) {
	resolved, _ := filepath.EvalSymlinks(path)
	memoryDirs.Store(resolved, inMemory)
}

// InMemory returns what a test has set for a path or, failing that, for the nearest of its parents.
func InMemory(path string) (inMemory, isSet bool) {
	value, isSet := memoryDirs.Load(path)
	if parent := filepath.Dir(path); !isSet && parent != path {
		return InMemory(parent)
	}
	return value == true, isSet
}
