//go:build !quick

package command

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// A job is run under both flock and pbft lock. It reports what happens to it with the function say.
type job struct {
	name string
	text string // text is the job's script.
	// caller is the script that runs it. The default is plainCaller.
	caller string
	// disturb is called once the job has printed "ready". The file done is created afterwards.
	disturb       func(*clitest.Session)
	needsTerminal bool

	says   string // says lists the job's reports, in alphabetical order.
	status string // status is what the caller has seen, and how it has ended itself.

	// These replace says and status for flock, where the help names a difference. Any signal ends flock at once.
	saysUnderFlock, statusUnderFlock string
}

const (
	plainCaller = `locked bash job; echo "status $?"`
	// patientCaller is not ended by the signals for its group.
	patientCaller = `trap : HUP INT TERM; ` + plainCaller

	// listener reports each signal, both in its first process and in a worker.
	listener = `listen() {
	for s in HUP INT QUIT TERM USR1 WINCH; do trap "say $1:$s" $s; done
	touch $1; until [ -e done ]; do read -r -t 0.05 <>fifo; done
}
export -f listen; mkfifo fifo
env --default-signal bash -c 'listen worker' &
until [ -e worker ]; do sleep 0.01; done
(until [ -e first ]; do sleep 0.01; done; echo ready) &
listen first; wait`

	sleeper = `say began; exec sh -c 'echo ready; exec sleep 600'`
)

func typing(keys string) func(*clitest.Session) { return func(s *clitest.Session) { s.Type(keys) } }

func toGroup(sig syscall.Signal) func(*clitest.Session) {
	return func(s *clitest.Session) { s.SignalGroup(sig) }
}

func toHolder(sig syscall.Signal) func(*clitest.Session) {
	return func(s *clitest.Session) { s.Signal("holder", sig) }
}

var jobs = []job{
	{name: "an exit code", text: `say "$(cat <&4)"; exit 42`, caller: `exec 4<<<inherited; ` + plainCaller,
		says: "inherited", status: "42, 0"},
	{name: "the code of an interrupt, without one", text: `exit 130`, status: "130, 0"},
	{name: "a job that kills itself", text: `kill -KILL $$`, status: "137, 0"},
	{name: "a script without an interpreter", text: `echo bare >>log`,
		caller: `chmod +x job; locked ./job; echo "status $?"`, says: "bare", status: "0, 0"},
	{name: "a relative directory in PATH", text: `echo found >>log`,
		caller: `chmod +x job; PATH=.:$PATH locked job; echo "status $?"`, says: "found", status: "0, 0"},
	{name: "ignored signals", text: `kill -HUP $$; kill -INT $$; say alive`, caller: `trap '' HUP INT; ` + plainCaller,
		says: "alive", status: "0, 0"},
	{name: "output that is finished late", text: `echo late > >(read -r line; sleep 0.5; say "$line")`,
		says: "late", status: "0, 0"},
	{name: "output that is finished late, under timeout", text: `echo late > >(read -r line; sleep 0.5; say "$line")`,
		caller: `locked timeout 600 bash job; echo "status $?"`, says: "late", status: "0, 0"},
	{name: "a daemon", caller: plainCaller + "; touch go",
		text: `setsid -f bash -c 'touch up; until [ -e go ]; do sleep 0.05; done; say daemon'
until [ -e up ]; do sleep 0.01; done`,
		status: "0, 0", saysUnderFlock: "daemon"},

	{name: "a question", needsTerminal: true, disturb: typing("yes\n"), status: "0, 0", says: "foreground yes",
		text: `read -ra stat </proc/self/stat; [ ${stat[4]} = ${stat[7]} ] && say foreground; echo ready; read -r a; say $a`},
	{name: "a question from the background", needsTerminal: true, says: "stopped", status: "0, 0",
		caller: `locked timeout 600 bash job; echo "status $?"`,
		text: `trap '' TTIN; env --default-signal=TTIN cat /dev/tty &
while grep -qs '^State:.[RSD]' /proc/$!/status; do sleep 0.01; done
grep -qs '^State:.T' /proc/$!/status && say stopped; kill -KILL $!; wait`},
	{name: "a pager beside the job", needsTerminal: true, disturb: typing("q\n"), says: "q", status: "0, 0",
		caller: `locked bash job | { read -r; echo ready; read -r key </dev/tty; say $key; touch end; }; echo "status $?"`,
		text:   `echo page; until [ -e end ]; do sleep 0.05; done`},
	{name: "Ctrl-Z and fg", needsTerminal: true, says: "began resumed", status: "148, 0, 0",
		caller: `set -m; locked bash job; echo "status $?"; fg; echo "status $?"`,
		text:   `say began; echo ready; read -r a; say $a`,
		disturb: func(s *clitest.Session) {
			s.Type("\x1a")
			s.Await("status 148")
			s.Type("resumed\n")
		}},
	{name: "Ctrl-C in a loop", needsTerminal: true, text: sleeper, disturb: typing("\x03"), says: "began", status: "130",
		caller: `for i in 1 2; do ` + plainCaller + `; done`},
	{name: "Ctrl-C that is handled", needsTerminal: true, text: listener, disturb: typing("\x03"),
		says: "first:INT worker:INT", status: "0, 0", statusUnderFlock: "130"},

	{name: "an interrupt for the group", text: sleeper, disturb: toGroup(syscall.SIGINT), says: "began", status: "130"},
	{name: "SIGTERM for the group", text: listener, caller: patientCaller, disturb: toGroup(syscall.SIGTERM),
		says: "first:TERM worker:TERM", status: "0, 0", statusUnderFlock: "143, 0"},
	{name: "a hangup of the group", text: listener, caller: patientCaller, disturb: toGroup(syscall.SIGHUP),
		says: "first:HUP worker:HUP", status: "0, 0", statusUnderFlock: "129, 0"},
	{name: "a new size of the window", text: listener, disturb: toGroup(syscall.SIGWINCH),
		says: "first:WINCH worker:WINCH", status: "0, 0"},

	{name: "SIGINT for the holder", text: listener, disturb: toHolder(syscall.SIGINT),
		says: "first:INT worker:INT", status: "0, 0", saysUnderFlock: "nothing", statusUnderFlock: "130, 0"},
	{name: "SIGTERM for the holder", text: listener, disturb: toHolder(syscall.SIGTERM),
		says: "first:TERM worker:TERM", status: "0, 0", saysUnderFlock: "nothing", statusUnderFlock: "143, 0"},
	{name: "a reload", text: listener, disturb: toHolder(syscall.SIGHUP),
		says: "first:HUP", status: "0, 0", saysUnderFlock: "nothing", statusUnderFlock: "129, 0"},
	{name: "a request to reopen logs", text: listener, disturb: toHolder(syscall.SIGUSR1),
		says: "first:USR1", status: "0, 0", saysUnderFlock: "nothing", statusUnderFlock: "138, 0"},
}

