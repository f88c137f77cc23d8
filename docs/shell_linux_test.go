//go:build !quick

package docs_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var (
	// longRunning matches the commands that run until they are interrupted.
	longRunning = regexp.MustCompile(`^(go run .*/)?pbftd (demo|etcd|--all|-i)|^pbft .*\bui$|` +
		`^pbft .* serve --|^go run ./examples/replies`)
	// optional matches the programs whose examples are skipped on a machine that lacks them.
	optional = regexp.MustCompile(`(?m)^ *(etcdctl|grpcurl) `)
	oneWord  = regexp.MustCompile(`^\w+\n?$`)
	// assignment matches a command that keeps the output of another in a variable.
	assignment = regexp.MustCompile(`^(\w+)=\$\(([^()]*)\)$`)
	// varying matches the parts of a page's output that differ from run to run: ports, temporary paths and omissions.
	varying = regexp.MustCompile(`\d{4,}|/tmp/\S+|…`)
)

// skipped stands for the output of a command whose program is missing.
const skipped = "(skipped)"

// isolated reports whether the test has a network of its own, in which the examples' fixed ports are free. If it has
// none, isolated runs the test again in new namespaces. The kernel ends all their processes when that run ends.
func isolated(t *testing.T) bool {
	const marker = "PBFT_TEST_ISOLATED"
	if os.Getenv(marker) != "" {
		enableLoopback(t)
		return true
	}

	// Nothing can be downloaded from inside, so fill the caches first.
	outside := newClone(t)
	outside.run("go list -tags pebblegozstd -deps ./cmd/... ./examples/...")
	outside.run("npm --prefix examples/stubs/typescript ci --prefer-offline --ignore-scripts")
	t.Setenv("npm_config_offline", "true")

	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.timeout=25m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), marker+"=1", "PBFT_CONFIG=", "PBFT_KEY=", "no_proxy=*", "TMPDIR="+t.TempDir())
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWNET | unix.CLONE_NEWPID}
	if os.Getuid() != 0 {
		cmd.SysProcAttr.Cloneflags |= unix.CLONE_NEWUSER
		cmd.SysProcAttr.UidMappings = []syscall.SysProcIDMap{{HostID: os.Getuid(), Size: 1}}
		cmd.SysProcAttr.GidMappings = []syscall.SysProcIDMap{{HostID: os.Getgid(), Size: 1}}
	}
	if err := cmd.Start(); err != nil {
		longtest.Unable(t, "this test needs permission to create network namespaces: %v", err)
	}
	check(t, cmd.Wait())
	return false
}

func enableLoopback(t *testing.T) {
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	check(t, err)
	defer func() { check(t, unix.Close(socket)) }()
	request, err := unix.NewIfreq("lo")
	check(t, err)
	request.SetUint16(unix.IFF_UP)
	if err := unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, request); err != nil {
		longtest.Unable(t, "this test needs permission to configure its network namespace: %v", err)
	}
}

// A shell runs commands as a reader would, who opens another terminal whenever a command keeps running.
type shell struct {
	t     *testing.T
	dir   string
	zsh   bool              // zsh selects an interactive zsh with its default options, instead of bash.
	adapt *strings.Replacer // adapt replaces what the page tells the reader to replace.
	env   []string          // env holds the variables that earlier commands have assigned.
	jobs  []job             // jobs holds the commands that are still running.
}

// A job is a command with a process group of its own.
type job struct {
	group  int
	output func() string
	ended  chan error
}

func newShell(t *testing.T) *shell {
	s := &shell{t: t, dir: t.TempDir(), adapt: strings.NewReplacer()}
	t.Cleanup(s.interrupt)
	return s
}

// newClone returns a shell in a copy of the files that the examples use, so that they leave nothing in the repository.
func newClone(t *testing.T) *shell {
	source, err := filepath.Abs("..")
	check(t, err)

	s := newShell(t)
	s.run(fmt.Sprintf("tar -c -C %q --exclude={node_modules,build,gen} pbft.yaml buf.yaml proto examples docs/api | "+
		"tar -x --no-same-owner", source))
	return s
}

