package clitest

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

// leaderScript runs the test's script, and survives the signals for its group. If it ended, the system would hang up on
// whatever is still running.
const leaderScript = `trap : HUP INT QUIT TERM USR1 USR2
bash script; echo "the script ended with $?"
while :; do sleep 600; done`

// A Session is a bash script that runs in a session and a directory of its own, as it would at a prompt or under cron.
// Its last line of output is "the script ended with" and its status.
type Session struct {
	Dir string // Dir is the script's working directory.

	t        *testing.T
	leader   *exec.Cmd
	keyboard *os.File // keyboard is nil if there is no terminal.

	mu     sync.Mutex
	output strings.Builder
}

// StartSession starts a script with further environment variables, and with a terminal if one is asked for.
func StartSession(t *testing.T, script string, terminal bool, env ...string) *Session {
	t.Helper()
	s := &Session{Dir: t.TempDir(), t: t}
	s.WriteFile("script", script)

	// The tests may have been started with signals ignored, which a script cannot undo.
	s.leader = exec.Command("env", "--default-signal", "bash", "-c", leaderScript)
	s.leader.Dir = s.Dir
	s.leader.Env = append(os.Environ(), env...)
	s.leader.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: terminal}

	ours, theirs := openStreams(t, terminal)
	defer func() { _ = theirs.Close() }()
	s.leader.Stdout = theirs
	s.leader.Stderr = theirs
	if terminal {
		s.leader.Stdin = theirs
		s.keyboard = ours
	}

	if err := s.leader.Start(); err != nil {
		t.Fatal(err)
	}
	go func() { _, _ = io.Copy(recorder{s}, ours) }()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the session's output:\n%s", s.Output())
		}
		s.SignalGroup(syscall.SIGKILL)
		_ = s.leader.Wait()
		_ = ours.Close()
	})
	return s
}

// openStreams returns the two ends of a new terminal or pipe.
func openStreams(t *testing.T, terminal bool) (ours, theirs *os.File) {
	t.Helper()
	open := os.Pipe
	if terminal {
		open = openTerminal
	}

	ours, theirs, err := open()
	if err != nil {
		t.Fatal(err)
	}
	return ours, theirs
}

func openTerminal() (ours, theirs *os.File, err error) {
	// Only a descriptor that does not block can be closed while it is being read.
	fd, err := unix.Open("/dev/ptmx", unix.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, nil, err
	}
	ours = os.NewFile(uintptr(fd), "terminal")

	if err := unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0); err != nil {
		return nil, nil, err
	}
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err != nil {
		return nil, nil, err
	}

	theirs, err = os.OpenFile(fmt.Sprint("/dev/pts/", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	return ours, theirs, err
}

type recorder struct{ s *Session }

func (r recorder) Write(b []byte) (int, error) {
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	return r.s.output.Write(b)
}

// Output returns what has been written so far, without the carriage returns that a terminal adds.
func (s *Session) Output() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.ReplaceAll(s.output.String(), "\r", "")
}

// Await waits until the output contains a text.
func (s *Session) Await(text string) {
	s.t.Helper()
	testport.Until(s.t, "the output has "+text, func() bool { return strings.Contains(s.Output(), text) })
}

// Type sends keys to the terminal.
func (s *Session) Type(keys string) {
	s.t.Helper()
	if _, err := io.WriteString(s.keyboard, keys); err != nil {
		s.t.Fatal(err)
	}
}

// HangUp closes the terminal. The session's leader survives that, so the script gets no signal.
func (s *Session) HangUp() { _ = s.keyboard.Close() }

// SignalGroup signals the process group in which the script has started.
func (s *Session) SignalGroup(sig syscall.Signal) { _ = syscall.Kill(-s.leader.Process.Pid, sig) }

// Signal signals the process whose id the script has written to a file.
func (s *Session) Signal(file string, sig syscall.Signal) {
	s.t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(s.ReadFile(file)))
	if err == nil {
		err = syscall.Kill(pid, sig)
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

// ReadFile returns the content of a file in the script's directory, or "" if there is none.
func (s *Session) ReadFile(name string) string {
	content, _ := os.ReadFile(filepath.Join(s.Dir, name))
	return string(content)
}

// WriteFile creates a file in the script's directory.
func (s *Session) WriteFile(name, content string) {
	s.t.Helper()
	if err := os.WriteFile(filepath.Join(s.Dir, name), []byte(content), 0o600); err != nil {
		s.t.Fatal(err)
	}
}
