//go:build linux

package main

import (
	"context"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// runInNamespace runs one case in a copy of this program that has its own network or mount namespace. The kernel
// removes the namespace when the last process in it exits.
func runInNamespace(ctx context.Context, o *options, f *fault) bool {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", append(o.args(), f.name)...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	if f.network {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWNET
	}
	if f.mounts {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWNS
	}
	if uid := os.Getuid(); uid != 0 {
		cmd.SysProcAttr.Cloneflags |= syscall.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: uid, Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{ContainerID: 0, HostID: os.Getgid(), Size: 1}}
	}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = 10 * time.Second
	if err := cmd.Start(); err != nil {
		var r result
		r.fail("cannot create a network or mount namespace: %v; run this tool as root", err)
		r.print(f)
		return false
	}
	return cmd.Wait() == nil // The child has already printed the reason for any failure.
}
