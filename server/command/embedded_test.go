//go:build !quick

package command

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// raffle answers OK to everything. For the operation "draw", it stores the value of its field, so instances with
// different values diverge without any client noticing.
type raffle struct{ winner string }

func (raffle) MaxVersion() uint64 { return 3 }

func (a raffle) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		st.Put([]byte("last"), op.Data)
		if string(op.Data) == "draw" {
			st.Put([]byte("winner"), []byte(a.winner))
		}
		r.AddString("OK")
	}
}

var raffleApp = apps.App{
	Name: "app", New: func() statemachine.StateMachine { return raffle{"anna"} },
	Settings: map[string]string{"max_state_bytes": "2 MiB"},
}

// withRaffle turns a testbed into a user's program.
func withRaffle(b *testbed) *testbed {
	b.names, b.title, b.apps = embeddedNames("./raffle", ""), "raffle", apps.Table{raffleApp}
	return b
}

// expectRun runs a command line, and checks its exit code and that its output contains all of the given parts.
func expectRun(t *testing.T, b *testbed, code int, args []string, parts ...string) {
	t.Helper()
	got := b.main(args)
	output := b.stdout.String() + b.stderr.String()
	if got != code {
		t.Fatalf("%q: exit code %d, want %d\n%s", args, got, code, output)
	}
	for _, part := range parts {
		if !strings.Contains(output, part) {
			t.Errorf("%q: the output lacks %q:\n%s", args, part, output)
		}
	}
}

func stock() *testbed { return newTestbed(0, nil) }
func own() *testbed   { return withRaffle(stock()) }

func TestNewClustersRunTheNewestVersionOfTheUsersApplication(t *testing.T) {
	t.Chdir(t.TempDir())
	expectRun(t, own(), exitOK, []string{"init", "keyed"}, "./raffle --all", " pbft -c")
	all := withRaffle(newTestbed(4, untilEnd, syscall.SIGTERM))
	expectRun(t, all, exitOK, []string{"--all"})
	for _, o := range all.options {
		if _, ok := o.StateMachine.(raffle); !ok || !strings.HasPrefix(o.Version, "raffle ") {
			t.Errorf("replica %d runs %T with the version %q, want raffle", o.Index, o.StateMachine, o.Version)
		}
	}
	assemble := []string{"assemble", "--dir", "0"}
	for i := range 4 {
		b, file := own(), fmt.Sprint(i, ".txt")
		expectRun(t, b, exitOK, []string{"describe", fmt.Sprint("host", i), "--dir", fmt.Sprint(i)})
		if err := os.WriteFile(file, []byte(b.stdout.String()), 0o600); err != nil {
			t.Fatal(err)
		}
		assemble = append(assemble, file)
	}
	expectRun(t, own(), exitOK, assemble)
	for _, file := range []string{"keyed/pbft.yaml", "pbft.yaml", "0/pbft.yaml"} {
		c, err := config.Load(file)
		if err != nil || c.StateMachine != "app" || c.AppVersion != 3 || c.MaxStateBytes != 2<<20 {
			t.Errorf("%s: got %+v and error %v, want the name, version and settings of the application", file, c, err)
		}
	}
	expectRun(t, stock(), exitOK, []string{"config"}, "state_machine: app", "warning", "this server runs only")
	expectRun(t, stock(), exitUsage, []string{"--all"}, `state_machine is "app"`)
}

func TestAUsersProgramRefusesOtherApplications(t *testing.T) {
	expectRun(t, own(), exitUsage, []string{"--all", "-c", sample},
		`state_machine is "log", but this server runs only app`)
}

func TestAUsersProgramCallsItselfByItsOwnName(t *testing.T) {
	lines := [][]string{{"--help"}, {"--version"}}
	for _, cmd := range own().command().Commands() {
		lines = append(lines, []string{cmd.Name(), "--help"})
	}
	for _, args := range lines {
		b := own()
		expectRun(t, b, exitOK, args, "raffle")
		if strings.Contains(b.stdout.String(), "pbftd") {
			t.Errorf("%q mentions pbftd:\n%s", args, &b.stdout)
		}
	}
	want := cli.Names{Short: "bank", Self: cli.GoRun("example.com/bank"), Other: "pbft"}
	if got := embeddedNames("/tmp/go-build1/b001/exe/bank", "example.com/bank"); got != want {
		t.Errorf("under go run, the names are %+v, want %+v", got, want)
	}
}

func TestAMistakeInTheApplicationsDescriptionIsReported(t *testing.T) {
	newApp := raffleApp.New
	for want, app := range map[string]apps.App{
		"needs a Name":        {New: newApp},
		"needs a function":    {Name: "a"},
		"state_machine":       {Name: "two words\n", New: newApp},
		"valid: unknown key":  {Name: "a", New: newApp, Settings: map[string]string{"max_batch_byte": "1"}},
		`state_machine "log"`: {Name: "a", New: newApp, Settings: map[string]string{"state_machine": "log"}},
	} {
		if err := checkApp(app); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", app, err, want)
		}
	}
	if err := checkApp(raffleApp); err != nil {
		t.Error(err)
	}
}

