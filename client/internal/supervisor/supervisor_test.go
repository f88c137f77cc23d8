//go:build !quick && linux

package supervisor

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// asHolder is the first argument of a test's process that runs a script for as long as it lives.
const asHolder = "holder"

func TestMain(m *testing.M) {
	if os.Getenv("OWN_GROUP") == "true" {
		shell = "/nonexistent" // Without a bystander, the command gets a group of its own, as it does on macOS.
	}
	TakeOver()
	if os.Args[0] == asHolder {
		job := script(os.Args[1], os.Stdout)
		job.Stdin = os.Stdin
		job.Stderr = os.Stderr
		job.Linger, _ = time.ParseDuration(os.Getenv("LINGER"))
		job.Remaining = func() time.Duration { return 3 * time.Second }
		code, _ := Run(context.Background(), job)
		os.Exit(code)
	}
	m.Run()
}

func script(text string, out io.Writer) Job {
	return Job{
		Args: []string{"sh", "-c", text}, Stdout: out, Grace: 100 * time.Millisecond,
		Remaining: func() time.Duration { return time.Hour },
	}
}

// stubborn starts processes that ignore SIGTERM, some of which leave the group or their parent. They all keep standard
// output open, so its end shows that they are gone.
const stubborn = `trap '' TERM; sleep 600 & setsid sleep 600 & (setsid sleep 600 &); echo started; `

// awaitEnd reads to the end of the output of a script.
func awaitEnd(t *testing.T, out *os.File) {
	t.Helper()
	_ = out.SetReadDeadline(time.Now().Add(time.Minute))
	if _, err := io.Copy(io.Discard, out); err != nil {
		t.Fatalf("processes of the command are still running: %v", err)
	}
}

// startHolder starts a process that runs a script, and waits for the script's first line.
func startHolder(t *testing.T, text string) (holder *exec.Cmd, out *os.File) {
	t.Helper()
	out, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	holder = &exec.Cmd{Path: "/proc/self/exe", Args: []string{asHolder, text}, Stdout: in}
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	_ = in.Close()
	t.Cleanup(func() {
		_ = holder.Process.Kill()
		_ = holder.Wait()
		_ = out.Close()
	})

	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	return holder, out
}

func TestTheCommandsStreamsAndExitCodeArePassedOn(t *testing.T) {
	for text, want := range map[string]string{
		"cat":              "0 input",
		"echo $A; exit 42": "42 b\n",
		"kill -USR1 $$":    "138 ",
		stubborn:           "0 started\n",
	} {
		var out bytes.Buffer
		job := script(text, &out)
		job.Stdin = strings.NewReader("input")
		job.Env = append(os.Environ(), "A=b")
		code, err := Run(t.Context(), job)
		if got := fmt.Sprint(code, " ", &out); got != want || err != nil {
			t.Errorf("%s: got %q, %v; want %q", text, got, err, want)
		}
	}
}

func TestTheCommandsArgumentsArePassedOnUnchanged(t *testing.T) {
	// Together they exceed a socket's buffer.
	long := strings.Repeat("x", 100_000)
	args := []string{"", "two words", "a\nb", "\xff", long, long, long, ""}

	var out bytes.Buffer
	job := script(`printf '%s|' "$@"`, &out)
	job.Args = append(append(job.Args, "sh"), args...)
	if code, err := Run(t.Context(), job); code != 0 || err != nil || out.String() != strings.Join(args, "|")+"|" {
		t.Errorf("got the code %d, the error %v and the output %.100q", code, err, &out)
	}
}

// A cue is an output that notes whether anything has been written to it.
type cue struct {
	text    bytes.Buffer
	written atomic.Bool
}

func (c *cue) Write(b []byte) (int, error) {
	c.written.Store(true)
	return c.text.Write(b)
}

