package platform

import "golang.org/x/sys/unix"

// ForbidCoreDumps keeps this process's memory, and so its keys, out of core dumps. A limit on their size would not do,
// because Linux ignores it if dumps go to a program. Only root can then attach a debugger, or list the process's files
// in /proc. The programs that it starts are not affected.
func ForbidCoreDumps() {
	_ = unix.Prctl(unix.PR_SET_DUMPABLE, 0, 0, 0, 0) // It fails only for invalid arguments.
}
