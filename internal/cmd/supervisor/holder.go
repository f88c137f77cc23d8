//go:build linux || darwin

package supervisor

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Supported says whether Run works on this system.
const Supported = true

// processName is the first argument of a supervisor, by which it knows that it is one. The descriptor of its pipe and
// the command follow.
const processName = "pbft-lock-supervisor"

// tick is how often the holder sends the deadline, and the supervisor compares it with the clocks.
const tick = 50 * time.Millisecond

// passedOn lists the signals that the command gets in the holder's place.
var passedOn = []os.Signal{
	syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2,
	syscall.SIGTSTP, syscall.SIGCONT, syscall.SIGWINCH,
}

// An order is a message from the holder to the supervisor.
type order struct {
	Deadline instant
	Grace    time.Duration
	Signal   int64 // Signal is a signal for the command, or 0.
}

// An instant is a reading of both clocks that means the same in every process. A time that remains would be wrong if
// its sender were frozen before sending it.
type instant struct{ Monotonic, Wall time.Duration }

func now() instant {
	var monotonic unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &monotonic) // Every supported system has this clock.
	return instant{Monotonic: time.Duration(monotonic.Nano()), Wall: time.Duration(time.Now().UnixNano())}
}

func (t instant) add(d time.Duration) instant {
	return instant{Monotonic: t.Monotonic + d, Wall: t.Wall + d}
}

// left returns the time until t by whichever clock is closer to it.
func (t instant) left() time.Duration {
	at := now()
	return min(t.Monotonic-at.Monotonic, t.Wall-at.Wall)
}

// catch returns a channel for the signals of passedOn. One that is ignored, as under nohup, stays so for the command.
func catch() chan os.Signal {
	signals := make(chan os.Signal, 2*len(passedOn)) // If it is full, further signals are dropped.
	for _, s := range passedOn {
		if !signal.Ignored(s) {
			signal.Notify(signals, s)
		}
	}
	return signals
}

// Run runs a job, passes signals on to it, and returns its exit code as a shell would report it. No process of the job
// is left by then, unless the error is ErrAbandoned. ctx matters only until the job starts.
//
// The program must call TakeOver when it starts.
func Run(ctx context.Context, job Job) (code int, err error) {
	signals := catch()
	defer signal.Stop(signals)
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}

	supervisor, orders, err := start(job)
	if err != nil {
		return 0, fmt.Errorf("starting the process that supervises the command: %w", err)
	}
	defer func() { _ = orders.Close() }()

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = supervisor.Wait() // Its state says more than the error.
	}()

	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	for next := syscall.Signal(0); ; {
		at := now()
		o := order{Deadline: at.add(job.Remaining()), Grace: job.Grace, Signal: int64(next)}
		_ = binary.Write(orders, binary.NativeEndian, o) // This fails only if the supervisor has exited.
		if next == syscall.SIGTSTP {
			_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP) // The shell waits for this process to stop.
		}

		select {
		case <-ticker.C:
			next = 0
		case s := <-signals:
			next = s.(syscall.Signal)
		case <-exited:
			if code := supervisor.ProcessState.ExitCode(); code >= 0 {
				return code, nil
			}
			return 0, ErrAbandoned
		}
	}
}

// start starts a supervisor, and returns the pipe that leads to it.
func start(job Job) (supervisor *exec.Cmd, orders *os.File, err error) {
	self, err := executable()
	if err != nil {
		return nil, nil, err
	}
	theirs, orders, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer func() { _ = theirs.Close() }()

	// ExtraFiles would replace descriptor 3, which the caller may have opened for the command.
	supervisor = &exec.Cmd{
		Path: self, Args: append([]string{processName, fmt.Sprint(theirs.Fd())}, job.Args...), Env: job.Env,
		Stdin: job.Stdin, Stdout: job.Stdout, Stderr: job.Stderr, SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if _, err = unix.FcntlInt(theirs.Fd(), unix.F_SETFD, 0); err == nil {
		err = supervisor.Start()
	}
	if err != nil {
		_ = orders.Close()
		return nil, nil, err
	}
	return supervisor, orders, nil
}
