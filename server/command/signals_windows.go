package command

import "syscall"

// Windows lacks these signals, so they get numbers that it never delivers.
const (
	sigTTOU = syscall.SIGTERM + 1 + iota
	sigUSR1
	sigUSR2
)
