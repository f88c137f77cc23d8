//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// The kernel kills a child process when the thread that started it exits. All children are therefore started from the
// main thread, which lives as long as the program.
func init() { runtime.LockOSThread() }

// command prepares a child process that inherits this program's GOMAXPROCS setting; see shareCPUs.
func command(program string, args ...string) *exec.Cmd {
	cmd := exec.Command(program, args...)
	cmd.Env = []string{"GOMAXPROCS=" + os.Getenv("GOMAXPROCS")}
	return cmd
}

// subcommand prepares a copy of this program that runs one of the subcommands in parts, with the given argument.
func subcommand(part string, argument any) (*exec.Cmd, error) {
	text, err := json.Marshal(argument)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	return command(self, part, string(text)), nil
}

// output runs cmd for at most limit, and returns its standard output. If the program fails, the error includes the end
// of its standard error.
func output(ctx context.Context, limit time.Duration, cmd *exec.Cmd) ([]byte, error) {
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	cmd.WaitDelay = time.Second // The children of a killed program may keep its pipes open.
	p, err := process.Start(cmd)
	if err != nil {
		return nil, err
	}
	if err := p.Wait(ctx, limit); err != nil {
		return nil, fmt.Errorf("%s %s: %w\n%s", filepath.Base(cmd.Path), strings.Join(cmd.Args[1:], " "), err,
			process.Tail(stderr.String()))
	}
	return stdout.Bytes(), nil
}

// endWithGoRun asks the kernel to send SIGTERM to this process when its parent "go run" exits. This is needed because
// "go run" exits on SIGTERM without passing the signal on.
func endWithGoRun() {
	parent, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", os.Getppid()))
	if string(parent) == "go\n" {
		_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, syscall.PR_SET_PDEATHSIG, uintptr(syscall.SIGTERM), 0)
	}
}
