//go:build linux

package cluster

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// A Process is a child process. It is killed when this program exits, for whatever reason.
type Process struct {
	Cmd  *exec.Cmd
	Done chan struct{} // Done is closed when the process has ended.
	Err  error         // Err says how it ended, and is valid after Done is closed.

	// Stdout and Stderr hold the output of a process that has no log file. They are valid after Done is closed.
	Stdout, Stderr bytes.Buffer
	// MayEnd is set by Kill, and by anyone else who expects the process to end.
	MayEnd atomic.Bool

	log    string
	logged int64 // logged is the size that the log file had when the process started.
}

// StartProcess starts cmd, and appends its output to the file log unless that name is empty. The process gets its own
// process group, so that Ctrl-C does not reach it. It runs with GOMAXPROCS=1 unless cmd.Env overrides that, because all
// the processes share a few cores.
func StartProcess(cmd *exec.Cmd, log string) (*Process, error) {
	p := &Process{Cmd: cmd, Done: make(chan struct{}), log: log}
	if log == "" {
		cmd.Stdout = &p.Stdout
		cmd.Stderr = &p.Stderr
	} else {
		file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
		if err != nil {
			return nil, err
		}
		defer func() { _ = file.Close() }() // The process has its own copy of the descriptor.
		fmt.Fprintf(file, "=== %s: %s\n", time.Now().Format(time.StampMilli), p)
		p.logged = p.LogSize()
		cmd.Stderr = file
		if cmd.Stdout == nil {
			cmd.Stdout = file
		}
	}
	cmd.Env = append(append(os.Environ(), "GOMAXPROCS=1"), cmd.Env...)
	if cmd.SysProcAttr == nil { // The caller may have chosen a user.
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	cmd.WaitDelay = time.Minute // The children of a killed program may keep its pipes open.
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		p.Err = cmd.Wait()
		close(p.Done)
	}()
	return p, nil
}

// String returns the command line.
func (p *Process) String() string {
	return filepath.Base(p.Cmd.Path) + " " + strings.Join(p.Cmd.Args[1:], " ")
}

// Signal sends a signal to the process.
func (p *Process) Signal(s syscall.Signal) error { return p.Cmd.Process.Signal(s) }

// Kill ends the process, even if it is suspended, and waits for it.
func (p *Process) Kill() {
	p.MayEnd.Store(true)
	_ = p.Signal(syscall.SIGKILL) // It may already have exited.
	<-p.Done
}

// Running reports whether the process has not ended yet.
func (p *Process) Running() bool {
	select {
	case <-p.Done:
		return false
	default:
		return true
	}
}

// Check returns an error with the end of the process's log if the process has ended.
func (p *Process) Check() error {
	if p.Running() {
		return nil
	}
	return fmt.Errorf("%s ended unexpectedly (%v): %s", p, p.Cmd.ProcessState, Tail(p.Log()))
}

// Wait waits for the process to exit. If limit passes or ctx ends first, Wait kills it. The error names the command
// and includes the end of its output.
func (p *Process) Wait(ctx context.Context, limit time.Duration) (err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("did not end within %v", limit))
	defer cancel()
	select {
	case <-p.Done:
		err = p.Err
	case <-ctx.Done():
		p.Kill()
		err = context.Cause(ctx)
	}
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", p, err, Tail(p.Stdout.String()+p.Stderr.String()+p.Log()))
	}
	return err
}

// Log returns what the process has written to its log file so far.
func (p *Process) Log() string {
	text, _ := os.ReadFile(p.log) // An unreadable log is treated as empty.
	return string(text[min(int64(len(text)), p.logged):])
}

// LogSize returns the size of the log file in bytes, including the output of earlier processes.
func (p *Process) LogSize() int64 {
	info, err := os.Stat(p.log)
	if err != nil {
		return 0
	}
	return info.Size()
}

// Usage returns the CPU time of a process in user and kernel mode, and its resident memory in bytes.
func Usage(pid int) (cpu time.Duration, memory int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	return parseStat(string(text))
}

// parseStat reads fields 14, 15 and 24 of proc_pid_stat(5).
func parseStat(text string) (cpu time.Duration, memory int64, err error) {
	// tick is the unit of CPU times in /proc on every architecture that Go supports.
	const tick = 10 * time.Millisecond
	f := strings.Fields(text[strings.LastIndexByte(text, ')')+1:]) // Skip the name, which may contain any character.
	if len(f) < 22 {
		return 0, 0, fmt.Errorf("%q is not the status of a process", text)
	}
	var user, system, pages int64
	_, err = fmt.Sscan(f[11]+" "+f[12]+" "+f[21], &user, &system, &pages)
	return time.Duration(user+system) * tick, pages * int64(os.Getpagesize()), err
}

// System runs one of the machine's own commands, such as go or mount, to completion.
func System(ctx context.Context, name string, args ...string) error {
	cmd := exec.CommandContext(ctx, name, args...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", cmd, err, Tail(string(out)))
	}
	return nil
}

// Tail returns the end of a program's output, for an error message.
func Tail(text string) string {
	text = strings.TrimSpace(text)
	return text[max(0, len(text)-1000):]
}
