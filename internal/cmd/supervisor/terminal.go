//go:build linux || darwin

package supervisor

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// A terminal is the controlling terminal, if there is one. Only one process group at a time can read it. The command
// gets it only once it asks for it, since otherwise Ctrl-C would no longer reach the script that runs the holder, and a
// pager that shares the holder's group could not read its keys.
type terminal struct {
	fd     int // fd is -1 if there is no terminal.
	holder int // holder is the process group of the holder.
}

func openTerminal() terminal {
	holder, err := syscall.Getpgid(os.Getppid())
	if err != nil || holder <= 1 { // To kill, these numbers mean something else.
		return terminal{fd: -1}
	}
	fd, err := syscall.Open("/dev/tty", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return terminal{fd: -1}
	}
	return terminal{fd: fd, holder: holder}
}

// handleStop does what the terminal would have done if the command's group, which a signal has stopped, were the
// holder's.
func (t terminal) handleStop(group int, cause syscall.Signal) {
	if t.fd < 0 {
		return
	}

	wantsTerminal := cause == syscall.SIGTTIN || cause == syscall.SIGTTOU
	switch {
	case wantsTerminal && t.pass(t.holder, group):
		_ = syscall.Kill(-group, syscall.SIGCONT)
	case wantsTerminal: // The holder is in the background. It passes on the SIGCONT with which the shell ends that.
		_ = syscall.Kill(-t.holder, cause)
	case t.takeBack(group):
		_ = syscall.Kill(-t.holder, syscall.SIGTSTP)
	}
}

// takeBack returns the terminal to the holder, and reports whether the given group had it.
func (t terminal) takeBack(group int) bool { return t.pass(group, t.holder) }

// pass gives the terminal to a group if another one has it, and reports whether it has done so.
func (t terminal) pass(from, to int) bool {
	owner, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	return err == nil && owner == from && unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, to) == nil
}
