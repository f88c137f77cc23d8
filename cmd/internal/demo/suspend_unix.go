//go:build unix

package demo

import (
	"os"
	"syscall"
)

// suspend stops a process until resume is called. Both do nothing if the process has exited.
func suspend(p *os.Process) { _ = p.Signal(syscall.SIGSTOP) }

func resume(p *os.Process) { _ = p.Signal(syscall.SIGCONT) }
