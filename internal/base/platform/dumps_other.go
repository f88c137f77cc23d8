//go:build unix && !linux

package platform

import "golang.org/x/sys/unix"

// ForbidCoreDumps keeps this process's memory, and so its keys, out of core dumps. The programs that it starts inherit
// the limit, but may raise it again.
func ForbidCoreDumps() {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_CORE, &limit) // Both calls fail only for invalid arguments.
	limit.Cur = 0
	_ = unix.Setrlimit(unix.RLIMIT_CORE, &limit)
}