// callerPrelude defines the functions for a job and its caller. All of the job's processes inherit the lock on the file
// running, so that the test can tell when they are gone.
const callerPrelude = `say() { echo "$*" >>log; }; export -f say
locked() { bash -c 'echo $$ >holder; exec 9>running; flock 9; exec $UNDER "$@"' - "$@"; }
cat >job <<<"$JOB"
`

var statusLine = regexp.MustCompile(`(?:status|the script ended with) (\d+)`)

// run runs the job under a command line, and fails unless it makes the given reports and ends in the given way.
func (j job) run(t *testing.T, under string, terminal bool, says, status string) {
	s := clitest.StartSession(t, callerPrelude+cmp.Or(j.caller, plainCaller), terminal, "UNDER="+under, "JOB="+j.text)
	reports := func() []string { return slices.Sorted(strings.FieldsSeq(s.ReadFile("log"))) }
	says = strings.TrimPrefix(says, "nothing")

	if j.disturb != nil {
		s.Await("ready")
		j.disturb(s)
		testport.Until(t, "the job says "+says, func() bool { return len(reports()) >= len(strings.Fields(says)) })
		time.Sleep(300 * time.Millisecond) // This leaves time for a second copy of a signal.
		s.WriteFile("done", "")
	}

	s.Await("the script ended with")
	testport.Until(t, "the job's processes are gone", func() bool {
		return exec.Command("flock", "-n", filepath.Join(s.Dir, "running"), "true").Run() == nil
	})

	var statuses []string
	for _, match := range statusLine.FindAllStringSubmatch(s.Output(), -1) {
		statuses = append(statuses, match[1])
	}
	if got := strings.Join(reports(), " "); got != says {
		t.Errorf("the job says %q, want %q", got, says)
	}
	if got := strings.Join(statuses, ", "); got != status {
		t.Errorf("the statuses are %q, want %q", got, status)
	}
	if strings.Contains(s.Output(), "pbft:") {
		t.Error("pbft has added to the output")
	}
}

// linkProgram returns the path of a program that behaves like pbft; see TestMain.
func linkProgram(t *testing.T) string {
	self, err := os.Executable()
	path := filepath.Join(t.TempDir(), "pbft")
	if err == nil {
		err = os.Symlink(self, path)
	}
	if err != nil {
		t.Fatal(err)
	}
	return path
}

func TestAJobRunsUnderLockAsUnderFlock(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("flock"); err != nil {
		longtest.Unable(t, "this test needs flock")
	}
	r := startSigned(t, "rules_version: 8", "state_machine: kv", "max_drift: 600")
	program := linkProgram(t)

	// The jobs mostly wait, so more of them run at once than t.Parallel would allow.
	for i, j := range jobs {
		var runs sync.WaitGroup
		for _, terminal := range []bool{true, false} {
			if j.needsTerminal && !terminal {
				continue
			}
			name := fmt.Sprintf("%s/terminal=%t/", j.name, terminal)
			lock := fmt.Sprintf("%s lock -c %s --ttl=1h %d/%t --", program, r.file, i, terminal)

			runs.Go(func() {
				t.Run(name+"flock", func(t *testing.T) {
					j.run(t, "flock lock", terminal, cmp.Or(j.saysUnderFlock, j.says), cmp.Or(j.statusUnderFlock, j.status))
				})
			})
			runs.Go(func() {
				t.Run(name+"pbft", func(t *testing.T) { j.run(t, lock, terminal, j.says, j.status) })
			})
		}
		runs.Wait()
	}
}

func TestAnInterruptedWaiterStopsItsScript(t *testing.T) {
	t.Parallel()
	r := startSigned(t, "rules_version: 8", "state_machine: kv", "max_drift: 600")
	r.want(t, exitOK, "put", "k", "taken")

	// The program reads its configuration only once it handles signals.
	script := fmt.Sprintf(`mkfifo file; { cat %[2]s >file; echo ready; } &
%[1]s lock -c file --key %[3]s --ttl=1h k -- true; echo next step`,
		linkProgram(t), r.file, filepath.Join(filepath.Dir(r.file), adminKey))
	s := clitest.StartSession(t, script, true)
	s.Await("ready")
	s.Type("\x03")
	s.Await("the script ended with")
	wantAll(t, s.Output(), "pbft: ", "the script ended with 130")
}
