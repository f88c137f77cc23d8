//go:build unix

package bench

import (
	"runtime"
	"syscall"
)

// ownUsage returns the CPU time of this process in microseconds, and its peak memory in bytes.
func ownUsage() (cpuUS, peakB uint64) {
	var ru syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &ru) != nil {
		return 0, 0
	}
	us := func(t syscall.Timeval) uint64 { return uint64(t.Sec)*1e6 + uint64(t.Usec) }
	peakB = uint64(ru.Maxrss)
	if runtime.GOOS != "darwin" { // macOS reports bytes, and other systems KiB.
		peakB <<= 10
	}
	return us(ru.Utime) + us(ru.Stime), peakB
}
