//go:build linux

package main

import (
	"fmt"
	"os"
	"runtime"
	"syscall"
	"time"
)

// timerSlack is how long the kernel may delay a timer in order to combine it with another. With the
// default of 50 us, the monitor thread of every Go process wakes up many thousand times a second.
const timerSlack = time.Millisecond

// shareCPUs prepares all later child processes, those of both systems and their loads, for a machine on which
// they outnumber the CPUs. There, a second thread finds no idle CPU, and waking it only takes time from the
// other processes. It reports whether the machine is that small.
//
// The caller must be the thread that starts the children, because they inherit its timer slack.
func shareCPUs() (bool, error) {
	if runtime.NumCPU() >= replicas {
		return false, nil
	}
	_, _, errno := syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_TIMERSLACK, uintptr(timerSlack), 0)
	if errno != 0 {
		return false, fmt.Errorf("set the timer slack: %w", errno)
	}
	return true, os.Setenv("GOMAXPROCS", "1")
}