// run runs a command, which must succeed, and returns its output.
func (s *shell) run(command string) string {
	command = s.adapt.Replace(strings.TrimSpace(command))
	s.t.Log("$", command)
	switch program, rest, _ := strings.Cut(command, " "); {
	case program == "cd":
		if !filepath.IsAbs(rest) {
			rest = filepath.Join(s.dir, rest)
		}
		s.dir = rest
		return ""
	case assignment.MatchString(command):
		parts := assignment.FindStringSubmatch(command)
		s.env = append(s.env, parts[1]+"="+strings.TrimSpace(s.run(parts[2]+" 2>/dev/null")))
		return ""
	case optional.MatchString(command):
		program = optional.FindStringSubmatch(command)[1]
		if _, err := exec.LookPath(program); err != nil {
			s.t.Run(program, func(t *testing.T) { longtest.Unable(t, "%v", err) })
			return skipped
		}
	case strings.HasSuffix(command, "& done"):
		s.jobs = append(s.jobs, s.start(command+"; wait"))
		return ""
	case longRunning.MatchString(command):
		return s.serve(command)
	}
	j := s.start(command)
	if err := <-j.ended; err != nil {
		s.t.Fatalf("%v:\n%s", err, j.output())
	}
	checkSuggestions(s.t, command, j.output())
	return j.output()
}

// serve starts a command that keeps running, and returns its output once it is ready.
func (s *shell) serve(command string) string {
	j, ready := s.start(command), "Ctrl-C"
	if strings.HasPrefix(command, "pbftd -i") { // A single replica prints only its log.
		ready = "replica started"
	}
	for !strings.Contains(j.output(), ready) {
		select {
		case err := <-j.ended:
			s.t.Fatalf("the command has ended (%v):\n%s", err, j.output())
		case <-time.After(50 * time.Millisecond):
		}
	}
	s.jobs = append(s.jobs, j)
	checkSuggestions(s.t, command, j.output())
	return j.output()
}

// strictCurl makes curl fail for every error but an application's refusal, which some pages show on purpose.
const strictCurl = `curl() { local said; { said=$(command curl -sS --fail-with-body "$@" 2>&1 >&3); } 3>&1 || ` +
	`case $said in *'error: 412') ;; *) echo "$said" >&2; return 22 ;; esac; }`

func (s *shell) start(command string) job {
	source, err := filepath.Abs("..")
	check(s.t, err)
	out, err := os.CreateTemp("", "output")
	check(s.t, err)
	defer func() { check(s.t, out.Close()) }()
	// The go command works on the real source, and Ctrl-C waits for background jobs.
	prelude := fmt.Sprintf(`go() { command go -C %q "$@"; }; %s; trap wait INT; `, source, strictCurl)
	cmd := exec.Command("bash", "-e", "-o", "pipefail", "-c", prelude+command)
	if s.zsh {
		// zsh treats only its standard input as typed. +m turns job control off, which keeps the process group together.
		cmd = exec.Command("zsh", "-f", "-i", "+m", "+o", "promptsp", "+o", "promptcr", "-e", "-o", "pipefail")
		cmd.Stdin = strings.NewReader(prelude + command + "\n")
		cmd.Env = append(os.Environ(), "PS1=", "PS2=")
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = s.dir, out, out
	cmd.Env = append(cmd.Environ(), s.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	check(s.t, cmd.Start())
	j := job{cmd.Process.Pid, func() string { return read(s.t, out.Name()) }, make(chan error, 1)}
	go func() { j.ended <- cmd.Wait() }()
	return j
}

// interrupt presses Ctrl-C in every terminal, and waits for the commands to end.
func (s *shell) interrupt() {
	for _, j := range s.jobs {
		if err := syscall.Kill(-j.group, syscall.SIGINT); err != nil {
			s.t.Errorf("a command has ended by itself:\n%s", j.output())
		}
		s.t.Log("Ctrl-C:", <-j.ended)
	}
	s.jobs = nil
}

// expect checks that the output contains each line that a page shows.
func (s *shell) expect(output, shown string) {
	if strings.Contains(output, skipped) {
		return
	}
	for line := range strings.Lines(shown) {
		pattern := varying.ReplaceAllLiteralString(regexp.QuoteMeta(strings.TrimSpace(line)), `\S+`)
		if oneWord.MatchString(line) { // A result such as OK must be a whole line.
			pattern = "(?m)^" + pattern + "$"
		}
		if !regexp.MustCompile(pattern).MatchString(output) {
			s.t.Errorf("the output lacks the line %q:\n%s", line, output)
		}
	}
}
