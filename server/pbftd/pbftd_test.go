//go:build !quick

package pbftd_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/command"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/server/pbftd"
	"github.com/pbft-go/pbft/server/statemachine"
)

// asExample is the environment variable that makes this test binary act as the program of ExampleMain.
const asExample = "PBFT_TEST_AS_EXAMPLE"

func TestMain(m *testing.M) {
	switch os.Getenv(asExample) {
	case "1":
		ExampleMain()
	case "spinner":
		pbftd.Main(pbftd.Application{Name: "spinner", New: func() statemachine.StateMachine { return spinner{} }})
	case "pbft":
		os.Exit(command.Main(cli.As("pbft", "cmd/pbft", "cmd/pbftd")))
	case "mistaken":
		pbftd.Main(pbftd.Application{Name: "mistaken", New: func() statemachine.StateMachine { return mistaken{} }})
	}
	m.Run()
}

type mistaken struct{ statemachine.StateMachine }

func (mistaken) Restored(statemachine.State) error { return nil }

func TestAProgramWithAMistakenMethodCreatesNoCluster(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "cluster")
	cmd := exec.CommandContext(t.Context(), os.Args[0], "init", dir)
	cmd.Env = append(os.Environ(), asExample+"=mistaken")
	output, _ := cmd.CombinedOutput() // The exit code is -1 if the program could not be started.
	const want = "pbftd_test.mistaken has a method Restored"
	if code := cmd.ProcessState.ExitCode(); code != 2 || !strings.Contains(string(output), want) {
		t.Errorf("want exit code 2 and %q, got %d and:\n%s", want, code, output)
	}
	if _, err := os.Stat(dir); err == nil {
		t.Errorf("the program has created %s", dir)
	}
}

func TestTheExampleIsACompleteProgram(t *testing.T) {
	dir := t.TempDir()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct {
		args []string
		code int
		want string
	}{
		{[]string{"--help"}, 0, "tickets init demo"},
		{[]string{"init", dir}, 0, "Start it: tickets --all"},
		{[]string{"config", filepath.Join(dir, "pbft.yaml")}, 0, "state_machine: tickets"},
		{[]string{"demo"}, 2, `tickets: unexpected argument "demo"`}, // Only pbftd itself has this command.
	} {
		cmd := exec.CommandContext(t.Context(), self, step.args...)
		cmd.Args[0], cmd.Env = "tickets", append(os.Environ(), asExample+"=1")
		output, err := cmd.CombinedOutput()
		if _, exited := errors.AsType[*exec.ExitError](err); err != nil && !exited {
			t.Fatal(err)
		}
		if code := cmd.ProcessState.ExitCode(); code != step.code || !strings.Contains(string(output), step.want) {
			t.Errorf("%q: want exit code %d and %q, got %d and:\n%s", step.args, step.code, step.want, code, output)
		}
	}
}
