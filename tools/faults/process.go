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

// The kernel ends a child process together with the thread that started it, and fails
// to do so if a thread other than the first one executed the program. So all of this
// stays on the first thread, which lives until the end.
func init() { runtime.LockOSThread() }

// program is a run of a program that does not belong to the cluster.
type program struct {
	*process.Process
	stdout, stderr bytes.Buffer
}

// run starts a program of --bin.
func (c *cluster) run(name string, args ...string) (*program, error) {
	p := &program{}
	cmd := exec.Command(filepath.Join(c.o.bin, name), args...)
	cmd.Stdout, cmd.Stderr = &p.stdout, &p.stderr
	var err error
	p.Process, err = process.Start(cmd)
	return p, err
}

// end waits for the end. Its error has the last output.
func (p *program) end(ctx context.Context, limit time.Duration) error {
	if err := p.Wait(ctx, limit); err != nil {
		return fmt.Errorf("%s: %w: %s", strings.Join(p.Cmd.Args, " "), err, process.Tail(p.stdout.String()+p.stderr.String()))
	}
	return nil
}

const outputTimeout = time.Minute

// output runs a program of --bin to its end.
func (c *cluster) output(ctx context.Context, name string, args ...string) (*program, error) {
	p, err := c.run(name, args...)
	if err != nil {
		return nil, err
	}
	return p, p.end(ctx, outputTimeout)
}

// command runs a program of the operating system.
func command(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", name, strings.Join(args, " "), err, process.Tail(string(out)))
	}
	return nil
}

// args returns the words of a formatted text.
func args(format string, values ...any) []string {
	return strings.Fields(fmt.Sprintf(format, values...))
}

// waitUntil calls check again and again until nothing is missing, for at most limit.
func waitUntil(ctx context.Context, limit time.Duration, check func() (missing string, err error)) error {
	return process.Poll(ctx, pollEvery, limit, check)
}
