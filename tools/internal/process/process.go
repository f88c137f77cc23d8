//go:build linux

// Package process runs child processes that never outlive the tool that started them.
package process

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"
)

// A Process is a child process. It is killed when this program exits, for whatever reason.
type Process struct {
	Cmd  *exec.Cmd
	Done chan struct{} // Done is closed when the process has ended.
	Err  error         // Err says how it ended, and is valid after Done is closed.
}

// Start starts cmd with GOMAXPROCS=1, unless cmd.Env overrides it, because all the processes share a few cores. The
// process gets its own process group, so that Ctrl-C does not reach it.
func Start(cmd *exec.Cmd) (*Process, error) {
	cmd.Env = append(append(os.Environ(), "GOMAXPROCS=1"), cmd.Env...)
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{}
	}
	cmd.SysProcAttr.Setpgid = true
	cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, Done: make(chan struct{})}
	go func() {
		p.Err = cmd.Wait()
		close(p.Done)
	}()
	return p, nil
}

// Signal sends a signal to the process.
func (p *Process) Signal(s syscall.Signal) error { return p.Cmd.Process.Signal(s) }

// Kill ends the process, even if it is suspended, and waits for it.
func (p *Process) Kill() {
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

// Wait waits for the process to exit and returns its error. If limit passes or ctx ends first, Wait kills the process.
func (p *Process) Wait(ctx context.Context, limit time.Duration) error {
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("did not end within %v", limit))
	defer cancel()
	select {
	case <-p.Done:
		return p.Err
	case <-ctx.Done():
		p.Kill()
		return context.Cause(ctx)
	}
}

// Tail returns the end of a program's output, for an error message.
func Tail(text string) string {
	text = strings.TrimSpace(text)
	return text[max(0, len(text)-1000):]
}

// Sleep waits for d, or until ctx ends.
func Sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return context.Cause(ctx)
	case <-time.After(d):
		return nil
	}
}

// Poll calls check at the given interval until it returns an error or an empty string. Any other string describes what
// is still missing, and becomes part of the error if limit passes or ctx ends.
func Poll(ctx context.Context, interval, limit time.Duration, check func() (missing string, err error)) error {
	for end := time.Now().Add(limit); ; {
		missing, err := check()
		switch {
		case err != nil || missing == "":
			return err
		case time.Now().After(end):
			return fmt.Errorf("after %v, %s", limit, missing)
		}
		if err := Sleep(ctx, interval); err != nil {
			return fmt.Errorf("%w: %s", err, missing)
		}
	}
}
