//go:build linux || darwin

package supervisor

import (
	"encoding/binary"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"
)

// killLead is how long before the deadline SIGKILL is due. It covers a tick, and the time that a process takes to die.
const killLead = 3 * tick

const cutWarning = "pbft: warning: processes that the command had left running were stopped, so its output may be " +
	"incomplete; make the command wait for them"

// TakeOver returns at once, unless Run has started this process. In that case it supervises the command, and exits.
func TakeOver() {
	if len(os.Args) != 2 || os.Args[0] != processName {
		return
	}
	socket, err := strconv.Atoi(os.Args[1])
	if err != nil {
		return
	}

	runtime.LockOSThread() // Linux kills the command when the thread that has started it ends.
	syscall.CloseOnExec(socket)
	os.Exit(supervise(os.NewFile(uintptr(socket), "holder")))
}

// readOrders returns the orders that arrive on a socket. The channel is closed when the holder has gone.
func readOrders(socket *os.File) <-chan order {
	orders := make(chan order)
	go func() {
		defer close(orders)
		for o := (order{}); binary.Read(socket, binary.NativeEndian, &o) == nil; {
			orders <- o
		}
	}()
	return orders
}

// A supervision is the state of a supervisor.
type supervision struct {
	command       *command
	grace, linger time.Duration

	deadline   instant // deadline is when all processes must be gone. Once stopping is set, it only moves closer.
	lingersEnd instant // lingersEnd is when the processes that have outlived the first are stopped, once it has exited.
	stopping   bool    // stopping is set once the processes have been sent SIGTERM.

	lost bool // lost is set if the command was stopped because its time was up.
	cut  bool // cut is set if it has ended, but processes other than daemons had to be stopped.
}

// supervise runs the holder's command, and returns the supervisor's exit code.
func supervise(holder *os.File) int {
	// A signal for all processes of a service also reaches the holder, which passes it on.
	catch(make(chan os.Signal, 1), slices.Concat(passedOn, jobControl))
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)

	var t terms
	_ = binary.Write(holder, binary.NativeEndian, adoptOrphans()) // If the holder has gone, reading fails too.
	args, err := receiveCommand(holder)
	if err != nil || binary.Read(holder, binary.NativeEndian, &t) != nil || t.Deadline.left() <= killLead {
		fmt.Fprintln(os.Stderr, "pbft: the command was not started, because its lock could not be kept")
		return ExitLost
	}

	c, err := startCommand(args, int(t.Group))
	if err != nil {
		fmt.Fprintln(os.Stderr, "pbft:", err)
		return StartFailure(err)
	}
	s := &supervision{command: c, grace: t.Grace, linger: t.Linger, deadline: t.Deadline}
	s.watch(readOrders(holder), children)
	c.terminal.finish(c.pid, c.code)

	// A write can block, so these come only after the processes are gone.
	if s.lost {
		fmt.Fprintln(os.Stderr, "pbft: the command was stopped, because its lock could not be kept")
		return ExitLost
	}
	if s.cut {
		fmt.Fprintln(os.Stderr, cutWarning)
	}
	return c.code
}

// watch returns once no process of the command is left.
func (s *supervision) watch(orders <-chan order, children <-chan os.Signal) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()

	for s.command.reap() {
		s.enforce()

		select {
		case o, ok := <-orders:
			if !ok {
				orders = nil
			}
			s.obey(o)
		case <-children:
		case <-ticker.C:
		}
	}
}

// obey carries out an order. The zero order stands for a holder that has gone.
func (s *supervision) obey(o order) {
	if o.Signal != 0 {
		s.command.passOn(syscall.Signal(o.Signal), o.GroupHad)
	}

	switch {
	case s.stopping:
	case o == (order{}) || o.Deadline.left() <= 0:
		// If the lock is lost all of a sudden, the command gets what it was promised of its grace.
		s.lost = s.command.isAtWork()
		s.stop()
	default:
		s.deadline = o.Deadline
	}
}

// enforce sends the signals that are due.
func (s *supervision) enforce() {
	if s.command.exited && s.lingersEnd == (instant{}) {
		s.lingersEnd = now().add(s.linger)
	}

	// The processes that outlive the first may be writing the end of its output, so only daemons are stopped at once.
	switch {
	case s.stopping:
	case !s.command.isAtWork():
		s.cut = s.command.hasStragglers()
		s.stop()
	case s.deadline.left() <= s.grace+killLead:
		s.lost = true
		s.stop()
	case s.command.exited && s.lingersEnd.left() <= 0:
		s.cut = true
		s.stop()
	}

	if s.deadline.left() <= killLead {
		s.command.signalAll(syscall.SIGKILL) // This is repeated, in case a process has forked in the meantime.
	}
}

// stop asks all processes to end, and limits their time to the grace.
func (s *supervision) stop() {
	s.stopping = true
	if s.deadline.left() > s.grace+killLead {
		s.deadline = now().add(s.grace + killLead)
	}
	if s.deadline.left() > killLead {
		s.command.signalAll(syscall.SIGTERM, syscall.SIGCONT)
	}
}
