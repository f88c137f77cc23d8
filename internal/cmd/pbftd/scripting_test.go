//go:build !quick

package pbftd

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/cmd/cli"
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
	writeText(t, "a.txt", runJSON(t, exitOK, "describe", "--dir", "a", "a.example")["description"].(string))
	made := runJSON(t, exitOK, append([]string{"assemble", "--dir", "a"}, files...)...)
	clitest.Want(t, runJSON(t, exitOK, "fingerprint", "--dir", "d", "a/pbft.yaml"),
		"fingerprint", made["fingerprint"].(string), "own_replica", "3", "admin_quorum", "3")
	clitest.Want(t, runJSON(t, exitOK, "config", "a/pbft.yaml")["config"], "cluster_id", made["cluster_id"].(string))
	clitest.Want(t, runJSON(t, exitOK, "init", "local"), "config", filepath.Join("local", defaultConfig))
	clitest.Want(t, runJSON(t, exitOK, "key", "a/"+founderKey), "created", "false")
	clitest.Want(t, runJSON(t, exitOK, "version"), "program", programName)
	runs(t, exitOK, cli.Version(programName), "version")
}

func TestDryRunsOfRestoreAndSealWriteNothing(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		file, from := backedUp(t, replicatest.Start)
		root := t.TempDir()
		dir, want := filepath.Join(root, "new"), clitest.Want
		absent := func(name string) {
			t.Helper()
			if exists(name) {
				t.Errorf("a dry run has created %s", name)
			}
		}
		runs(t, exitOK, "It would begin with the state after batch 128", "restore", file, dir, "--from", from, "--dry-run")
		want(t, runJSON(t, exitOK, "restore", file, dir, "--from", from, "--dry-run"), "n", "256", "dir", dir)
		absent(dir)
		whole := runJSON(t, exitOK, "restore", file, dir, "--from", from)
		runs(t, exitFailed, "another directory", "restore", file, dir, "--from", from, "--dry-run")

		next := filepath.Join(dir, defaultConfig)
		restoreOne := []string{"restore", file, "--from", from, "-c", next, "-i", "0"}
		one := append(restoreOne, "--dry-run")
		runs(t, exitFailed, "is not empty", one...)
		want(t, runJSON(t, exitOK, append(one, "--data-dir", filepath.Join(root, "again"))...),
			"state", whole["state"].(string), "vote", "<nil>")
		absent(filepath.Join(root, "again"))
		want(t, runJSON(t, exitOK, "check", filepath.Join(dir, dataName, "0")), "valid", "true", "saved", "256", "keys", "1")
		want(t, runJSON(t, exitFailed, "check", root), "valid", "false")

		c := replicatest.StartOn(t, filepath.Join(root, "data"), 4, "durability: disk")
		c.Stop()
		cfg := *c.Config
		cfg.Epoch, cfg.DataDir, cfg.MaxClients = 1, filepath.Join(root, "sealed"), 7777
		text, err := cfg.YAML()
		if err != nil {
			t.Fatal(err)
		}
		next = filepath.Join(root, "next.yaml")
		writeText(t, next, string(text))
		want(t, runJSON(t, exitOK, "compare", c.DataDir(0)), "same", "true")
		seal := []string{"seal", c.DataDir(0), "-i", "0", "-c", next}
		dry := runJSON(t, exitOK, append(seal, "--dry-run")...)
		absent(cfg.DataDir)
		changes, _ := dry["differences"].([]any)
		if dry["vote"] != nil || len(changes) != 1 || !strings.Contains(fmt.Sprint(changes), "7777") {
			t.Errorf("the dry run printed %v, want no vote and only the changed max_clients", dry)
		}
		want(t, runJSON(t, exitOK, seal...), "state", dry["state"].(string), "dir", dry["dir"].(string))
		runs(t, exitFailed, "a data_dir of its own", append(seal, "--dry-run")...)

		// --data-dir takes the place of the file's data_dir, which is in use by now.
		for name, command := range map[string][]string{"sealed-here": seal, "restored-here": restoreOne} {
			own := filepath.Join(root, name, "0")
			want(t, runJSON(t, exitOK, append(command, "--data-dir", filepath.Dir(own))...), "dir", own)
			want(t, runJSON(t, exitOK, "check", own), "valid", "true", "epoch", "1")
		}
	})
}
