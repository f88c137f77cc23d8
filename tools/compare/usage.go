//go:build linux

package main

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"
	"time"
)

// clockTick is the unit of CPU times in /proc on every architecture that Go supports.
const clockTick = 10 * time.Millisecond

// cpuTime returns the CPU time that this process and the given ones have used so far.
func cpuTime(pids []int) (time.Duration, error) {
	var own syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &own); err != nil {
		return 0, err
	}
	sum := time.Duration(own.Utime.Nano() + own.Stime.Nano())
	for _, pid := range pids {
		name := fmt.Sprintf("/proc/%d/stat", pid)
		text, err := os.ReadFile(name)
		if err != nil {
			return 0, err
		}
		used, err := parseStat(text)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", name, err)
		}
		sum += used
	}
	return sum, nil
}

// parseStat returns a process's total CPU time in user and kernel mode, from fields 14 and 15 in proc_pid_stat(5).
func parseStat(text []byte) (time.Duration, error) {
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:]) // Skip the name, which may contain any character.
	if len(fields) < 13 {
		return 0, fmt.Errorf("%q has no CPU times", text)
	}
	var ticks int64
	for _, field := range fields[11:13] {
		n, err := strconv.ParseInt(string(field), 10, 64)
		if err != nil {
			return 0, err
		}
		ticks += n
	}
	return time.Duration(ticks) * clockTick, nil
}
