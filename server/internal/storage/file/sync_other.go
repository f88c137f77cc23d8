//go:build !linux

package file

import (
	"errors"
	"os"
)

const plainMethod = "fsync"

// syncData makes the data written to f durable. On Darwin, Sync uses F_FULLFSYNC, which also flushes the
// device's cache.
func syncData(f *os.File) error { return f.Sync() }

// reserve is not supported on this platform, so callers allocate the blocks by writing zeros.
func reserve(*os.File, int64) error { return errors.ErrUnsupported }