func TestACommandThatEndsWellAfterItsLockWasLostHasStillFailed(t *testing.T) {
	var out cue
	job := script(`trap 'echo cleaned; exit 0' TERM; echo started; while :; do sleep 1; done`, &out)
	job.Grace = time.Minute
	job.Remaining = func() time.Duration {
		if out.written.Load() {
			return 0
		}
		return time.Hour
	}

	if code, err := Run(t.Context(), job); code != ExitLost || err != nil || out.text.String() != "started\ncleaned\n" {
		t.Errorf("got the code %d, the error %v and the output %q", code, err, &out.text)
	}
}

func TestSignalsReachTheCommand(t *testing.T) {
	holder, _ := startHolder(t, `trap 'exit 43' TERM; echo started; while :; do sleep 1; done`)
	_ = holder.Process.Signal(syscall.SIGTERM)
	if _ = holder.Wait(); holder.ProcessState.ExitCode() != 43 {
		t.Errorf("got %v, want the code 43", holder.ProcessState)
	}
}

// inBothGroups runs a test with the command in the holder's process group, and in one of its own.
func inBothGroups(t *testing.T, test func(t *testing.T)) {
	for _, own := range []string{"false", "true"} {
		t.Run("own="+own, func(t *testing.T) {
			t.Setenv("OWN_GROUP", own)
			test(t)
		})
	}
}

// startSession runs a script in which the function hold runs its argument under a holder.
func startSession(t *testing.T, text string, terminal bool) *clitest.Session {
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	hold := `hold() { bash -c 'echo $$ >holder; exec -a ` + asHolder + ` "$@"' - "$SELF" "$1"; }; `
	return clitest.StartSession(t, hold+text, terminal, "SELF="+self)
}

func TestNoProcessOutlivesAHolderThatIsKilled(t *testing.T) {
	inBothGroups(t, func(t *testing.T) {
		holder, out := startHolder(t, stubborn+"wait")
		_ = holder.Process.Kill()
		awaitEnd(t, out)
	})
}

// This is what "pkill -9 -f nightly.sh" does, except that only the test's own descendants are considered.
func TestNoProcessOutlivesAJobThatIsKilledByItsName(t *testing.T) {
	inBothGroups(t, func(t *testing.T) {
		const name = "nightly.sh"
		_, out := startHolder(t, stubborn+"wait # "+name)

		var named []int
		for _, p := range descendants() {
			line, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", p.pid)) // The process may have ended.
			if bytes.Contains(line, []byte(name)) {
				named = append(named, p.pid)
			}
		}

		// Suspending them first keeps one from noticing the end of another.
		for _, sig := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGKILL} {
			for _, pid := range named {
				_ = syscall.Kill(pid, sig)
			}
		}
		awaitEnd(t, out)
	})
}

func TestDaemonsAreStoppedEvenIfTheHoldersWholeGroupIsKilled(t *testing.T) {
	s := startSession(t, `set -m
hold "setsid sh -c 'echo started; exec sleep 600' & wait" > >(setsid sh -c 'cat; echo gone') &
until [ -e go ]; do sleep 0.01; done; kill -KILL %1`, false)
	s.Await("started")
	s.WriteFile("go", "")
	s.Await("gone")
}

func TestProcessesThatLingerAreWaitedForButNotForEver(t *testing.T) {
	inBothGroups(t, func(t *testing.T) {
		s := startSession(t, `LINGER=1h hold '(sleep 0.3; echo finished) & setsid sleep 600 & exit 3'; echo "first $?"
LINGER=100ms hold 'sleep 600 & exit 4'; echo "second $?"
LINGER=1h hold 'timeout 600 sh -c "touch up; exec sleep 600" & until [ -e up ]; do sleep 0.01; done'; echo "third $?"`,
			false)
		s.Await("third 0")

		want := "finished\nfirst 3\n" + cutWarning + "\nsecond 4\n" + cutWarning + "\nthird 0\n"
		if !strings.HasPrefix(s.Output(), want) {
			t.Errorf("want the output to begin with %q", want)
		}
	})
}

func TestProcessesThatLingerAreStoppedIfTheLockIsLost(t *testing.T) {
	var out cue
	job := script(`(while kill -0 $$ 2>&-; do sleep 0.01; done; echo alone; exec sleep 600) &`, &out)
	job.Linger = time.Hour
	job.Remaining = func() time.Duration {
		if out.written.Load() {
			return 0
		}
		return time.Hour
	}

	if code, err := Run(t.Context(), job); code != ExitLost || err != nil {
		t.Errorf("got the code %d and the error %v", code, err)
	}
}

