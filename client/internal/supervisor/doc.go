// Package supervisor runs the command of "pbft lock", and stops all its processes by a deadline that keeps moving.
//
// The process that holds the lock can be killed or frozen like any other, and its command must not run on without the
// lock. The command is therefore the child of a second process of the same program, the supervisor. The holder sends
// it the command, signals and deadlines through a socket. The supervisor stops the command when the last deadline is
// near, or when the socket is closed, and exits once no process of the command is left.
//
// On Linux, the command stays in the holder's process group, as it would under flock. The terminal and the shell then
// treat it as if there were no lock, and the supervisor finds its processes by their descent. The holder passes on only
// those signals that the rest of the group has not had, which it learns from a bystander. Where descendants cannot be
// found, as on macOS, the command gets a group of its own, and the supervisor lends it the terminal.
//
// The supervisor is in neither group, so that a signal for a whole group cannot kill or suspend it. Nor does its
// command line name the job, so that it survives "pkill -9 -f" with that name.
package supervisor

import (
	"errors"
	"io"
	"io/fs"
	"os/exec"
	"time"
)

// These exit codes take the place of the command's own. The last two are those of a shell.
const (
	ExitLost        = 11 // ExitLost means that the command was stopped because its time was up.
	ExitNotRunnable = 126
	ExitNotFound    = 127
)

// LookPath finds a command as a shell would, even through a relative directory in $PATH.
func LookPath(command string) (string, error) {
	path, err := exec.LookPath(command)
	if errors.Is(err, exec.ErrDot) {
		return path, nil
	}
	return path, err
}

// StartFailure returns the exit code for a command that could not be started.
func StartFailure(err error) int {
	if errors.Is(err, exec.ErrNotFound) || errors.Is(err, fs.ErrNotExist) {
		return ExitNotFound
	}
	return ExitNotRunnable
}

// ErrAbandoned means that the supervisor was killed, so that processes of the command may still be running.
var ErrAbandoned = errors.New("the process that supervised the command was killed, so parts of it may still be running")

// A Job is a command that may run for a limited time.
type Job struct {
	Args           []string // Args holds the command and its arguments.
	Env            []string
	Stdin          io.Reader
	Stdout, Stderr io.Writer

	// Remaining returns how much longer the command may run, or 0 once it must stop. It is called several times a second.
	Remaining func() time.Duration
	// Grace is the time between SIGTERM and SIGKILL.
	Grace time.Duration
	// Linger is how long the command's other processes may take to finish once the first has exited.
	Linger time.Duration
}