// expectingErrors is a testing.TB for a cluster whose replicas are expected to stop with an error.
type expectingErrors struct{ testing.TB }

func (t expectingErrors) Errorf(format string, args ...any) { t.Logf(format, args...) }

// splitCluster returns a stopped cluster whose replicas have stored different winners, and the batch of the draw.
func splitCluster(t *testing.T) (c *replicatest.Cluster, draw uint64) {
	t.Helper()
	instances := 0
	c = replicatest.StartApp(expectingErrors{t}, func() statemachine.StateMachine {
		instances++
		return raffle{fmt.Sprint("host ", instances)}
	}, replicatest.Options{Settings: map[string]string{"ckpt_interval": "4"}})
	ctx, cancel := context.WithTimeout(t.Context(), hangAfter)
	defer cancel()
	client := c.Client("north")
	for _, op := range []string{"a", "b", "c", "d", "e", "draw"} {
		r, err := client.Submit(ctx, []byte(op))
		if err != nil {
			t.Fatal(err)
		}
		draw = r.N
	}
	go func() { // These requests take the cluster to the next checkpoint, after which it refuses them.
		for ctx.Err() == nil {
			_, _ = client.Submit(ctx, []byte("more"))
		}
	}()
	for i := range 4 {
		for !strings.Contains(c.Status(i).GetStatus().String(), "HALTED") {
			if ctx.Err() != nil {
				t.Fatalf("replica %d has not noticed the split", i)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	cancel()
	c.Stop()
	return c, draw
}

func TestCompareFindsWhereAClusterHasSplit(t *testing.T) {
	c, draw := splitCluster(t)
	args := []string{"compare", c.DataDir(0), c.DataDir(1), c.DataDir(2), c.DataDir(3)}
	first := fmt.Sprintf("batch %d is the first that differs\nkey \"winner\" differs", draw)
	expectRun(t, own(), exitFailed, args, first, c.DataDir(3)+`: "host `, `this server: "anna"`, `"draw"`)
	expectRun(t, own(), exitFailed, args[:2], first) // An organisation has only its own directory.
	expectRun(t, stock(), exitFailed, args, first)   // The records suffice without the application.

	// The disputed batches are executed again by seal, which therefore needs the application.
	seal := sealCommand(t, c)
	expectRun(t, stock(), exitFailed, seal, `state_machine is "app", but this server runs only`)
	expectRun(t, own(), exitOK, seal, "begin epoch 1 ")
	expectRun(t, own(), exitOK, append(seal, "--replay"), "recover seal --epoch 2 --replay --rollback ")

	// Simulate a crash, which saves no effects. All replicas returned the same results, so only their votes show the
	// split.
	for _, name := range []string{"disputed", "effects"} {
		matches, _ := filepath.Glob(filepath.Join(c.DataDir(0), "*", name))
		for _, match := range matches {
			if err := os.Remove(match); err != nil {
				t.Fatal(err)
			}
		}
	}
	end := (draw + 3) / 4 * 4
	expectRun(t, own(), exitFailed, args[:2], fmt.Sprintf("one of the batches from %d to %d", end-3, end))
	expectRun(t, stock(), exitFailed, args[:2], "must be executed again")
}

func TestAHealthyClusterIsComparedAndSealedWithoutItsApplication(t *testing.T) {
	c := replicatest.StartApp(t, raffleApp.New, replicatest.Options{Replicas: 1})
	if _, err := c.Client("north").Submit(t.Context(), []byte("draw")); err != nil {
		t.Fatal(err)
	}
	compare := []string{"compare", c.DataDir(0)}
	expectRun(t, own(), exitFailed, compare, "in use")
	c.Stop()
	expectRun(t, own(), exitOK, compare, ": nothing differs\n")
	expectRun(t, stock(), exitOK, compare, "nothing differs in what the replicas have recorded", "warning")
	expectRun(t, own(), exitUsage, append(compare, "--runs", "0"), "--runs must be between", ` compare --help" for usage`)
	expectRun(t, own(), exitFailed, append(compare, c.DataDir(0)+"/"), "is listed twice")
	expectRun(t, stock(), exitOK, sealCommand(t, c), "begin epoch 1 ")
}

// sealCommand writes a cluster's configuration to a file, and returns the command line that seals replica 0.
func sealCommand(t *testing.T, c *replicatest.Cluster) []string {
	t.Helper()
	file := filepath.Join(t.TempDir(), defaultConfig)
	writeText(t, file, string(must(c.Config.YAML())))
	return []string{"recover", "seal", "-i", "0", "-c", file}
}
