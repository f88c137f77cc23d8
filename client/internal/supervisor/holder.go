//go:build linux || darwin

package supervisor

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Supported says whether Run works on this system.
const Supported = true

// processName is the first argument of a supervisor, by which it knows that it is one. The descriptor of its socket
// follows. The command does not, or whoever kills a job by its name would kill the supervisor too.
const processName = "pbft-lock-supervisor"

// tick is how often the holder sends the deadline, and the supervisor compares it with the clocks.
const tick = 50 * time.Millisecond

var (
	// passedOn lists the signals that the command gets in the holder's place.
	passedOn = []os.Signal{
		syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGTERM, syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGWINCH,
	}
	// jobControl lists those that are also passed on to a command with a group of its own.
	jobControl = []os.Signal{syscall.SIGTSTP, syscall.SIGCONT}

	// ignoresInterrupts is set in the background jobs of a script. The program's own handler hides that later.
	ignoresInterrupts = signal.Ignored(os.Interrupt)
)

// sendCommand writes the holder's first message to the supervisor: a length, and then the command and its arguments,
// separated by the one byte that they cannot contain.
func sendCommand(w io.Writer, args []string) error {
	text := strings.Join(args, "\x00")
	_, err := w.Write(append(binary.NativeEndian.AppendUint32(nil, uint32(len(text))), text...))
	return err
}

func receiveCommand(r io.Reader) (args []string, err error) {
	var size uint32
	if err := binary.Read(r, binary.NativeEndian, &size); err != nil {
		return nil, err
	}

	text := make([]byte, size)
	if _, err := io.ReadFull(r, text); err != nil {
		return nil, err
	}
	return strings.Split(string(text), "\x00"), nil
}

// terms are the second message.
type terms struct {
	Deadline      instant
	Grace, Linger time.Duration
	Group         int64 // Group is the holder's process group if the command is to share it, and otherwise 0.
}

// An order is any later message.
type order struct {
	Deadline instant
	Signal   int64 // Signal is a signal for the command, or 0.
	GroupHad bool  // GroupHad is set if the holder's whole group has had that signal.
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

// catch sends the given signals to a channel. One that is ignored, as under nohup, stays so for the command.
func catch(c chan<- os.Signal, signals []os.Signal) {
	for _, s := range signals {
		if !signal.Ignored(s) {
			signal.Notify(c, s)
		}
	}
}

// Run runs a job, passes signals on to it, and returns its exit code as a shell would report it. No process of the job
// is left by then, unless the error is ErrAbandoned. ctx matters only until the job starts.
//
// The program must call TakeOver when it starts.
func Run(ctx context.Context, job Job) (code int, err error) {
	if ignoresInterrupts {
		signal.Ignore(os.Interrupt)
	}
	h := &holder{job: job, signals: make(chan os.Signal, 2*len(passedOn))} // If it is full, further signals are dropped.
	catch(h.signals, passedOn)
	defer signal.Stop(h.signals)
	if ctx.Err() != nil {
		return 0, context.Cause(ctx)
	}

	supervisor, err := h.startSupervisor()
	if err != nil {
		return 0, fmt.Errorf("starting the process that supervises the command: %w", err)
	}
	defer func() { _ = h.socket.Close() }()

	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = supervisor.Wait() // Its state says more than the error.
	}()

	h.startCommand()
	defer h.bystander.dismiss()
	h.keepInformed(exited)

	if code := supervisor.ProcessState.ExitCode(); code >= 0 {
		return code, nil
	}
	return 0, ErrAbandoned
}

// A holder is the state of Run.
type holder struct {
	job       Job
	signals   chan os.Signal
	socket    *os.File   // socket leads to the supervisor. Calls on it fail only if that has exited.
	bystander *bystander // bystander is nil if the command has a process group of its own.
}

func (h *holder) startSupervisor() (*exec.Cmd, error) {
	self, err := executable()
	if err != nil {
		return nil, err
	}
	ends, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = syscall.Close(ends[1]) }()
	syscall.CloseOnExec(ends[0])
	h.socket = os.NewFile(uintptr(ends[0]), "supervisor")

	// The supervisor inherits its end, because ExtraFiles would replace descriptor 3, which the caller may have opened
	// for the command.
	supervisor := &exec.Cmd{
		Path: self, Args: []string{processName, strconv.Itoa(ends[1])}, Env: h.job.Env,
		Stdin: h.job.Stdin, Stdout: h.job.Stdout, Stderr: h.job.Stderr, SysProcAttr: &syscall.SysProcAttr{Setpgid: true},
	}
	if err := supervisor.Start(); err != nil {
		_ = h.socket.Close()
		return nil, err
	}
	return supervisor, nil
}

// startCommand decides on the command's process group, and has the supervisor start it.
func (h *holder) startCommand() {
	_ = sendCommand(h.socket, h.job.Args)

	// The bystander comes as late as possible, because a signal that it sees before the command exists is lost.
	var findsDescendants bool
	_ = binary.Read(h.socket, binary.NativeEndian, &findsDescendants)

	// The group is 0 if it was founded outside this process's container, and cannot be joined then.
	group := syscall.Getpgrp()
	if findsDescendants && group != 0 {
		h.bystander = startBystander()
	}
	if h.bystander == nil {
		group = 0
		catch(h.signals, jobControl)
	}

	h.send(terms{Deadline: h.deadline(), Grace: h.job.Grace, Linger: h.job.Linger, Group: int64(group)})
}

// keepInformed sends the supervisor deadlines and signals until it has exited.
func (h *holder) keepInformed(exited <-chan struct{}) {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()

	var caught []syscall.Signal
	for {
		select {
		case s := <-h.signals:
			// Programs such as timeout and systemd signal this process first, and the others just afterwards. Waiting for
			// a tick lets both count as one signal.
			if len(caught) == 0 {
				ticker.Reset(tick)
			}
			if sig := s.(syscall.Signal); !slices.Contains(caught, sig) {
				caught = append(caught, sig)
			}
		case <-ticker.C:
			h.passOn(caught)
			caught = nil
			h.send(order{Deadline: h.deadline()})
		case <-exited:
			return
		}
	}
}

func (h *holder) passOn(signals []syscall.Signal) {
	if len(signals) == 0 {
		return
	}

	seen := h.bystander.ask()
	for _, sig := range signals {
		h.send(order{Deadline: h.deadline(), Signal: int64(sig), GroupHad: slices.Contains(seen, sig)})
	}

	// The shell waits for this process to stop.
	if slices.Index(signals, syscall.SIGTSTP) > slices.Index(signals, syscall.SIGCONT) {
		_ = syscall.Kill(os.Getpid(), syscall.SIGSTOP)
	}
}

// deadline returns the instant by which the command must have stopped.
func (h *holder) deadline() instant {
	at := now() // If this came second, a pause between the two readings would extend the command's time.
	return at.add(h.job.Remaining())
}

func (h *holder) send(message any) { _ = binary.Write(h.socket, binary.NativeEndian, message) }
