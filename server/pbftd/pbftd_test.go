package pbftd_test

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// asExample is the environment variable that makes this test binary act as the program of ExampleMain.
const asExample = "PBFT_TEST_AS_EXAMPLE"

func TestMain(m *testing.M) {
	if os.Getenv(asExample) != "" {
		ExampleMain()
	}
	m.Run()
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
