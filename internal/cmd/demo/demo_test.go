package demo

import (
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cmd/cli"
)

// The tests in tools/browser run the demo itself.

func TestTheReplicasIgnoreTheSettingsOfARealOneOnThisHost(t *testing.T) {
	got := childEnvironment([]string{"PBFT_DATA_DIR=/var/lib/pbft", "HOME=/home/a", "PBFT_LISTEN=0.0.0.0"})
	if !slices.Equal(got, []string{"HOME=/home/a"}) {
		t.Errorf("the replicas get the environment %q", got)
	}
}

func TestBadFlagsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for flag, want := range map[string]string{
		"--app=chess":   `--app must be one of [`,
		"--rate=-1":     "--rate must be between 0 and 1000, got -1",
		"--rate=NaN":    "--rate must be between 0 and 1000, got NaN",
		"--listen=http": "--listen must be HOST:PORT or PORT",
	} {
		cmd := Command(cli.Names{})
		cmd.SetArgs([]string{flag})
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		err := cmd.Execute()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the error is %v, want %q", flag, err, want)
		}
	}
}
