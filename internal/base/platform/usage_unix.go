//go:build unix

package platform

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// OwnUsage returns the usage of this process.
func OwnUsage() Usage {
	u := basicUsage()

	// Only Linux has this file. Its peak is preferred, because that of getrusage can be inherited from the parent.
	status, _ := os.ReadFile("/proc/self/status")
	for line := range strings.Lines(string(status)) {
		var kib uint64
		if _, err := fmt.Sscanf(line, "VmRSS: %d", &kib); err == nil {
			u.Resident = kib << 10
		}
		if _, err := fmt.Sscanf(line, "VmHWM: %d", &kib); err == nil {
			u.Peak = kib << 10
		}
	}
	return u
}

// basicUsage returns the figures that every Unix system reports.
func basicUsage() Usage {
	var r syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &r) // It fails only for invalid arguments.

	peak := uint64(r.Maxrss)
	if runtime.GOOS != "darwin" { // macOS reports bytes, and other systems KiB.
		peak <<= 10
	}
	return Usage{User: time.Duration(r.Utime.Nano()), System: time.Duration(r.Stime.Nano()), Peak: peak}
}
