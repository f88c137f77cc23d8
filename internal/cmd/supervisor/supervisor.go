//go:build linux || darwin

package supervisor

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"
)

const (
	// killLead is how long before the deadline SIGKILL is due. It covers a tick, and the time that a process takes to die.
	killLead = 3 * tick
	// exitSignal plus the number of a signal is the exit code for a command that this signal has ended.
	exitSignal = 128
)

// TakeOver returns at once, unless Run has started this process. In that case it supervises the command, and exits.
func TakeOver() {
	if len(os.Args) < 3 || os.Args[0] != processName {
		return
	}
	pipe, err := strconv.Atoi(os.Args[1])
	if err != nil {
		return
	}

	runtime.LockOSThread() // Linux kills the command when the thread that has started it ends.
	syscall.CloseOnExec(pipe)
	os.Exit(supervise(os.Args[2:], readOrders(os.NewFile(uintptr(pipe), "orders"))))
}

// readOrders returns the orders in a pipe. The channel is closed when the holder has gone.
func readOrders(pipe *os.File) <-chan order {
	orders := make(chan order)
	go func() {
		defer close(orders)
		for o := (order{}); binary.Read(pipe, binary.NativeEndian, &o) == nil; {
			orders <- o
		}
	}()
	return orders
}

// A supervision is the state of a supervisor.
type supervision struct {
	pid      int // pid identifies both the command's first process and its group.
	terminal terminal

	grace    time.Duration
	deadline instant // deadline is when all processes must be gone. Once stopping is set, it only moves closer.
	stopping bool    // stopping is set once the processes have been sent SIGTERM.

	lost   bool // lost is set if the command was stopped because its time was up.
	exited bool // exited is set once the first process has exited.
	code   int  // code is the exit code of that process.
}

// supervise runs a command, and returns the supervisor's exit code.
func supervise(args []string, orders <-chan order) int {
	catch() // A signal for all processes of a service also reaches the holder, which passes it on.
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)

	first, ok := <-orders
	if !ok || first.Deadline.left() <= killLead {
		fmt.Fprintln(os.Stderr, "pbft: the command was not started, because its lock could not be kept")
		return ExitLost
	}

	s := &supervision{terminal: openTerminal(), grace: first.Grace, deadline: first.Deadline}
	if err := s.start(args); err != nil {
		fmt.Fprintln(os.Stderr, "pbft:", err)
		return StartFailure(err)
	}
	defer s.terminal.takeBack(s.pid)

	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for s.reap() {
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

	if s.lost { // A write can block, so this comes only after the processes are gone.
		fmt.Fprintln(os.Stderr, "pbft: the command was stopped, because its lock could not be kept")
		return ExitLost
	}
	return s.code
}

func (s *supervision) start(args []string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin = os.Stdin
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = adopt()
	if err := cmd.Start(); err != nil {
		return err
	}
	s.pid = cmd.Process.Pid

	// Handing the terminal over from the background would stop this process. The command must not inherit this setting.
	signal.Ignore(syscall.SIGTTOU)
	return nil
}

// obey carries out an order. The zero order stands for a holder that has gone.
func (s *supervision) obey(o order) {
	if o.Signal != 0 {
		_ = syscall.Kill(-s.pid, syscall.Signal(o.Signal)) // The group may be empty by now.
	}

	// If the lock is lost all of a sudden, the command gets what it was promised of its grace.
	if o == (order{}) || o.Deadline.left() <= 0 {
		s.stop()
	} else if !s.stopping {
		s.deadline = o.Deadline
	}
}

// enforce sends the signals that are due.
func (s *supervision) enforce() {
	if s.exited || s.deadline.left() <= s.grace+killLead {
		s.stop()
	}
	if s.deadline.left() <= killLead {
		s.signalAll(syscall.SIGKILL) // This is repeated, in case a process has forked in the meantime.
	}
}

// stop asks all processes to end, and limits their time to the grace.
func (s *supervision) stop() {
	if s.stopping {
		return
	}
	s.stopping = true
	s.lost = !s.exited

	if s.deadline.left() > s.grace+killLead {
		s.deadline = now().add(s.grace + killLead)
	}
	if s.deadline.left() > killLead {
		s.signalAll(syscall.SIGTERM, syscall.SIGCONT)
	}
}

// signalAll signals the command's group, and the processes that have left it.
func (s *supervision) signalAll(signals ...syscall.Signal) {
	for _, target := range append([]int{-s.pid}, strays(s.pid)...) {
		for _, sig := range signals {
			_ = syscall.Kill(target, sig) // The process may have ended, or belong to another user.
		}
	}
}

// reap collects the children that have exited or stopped, and reports whether any process of the command is left.
func (s *supervision) reap() bool {
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, syscall.WNOHANG|syscall.WUNTRACED, nil)
		switch {
		case errors.Is(err, syscall.ECHILD): // Except on Linux, orphans do not become children of this process.
			return syscall.Kill(-s.pid, 0) == nil
		case pid <= 0:
			return true
		case pid != s.pid:
		case status.Stopped():
			s.terminal.handleStop(s.pid, status.StopSignal())
		case status.Signaled():
			s.exited = true
			s.code = exitSignal + int(status.Signal())
		default:
			s.exited = true
			s.code = status.ExitStatus()
		}
	}
}
