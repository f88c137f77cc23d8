//go:build linux

package main

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// The kernel kills a child process when the thread that started it exits, but fails to do so if the child execs a
// program from any thread other than its first. This program is both a parent and such a child (see launch), so the
// main goroutine is locked to the first thread, which lives as long as the process.
func init() { runtime.LockOSThread() }

// program is a process other than a replica, together with its output.
type program struct {
	*process.Process
	stdout, stderr bytes.Buffer
}

// run starts one of the programs in the --bin directory.
func (c *cluster) run(name string, args ...string) (*program, error) {
	p := &program{}
	cmd := exec.Command(filepath.Join(c.o.bin, name), args...)
	cmd.Stdout, cmd.Stderr = &p.stdout, &p.stderr
	var err error
	p.Process, err = process.Start(cmd)
	return p, err
}

// end waits for the program to exit. If it fails, the error includes the end of its output.
func (p *program) end(ctx context.Context, limit time.Duration) error {
	if err := p.Wait(ctx, limit); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(p.Cmd.Args, " "), err, process.Tail(p.stdout.String()+p.stderr.String()))
	}
	return nil
}

const outputTimeout = time.Minute

// output runs one of the programs in the --bin directory to completion.
func (c *cluster) output(ctx context.Context, name string, args ...string) (*program, error) {
	p, err := c.run(name, args...)
	if err != nil {
		return nil, err
	}
	return p, p.end(ctx, outputTimeout)
}

// command runs a system command to completion.
func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, process.Tail(string(out)))
	}
	return nil
}

// args formats a command line and splits it into words.
func args(format string, values ...any) []string {
	return strings.Fields(fmt.Sprintf(format, values...))
}

// waitUntil polls check until it reports that nothing is missing, or until limit has passed.
func waitUntil(ctx context.Context, limit time.Duration, check func() (missing string, err error)) error {
	return process.Poll(ctx, pollEvery, limit, check)
}
