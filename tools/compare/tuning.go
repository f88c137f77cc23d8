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
// default of 50 µs, the monitor thread of every Go process wakes up many thousands of times a second.
const timerSlack = time.Millisecond

// shareCPUs tunes all later child processes, of both systems and their load generators, for a machine that has fewer
// CPUs than processes. On such a machine, a second thread finds no idle CPU, and waking it only takes time from the
// other processes. shareCPUs reports whether the machine is that small; if it is not, nothing is changed.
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

// threads returns the environment with which a child process inherits this program's GOMAXPROCS setting.
func threads() []string { return []string{"GOMAXPROCS=" + os.Getenv("GOMAXPROCS")} }