func TestACommandStartsInTheForegroundAndGivesTheTerminalBack(t *testing.T) {
	inBothGroups(t, func(t *testing.T) {
		s := startSession(t, `hold 'set -- $(cat /proc/$$/stat); [ $5 = $8 ] && echo foreground'
read -r line; echo "the script has read $line"`, true)
		s.Await("foreground")
		s.Type("this\n")
		s.Await("the script has read this")

		// This holder does not die of the signal, but the script must have had it.
		s = startSession(t, `trap 'echo interrupted' INT; hold 'echo sleeping; exec sleep 600'; echo "status $?"`, true)
		s.Await("sleeping")
		s.Type("\x03")
		s.Await("interrupted\nstatus")
	})
}

func TestCtrlZSuspendsTheCommandWithItsHolder(t *testing.T) {
	inBothGroups(t, func(t *testing.T) {
		s := startSession(t, `set -m; hold 'echo ready; read -r line; echo "the job has read $line"'; echo back; fg`, true)
		s.Await("ready")
		s.Type("\x1a")
		s.Await("back")
		s.Type("this\n")
		s.Await("the job has read this")
	})
}

func TestAnInterruptReachesACommandThatHasStoppedItself(t *testing.T) {
	s := startSession(t, `trap : INT; hold 'echo $$ >first; kill -STOP $$'; echo "status $?"`, true)
	testport.Until(t, "the command has stopped", func() bool {
		pid, _ := strconv.Atoi(strings.TrimSpace(s.ReadFile("first")))
		p, _, _ := readStat(pid)
		return p.state == stopped
	})
	s.Type("\x03")
	s.Await("status 130")
}

// The system signals only the leader of a session whose terminal is closed, and leaves the rest to that.
func TestAHangupIsNotTakenForAReload(t *testing.T) {
	// The first process survives the signal, because its end would have the second killed before it can report.
	const second = `trap "touch hung-up; exit" HUP; echo started; while :; do sleep 0.05; done`
	s := startSession(t, `hold 'trap : HUP; (`+second+`); :'`, true)
	s.Await("started")
	s.HangUp()
	s.Signal("holder", syscall.SIGHUP)
	testport.Until(t, "the command's second process has had SIGHUP", func() bool {
		_, err := os.Stat(s.Dir + "/hung-up")
		return err == nil
	})
}

// If the command's end orphaned the group, the system would hang up on all of it, because the holder is stopped.
func TestTheCallerOfAFrozenHolderGetsNoHangup(t *testing.T) {
	s := startSession(t, `hold 'echo started; exec sleep 600'; echo "status $?"`, false)
	s.Await("started")
	s.Signal("holder", syscall.SIGSTOP)
	s.Await("the command was stopped")
	s.Signal("holder", syscall.SIGCONT)
	s.Await("the script ended with")

	if want := "status 11\nthe script ended with 0\n"; !strings.HasSuffix(s.Output(), want) {
		t.Errorf("want the output to end with %q", want)
	}
}

func TestTheCommandIsStoppedWhileItsHolderIsFrozen(t *testing.T) {
	pids := t.TempDir() + "/pid"
	holder, _ := startHolder(t, "echo $$ >"+pids+"; "+stubborn+"wait")
	_ = holder.Process.Signal(syscall.SIGSTOP)

	pid, _ := os.ReadFile(pids)
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(tick) {
		if _, err := os.Stat("/proc/" + strings.TrimSpace(string(pid))); err != nil {
			break
		}
		if time.Now().After(deadline) {
			t.Fatal("the command is still running")
		}
	}

	_ = holder.Process.Signal(syscall.SIGCONT)
	if _ = holder.Wait(); holder.ProcessState.ExitCode() != ExitLost {
		t.Errorf("got %v, want the code %d", holder.ProcessState, ExitLost)
	}
}
