//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"
)

// The kernel kills a child process when the thread that started it exits. All children are therefore started from the
// main thread, which lives as long as the program.
func init() { runtime.LockOSThread() }

// process is a child process. It is killed when this program exits, for whatever reason.
type process struct {
	cmd  *exec.Cmd
	done chan struct{} // done is closed when the process has exited.
	err  error         // err says how it exited, and is valid after done is closed.
}

// start starts cmd in its own process group, so that Ctrl-C does not reach it.
func start(cmd *exec.Cmd) (*process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd: cmd, done: make(chan struct{})}
	go func() {
		p.err = cmd.Wait()
		close(p.done)
	}()
	return p, nil
}

// kill kills the process and its children. There is no need for a clean shutdown, because their data is thrown away.
func (p *process) kill() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // It may already have exited.
	<-p.done
}

func (p *process) running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// output runs a program for at most limit, and returns its standard output. If the program fails, the error includes
// the end of its standard error.
func output(ctx context.Context, limit time.Duration, program string, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("did not end within %v", limit))
	defer cancel()
	var stdout, stderr bytes.Buffer
	cmd := exec.Command(program, args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	p, err := start(cmd)
	if err != nil {
		return nil, err
	}
	select {
	case <-p.done:
		err = p.err
	case <-ctx.Done():
		p.kill()
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", filepath.Base(program), strings.Join(args, " "), err,
			lastLines(stderr.Bytes()))
	}
	return stdout.Bytes(), nil
}

// shownLines is the number of log lines that an error includes.
const shownLines = 10

func lastLines(text []byte) []byte {
	lines := bytes.Split(bytes.TrimSpace(text), []byte("\n"))
	return bytes.Join(lines[max(0, len(lines)-shownLines):], []byte("\n"))
}

// endWithGoRun asks the kernel to send SIGTERM to this process when its parent "go run" exits, because "go run" dies of
// that signal without passing it on.
func endWithGoRun() {
	parent, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if string(parent) == "go\n" {
		_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0)
	}
}
