//go:build unix

package gateway

import (
	"math"
	"syscall"
)

// openFiles returns the process's limit for open file descriptors.
func openFiles() uint64 {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return math.MaxUint64 // No limit is known.
	}
	return uint64(l.Cur) //nolint:unconvert // signed on some systems
}
