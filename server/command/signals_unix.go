//go:build unix

package command

import "syscall"

// These signals exist only on Unix.
const (
	sigTTOU = syscall.SIGTTOU
	sigUSR1 = syscall.SIGUSR1
	sigUSR2 = syscall.SIGUSR2
)
