//go:build linux

package cluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	harness "github.com/pbft-go/pbft/tools/internal/cluster"
)

// Patience is a timeout that only turns a hang into a failure. Nothing should take nearly as long, even on a slow
// machine.
const Patience = 5 * time.Minute

var built struct {
	sync.Mutex
	dir      string
	programs harness.Programs
}

// Main runs the tests of a package that uses this one, and then removes the programs that were built for them.
func Main(m *testing.M) {
	dir, err := os.MkdirTemp("", "pbft-etcd-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	built.dir = dir
	built.programs = harness.Programs{}
	code := m.Run()
	_ = os.RemoveAll(dir) // It is only a temporary directory.
	os.Exit(code)
}

// Program returns the path of pbft, pbftd, etcd-liar, etcd, etcdctl or etcdutl. It builds the program on first use,
// unless it exists in the directory named by the environment variable PBFT_BIN.
func Program(t testing.TB, name string) string {
	t.Helper()
	built.Lock()
	defer built.Unlock()
	if built.dir == "" {
		t.Fatal("TestMain must call cluster.Main")
	}
	if built.programs[name] == "" {
		found, err := harness.Source{Prebuilt: os.Getenv("PBFT_BIN")}.Programs(t.Context(), built.dir, name)
		if err != nil && os.Getenv("PBFT_BIN") != "" {
			found, err = harness.Source{}.Programs(t.Context(), built.dir, name)
		}
		check(t, err)
		built.programs[name] = found[name]
	}
	return built.programs[name]
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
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
type Process struct{ *harness.Process }

// Background starts a command. If the test fails, the end of the command's output is logged.
func Background(t testing.TB, cmd *exec.Cmd) *Process {
	t.Helper()
	p, err := harness.StartProcess(cmd, filepath.Join(t.TempDir(), "log"))
	check(t, err)
	return untilEnd(t, p)
}

func untilEnd(t testing.TB, p *harness.Process) *Process {
	t.Cleanup(func() {
		p.Kill()
		if t.Failed() {
			t.Logf("%s:\n%s", p, harness.Tail(p.Log()))
		}
	})
	return &Process{p}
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

// Await calls ready until it returns nil. The test fails if that takes longer than Patience.
func Await(t testing.TB, ready func() error) {
	t.Helper()
	err := harness.Poll(context.Background(), 50*time.Millisecond, Patience, func() (string, error) {
		err := ready()
		if err == nil || t.Failed() {
			return "", err
		}
		return err.Error(), nil
	})
	check(t, err)
}
