package platform

import (
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

var getProcessMemoryInfo = windows.NewLazySystemDLL("kernel32.dll").NewProc("K32GetProcessMemoryInfo")

// memoryCounters has the layout of PROCESS_MEMORY_COUNTERS.
type memoryCounters struct {
	_              [2]uint32
	peakWorkingSet uintptr
	workingSet     uintptr
	_              [6]uintptr
}

// OwnUsage returns the usage of this process.
func OwnUsage() Usage {
	self := windows.CurrentProcess()

	// If either call fails, its figures stay 0.
	var created, exited, system, user windows.Filetime
	_ = windows.GetProcessTimes(self, &created, &exited, &system, &user)
	var memory memoryCounters
	_, _, _ = getProcessMemoryInfo.Call(uintptr(self), uintptr(unsafe.Pointer(&memory)), unsafe.Sizeof(memory))

	return Usage{
		User:     duration(user),
		System:   duration(system),
		Resident: uint64(memory.workingSet),
		Peak:     uint64(memory.peakWorkingSet),
	}
}

// duration converts a length of time. Filetime.Nanoseconds would take it for a date.
func duration(t windows.Filetime) time.Duration {
	ticks := int64(t.HighDateTime)<<32 | int64(t.LowDateTime)
	return time.Duration(ticks) * 100 * time.Nanosecond
}
