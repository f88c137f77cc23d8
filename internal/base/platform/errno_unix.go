//go:build unix

package platform

import (
	"errors"
	"syscall"
)

// IsErrno reports whether err is the given POSIX error, or this system's equivalent.
func IsErrno(err error, errno syscall.Errno) bool { return errors.Is(err, errno) }
