//go:build linux || darwin

package supervisor

import (
	"cmp"
	"errors"
	"os"
	"os/signal"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/internal/base/platform"
)

// exitSignal plus the number of a signal is the exit code for a command that this signal has ended.
const exitSignal = 128

// A process is a descendant of the supervisor.
type process struct {
	pid, group, session int
	state               string
}

// These are the states of a process that matter here.
const (
	stopped = "T"
	zombie  = "Z"
)

// A command is the processes that a supervisor looks after. Those that have left its group are daemons.
type command struct {
	pid      int      // pid identifies the first process.
	group    int      // group is the holder's process group, or the same as pid if the command has its own.
	terminal terminal // terminal matters only in the latter case.

	session     int  // session is the one in which the command has started.
	hadTerminal bool // hadTerminal is set if that had a terminal.

	exited bool // exited is set once the first process has exited.
	code   int  // code is the exit code of that process.
}

// startCommand starts a command in the given process group or, if that is 0, in a new one.
func startCommand(args []string, group int) (*command, error) {
	c := &command{terminal: noTerminal, hadTerminal: platform.HasTerminal()}
	c.session, _ = unix.Getsid(0) // A process can always ask about itself.

	attributes := commandAttributes()
	attributes.Setpgid = true
	attributes.Pgid = group
	if group == 0 {
		c.terminal = openTerminal()
		c.terminal.lendAtStart(attributes)
	}

	first, err := startProcess(args, attributes)
	signal.Ignore(syscall.SIGTTOU) // Using the terminal must not stop this process. The command does not inherit that.
	if err != nil {
		c.terminal.reclaim(attributes)
		return nil, err
	}
	c.pid = first.Pid
	c.group = cmp.Or(group, c.pid)

	if group != 0 && !c.hadTerminal {
		leaveSession(group)
	}
	return c, nil
}

// leaveSession keeps the end of the command from orphaning the holder's group. If the holder were frozen then, the
// system would hang up on the whole group, and so on the holder's caller.
//
// At a terminal, the supervisor must stay. A command that founds a group would otherwise be orphaned itself, and a read
// from the terminal would fail instead of waiting for the foreground.
func leaveSession(holderGroup int) {
	if syscall.Setpgid(0, holderGroup) == nil { // The leader of a group cannot leave.
		_, _ = syscall.Setsid()
	}
}

// startProcess starts a program as execvp would, which hands a script without a #! line to the shell.
func startProcess(args []string, attributes *syscall.SysProcAttr) (*os.Process, error) {
	path, err := LookPath(args[0])
	if err != nil {
		return nil, err
	}

	with := &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}, Sys: attributes}
	started, err := os.StartProcess(path, args, with)
	if errors.Is(err, syscall.ENOEXEC) {
		return os.StartProcess(shell, append([]string{shell, path}, args[1:]...), with)
	}
	return started, err
}

func (c *command) hasOwnGroup() bool { return c.group == c.pid }

// includes reports whether a process is part of the command, and not a daemon. A first process that founds a group, as
// timeout does, takes the command with it.
func (c *command) includes(p process) bool { return p.group == c.group || p.group == c.pid }

// isAtWork reports whether any process is left, other than daemons.
func (c *command) isAtWork() bool {
	switch {
	case !c.exited:
		return true
	case c.hasOwnGroup():
		return syscall.Kill(-c.pid, 0) == nil
	}
	return slices.ContainsFunc(descendants(), func(p process) bool { return c.includes(p) && p.state != zombie })
}

// hasStragglers reports whether any process is left in the command's session. A program such as timeout leaves the
// group too, but a real daemon also leaves the session.
func (c *command) hasStragglers() bool {
	return slices.ContainsFunc(descendants(), func(p process) bool { return p.session == c.session && p.state != zombie })
}

// passOn delivers a signal that the holder has had. groupHad says whether the rest of its group has had it too.
func (c *command) passOn(sig syscall.Signal, groupHad bool) {
	hasMissed := func(group int) bool { return !groupHad || group != c.group }

	// A request to reload, or to reopen the logs, would kill a server's workers.
	hungUp := c.hadTerminal && !platform.HasTerminal()
	if sig == syscall.SIGUSR1 || sig == syscall.SIGUSR2 || (sig == syscall.SIGHUP && !hungUp) {
		if group, err := syscall.Getpgid(c.pid); !c.exited && err == nil && hasMissed(group) {
			_ = syscall.Kill(c.pid, sig) // It may belong to another user.
		}
		return
	}

	c.signal(func(p process) bool { return c.includes(p) && hasMissed(p.group) }, sig)

	// A stopped process cannot act on a request to end, and the holder would wait for it for ever.
	if sig != syscall.SIGWINCH && !c.hasOwnGroup() {
		c.signal(func(p process) bool { return c.includes(p) && p.state == stopped }, syscall.SIGCONT)
	}
}

// signalAll signals every process, including the daemons.
func (c *command) signalAll(signals ...syscall.Signal) {
	c.signal(func(process) bool { return true }, signals...)
}

// signal signals the command's own group if it has one, and the other descendants that are chosen. It never signals the
// holder's group as a whole, since that may include the holder's caller.
func (c *command) signal(chosen func(process) bool, signals ...syscall.Signal) {
	var targets []int
	if c.hasOwnGroup() {
		targets = append(targets, -c.pid)
	}
	for _, p := range descendants() {
		inOwnGroup := c.hasOwnGroup() && p.group == c.pid
		if !inOwnGroup && chosen(p) {
			targets = append(targets, p.pid)
		}
	}

	for _, target := range targets {
		for _, sig := range signals {
			_ = syscall.Kill(target, sig) // The process may have ended, or belong to another user.
		}
	}
}

// reap collects the children that have exited or stopped, and reports whether any process is left.
func (c *command) reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.ECHILD): // Except on Linux, orphans do not become children of this process.
			return c.hasOwnGroup() && syscall.Kill(-c.pid, 0) == nil
		case pid <= 0:
			return true
		case pid != c.pid:
		case status.Stopped():
			c.terminal.handleStop(c.pid, status.StopSignal())
		case status.Signaled():
			c.exited = true
			c.code = exitSignal + int(status.Signal())
		default:
			c.exited = true
			c.code = status.ExitStatus()
		}
	}
}
