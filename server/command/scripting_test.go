//go:build !quick

package command

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestEveryCommandHasJSON(t *testing.T) {
	clitest.RequireFlag(t, newTestbed(0, untilEnd).command(), "json", "help", "program")
}

// runJSON runs a command with --json, checks its exit code and the form of its output, and returns the value.
func runJSON(t *testing.T, code int, args ...string) map[string]any {
	t.Helper()
	values := clitest.Decode(t, runs(t, code, "", append(args, "--json")...))
	if len(values) != 1 {
		t.Fatalf("%q printed %d values, want 1", args, len(values))
	}
	return values[0].(map[string]any)
}

func TestFoundingACommandAtATimeWithJSON(t *testing.T) {
	files := describeAll(t)
	writeText(t, "a.txt", runJSON(t, exitOK, "describe", "--dir", "a", "a.example", "--name=a")["description"].(string))
	made := runJSON(t, exitOK, assembleIn("a", files...)...)
	clitest.Want(t, runJSON(t, exitOK, "fingerprint", "--dir", "d", "a/pbft.yaml"),
		"fingerprint", made["fingerprint"].(string), "own_replica", "3", "admin_quorum", "3")
	clitest.Want(t, runJSON(t, exitOK, "config", "a/pbft.yaml")["config"], "cluster_id", made["cluster_id"].(string))
	clitest.Want(t, runJSON(t, exitOK, "init", "local"), "config", filepath.Join("local", defaultConfig))
	clitest.Want(t, runJSON(t, exitOK, "key", "a/"+founderKey), "created", "false")
	clitest.Want(t, runJSON(t, exitOK, "version"), "program", programName)
	runs(t, exitOK, cli.Version(programName), "version")
}

func TestADryRunOfARestoreWritesNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, replicatest.Start)
		root := t.TempDir()
		dir := filepath.Join(root, "new")
		restore := []string{"recover", "restore", file, dir, "--from", from}
		dryRun := append(restore, "--dry-run")

		runs(t, exitOK, "It would begin with the state after batch 128", dryRun...)
		clitest.Want(t, runJSON(t, exitOK, dryRun...), "dry_run", "true", "n", "256", "dir", dir)
		if exists(dir) {
			t.Errorf("a dry run has created %s", dir)
		}

		clitest.Want(t, runJSON(t, exitOK, restore...), "dry_run", "false", "n", "256", "dir", dir)
		runs(t, exitFailed, "another directory", dryRun...)
		clitest.Want(t, runJSON(t, exitOK, "check", filepath.Join(dir, dataName, "0")),
			"valid", "true", "saved", "256", "keys", "1")
		clitest.Want(t, runJSON(t, exitFailed, "check", root), "valid", "false")
	})
}

func TestSealingWithJSON(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartOn(t, t.TempDir(), 4, "durability: disk")
		c.Stop()
		clitest.Want(t, runJSON(t, exitOK, "compare", c.DataDir(0)), "same", "true")

		sealed := runJSON(t, exitOK, append(sealCommand(t, c), "--set", "max_clients=7777")...)
		changes, _ := sealed["differences"].([]any)
		if sealed["vote"] == nil || len(changes) != 1 || !strings.Contains(fmt.Sprint(changes), "7777") {
			t.Errorf("the seal printed %v, want a vote and only the changed max_clients", sealed)
		}
		clitest.Want(t, runJSON(t, exitOK, "check", sealed["dir"].(string)), "valid", "true", "epoch", "1")
	})
}
