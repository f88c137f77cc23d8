//go:build linux

package main

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"
)

// usage is a replica's resource usage.
type usage struct {
	replica           int
	cpu               time.Duration // cpu is the CPU time of its current process.
	memory, disk, log int64         // These are in bytes. The log file includes the output of its earlier processes.
}

// usages returns the resource usage of all correct, running replicas.
func (c *cluster) usages() (all []usage, err error) {
	for _, i := range c.included() {
		u := usage{replica: i}
		if u.cpu, u.memory, err = processUsage(c.procs[i].Cmd.Process.Pid); err != nil {
			return nil, fmt.Errorf("replica %d: %w", i, err)
		}
		if u.disk, err = diskUsage(c.dataOf(i)); err != nil {
			return nil, err
		}
		info, err := os.Stat(c.log(i))
		if err != nil {
			return nil, err
		}
		u.log = info.Size()
		all = append(all, u)
	}
	return all, nil
}

// clockTick is the unit of CPU times in /proc on every architecture that Go supports.
const clockTick = 10 * time.Millisecond

// processUsage returns a process's CPU time in user and kernel mode, and its resident memory in bytes. They come from
// fields 14, 15 and 24 in proc_pid_stat(5).
func processUsage(pid int) (cpu time.Duration, memory int64, err error) {
	name := fmt.Sprintf("/proc/%d/stat", pid)
	text, err := os.ReadFile(name)
	if err != nil {
		return 0, 0, err
	}
	fields := bytes.Fields(text[bytes.LastIndexByte(text, ')')+1:]) // Skip the name, which may contain any character.
	if len(fields) < 22 {
		return 0, 0, fmt.Errorf("%s is %q", name, text)
	}
	user, err1 := strconv.ParseInt(string(fields[11]), 10, 64)
	system, err2 := strconv.ParseInt(string(fields[12]), 10, 64)
	pages, err3 := strconv.ParseInt(string(fields[21]), 10, 64)
	return time.Duration(user+system) * clockTick, pages * int64(os.Getpagesize()), errors.Join(err1, err2, err3)
}

// diskUsage returns the disk space used by the files below dir, in bytes.
func diskUsage(dir string) (sum int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := d.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil // The file was deleted in the meantime.
		}
		if err != nil {
			return err
		}
		sum += info.Sys().(*syscall.Stat_t).Blocks * 512
		return nil
	})
	if errors.Is(err, fs.ErrNotExist) {
		return sum, nil
	}
	return sum, err
}
