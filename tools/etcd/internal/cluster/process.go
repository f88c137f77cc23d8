//go:build linux

package cluster

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// Patience is a timeout that only turns a hang into a failure. Nothing should take nearly as long, even on a slow
// machine.
const Patience = 5 * time.Minute

const (
	mainModule = "github.com/pbft-go/pbft"
	testModule = mainModule + "/tools/etcd"
)

// programs lists, for each program, the module that it is built in and the arguments for "go build".
var programs = map[string]struct {
	module string
	args   []string
}{
	"pbft":    {mainModule, []string{"./cmd/pbft"}},
	"pbftd":   {mainModule, []string{"./cmd/pbftd"}},
	"liar":    {testModule, []string{"-tags", "liar", "./internal/liar"}},
	"etcd":    {testModule, []string{"go.etcd.io/etcd/server/v3"}},
	"etcdctl": {testModule, []string{"go.etcd.io/etcd/etcdctl/v3"}},
}

var built struct {
	sync.Mutex
	dir string
}

// Main runs the tests of a package that uses this one, and then removes the programs that were built for them.
func Main(m *testing.M) {
	dir, err := os.MkdirTemp("", "pbft-etcd-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	built.dir = dir
	code := m.Run()
	_ = os.RemoveAll(dir) // It is only a temporary directory.
	os.Exit(code)
}

// Program returns the path of pbft, pbftd, liar, etcd or etcdctl. It builds the program on first use, unless the
// program exists in the directory named by the environment variable PBFT_BIN.
func Program(t testing.TB, name string) string {
	t.Helper()
	built.Lock()
	defer built.Unlock()
	if built.dir == "" {
		t.Fatal("TestMain must call cluster.Main")
	}
	for _, dir := range []string{os.Getenv("PBFT_BIN"), built.dir} {
		_, err := os.Stat(filepath.Join(dir, name))
		if dir != "" && err == nil {
			return filepath.Join(dir, name)
		}
	}
	path := filepath.Join(built.dir, name)
	build := exec.Command("go", append([]string{"build", "-buildvcs=false", "-o", path}, programs[name].args...)...)
	build.Dir = strings.TrimSpace(Output(t, exec.Command("go", "list", "-m", "-f", "{{.Dir}}", programs[name].module)))
	Output(t, build)
	return path
}

// Output runs a command to its end and returns what it has printed. The test fails if the command does.
func Output(t testing.TB, cmd *exec.Cmd) string {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	return string(out)
}

// A Process is a program that runs in the background until the test ends. Its output goes to a file.
type Process struct {
	*process.Process
	log string
}

// Background starts a command. If the test fails, the end of the command's output is logged.
func Background(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	log, err := os.CreateTemp(built.dir, "log-")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = log.Close() }() // The child has its own descriptor.
	cmd.Stdout, cmd.Stderr = log, log
	started, err := process.Start(cmd)
	if err != nil {
		t.Fatal(err)
	}
	p := &Process{started, log.Name()}
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", cmd, process.Tail(p.Log()))
		}
	})
	return p
}

// Log returns the output of the process so far.
func (p *Process) Log() string {
	text, _ := os.ReadFile(p.log) // An unreadable log is treated as empty.
	return string(text)
}

// AwaitLog waits until the process has printed text.
func (p *Process) AwaitLog(t testing.TB, text string) {
	t.Helper()
	Await(t, func() error {
		running := p.Running()
		if strings.Contains(p.Log(), text) {
			return nil
		}
		if !running {
			t.Fatalf("%s ended (%v) before it printed %q", p.Cmd, p.Err, text)
		}
		return fmt.Errorf("%s has not printed %q", p.Cmd, text)
	})
}

// Await calls check until it returns nil. The test fails if that takes longer than Patience.
func Await(t testing.TB, check func() error) {
	t.Helper()
	end := time.Now().Add(Patience)
	for pause := 10 * time.Millisecond; ; pause = min(2*pause, 250*time.Millisecond) {
		err := check()
		if err == nil {
			return
		}
		if t.Failed() || time.Now().After(end) {
			t.Fatal(errors.Join(errors.New("gave up waiting"), err))
		}
		time.Sleep(pause)
	}
}
