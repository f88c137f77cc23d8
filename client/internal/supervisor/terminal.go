//go:build linux || darwin

package supervisor

import (
	"os"
	"syscall"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// A terminal is the controlling terminal of a command that has a process group of its own. Only one group at a time can
// read it, so the holder's group must lend it to the command's.
type terminal struct {
	fd     int // fd is -1 if there is no terminal.
	holder int // holder is the process group of the holder.
}

var noTerminal = terminal{fd: -1}

func openTerminal() terminal {
	holder, err := syscall.Getpgid(os.Getppid())
	if err != nil || holder <= 1 { // To kill, these numbers mean something else.
		return noTerminal
	}
	fd, err := syscall.Open("/dev/tty", syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err != nil {
		return noTerminal
	}
	return terminal{fd: fd, holder: holder}
}

// lendAtStart makes the command start in the foreground, if that is where the holder is. In a pipeline, the command
// gets the terminal only when it asks for it, since a pager in the holder's group could not otherwise read its keys.
func (t terminal) lendAtStart(attributes *syscall.SysProcAttr) {
	if t.owner() == t.holder && term.IsTerminal(syscall.Stdin) && !isPipe(os.Stdout) {
		attributes.Foreground = true
		attributes.Ctty = t.fd
	}
}

func isPipe(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode()&(os.ModeNamedPipe|os.ModeSocket) != 0
}

// reclaim undoes lendAtStart for a command that could not be started.
func (t terminal) reclaim(attributes *syscall.SysProcAttr) {
	if attributes.Foreground {
		t.takeBack(t.owner())
	}
}

// finish takes the terminal back from a command that has ended. If Ctrl-C has ended it, the script that runs the holder
// has missed that signal, and would go on.
func (t terminal) finish(group, code int) {
	if t.takeBack(group) && code == exitSignal+int(syscall.SIGINT) {
		_ = syscall.Kill(-t.holder, syscall.SIGINT)
	}
}

// handleStop does what the terminal would have done if the command's group, which a signal has stopped, were the
// holder's.
func (t terminal) handleStop(group int, cause syscall.Signal) {
	if t == noTerminal {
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
	return t.owner() == from && unix.IoctlSetPointerInt(t.fd, unix.TIOCSPGRP, to) == nil
}

// owner returns the process group that is in the foreground, or -1.
func (t terminal) owner() int {
	group, err := unix.IoctlGetInt(t.fd, unix.TIOCGPGRP)
	if err != nil {
		return -1
	}
	return group
}
