//go:build !quick

package command

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// savedInPart takes a backup that must fail for the given reason, and returns its file, which must be valid.
func (r *running) savedInPart(t *testing.T, reason string, flags ...string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "state.pbft")
	out := r.want(t, exitFailed, append([]string{"backup", file}, flags...)...)
	wantAll(t, out, "holds the whole state, but not all of the history", reason)
	if sure(config.Load(r.file)).StateMachine == "log" {
		r.wants(t, exitFailed, "lacks entries of the log", "backup", "verify", file)
		wantAll(t, r.want(t, exitFailed, "backup", "verify", file, "--json"), `"valid":true`, `"history_error"`)
	} else {
		r.wants(t, exitOK, "is valid", "backup", "verify", file)
	}
	return file
}

func TestABackupHoldsTheHistoryUnlessItIsToldNotTo(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 4")
		r.want(t, exitOK, "submit", "put colour green")
		wantAll(t, r.verified(t, "--history=false"), "it has no history")

		_, data, out := r.saved(t)
		wantAll(t, out, "it has the history of 4 batches")
		r.restore(t, data).wants(t, exitOK, "put colour green", "dump")
	})
}

func TestAKeyThatMayNotReadTheHistoryStillSavesTheState(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv", "ckpt_interval: 4", "rules_version: 9")
		r.want(t, exitOK, "submit", "--client=admin", "put colour green")
		narrow := r.keyWith(t, "narrow", "backup")

		data, err := os.ReadFile(r.savedInPart(t, "with the rights backup,history", narrow))
		if err != nil {
			t.Fatal(err)
		}
		piped := newTestbed("")
		piped.want(t, exitFailed, "backup", "-", "-c", r.file, narrow)
		for _, data := range [][]byte{data, piped.stdout.Bytes()} {
			if got := r.contents(t, data); got["colour"] != "green" {
				t.Errorf("the backup holds %v, want colour=green", got)
			}
		}

		r.savedInPart(t, `"history_error"`, narrow, "--json")
		r.saved(t, narrow, "--history=false")
		r.saved(t, r.keyWith(t, "job", "backup,history"))
	})
}

func TestATrimmedBeginningFailsOnlyTheBackupOfALog(t *testing.T) {
	t.Parallel()
	without := func(first, last uint64) archivist {
		return hiding(func(n uint64, _ bool) bool { return first <= n && n <= last })
	}

	for _, app := range []string{"kv", "log"} {
		testport.Simulate(t, func(t *testing.T) {
			r := startCluster(t, "ckpt_interval: 8\nstate_machine: "+app)
			r.want(t, exitOK, "submit", "put colour green")

			// A liar attests the oldest batches, which only one other voter still has, and makes the rest look like a hole.
			trimmed := r.withArchivists(t, [4]archivist{without(3, 8), {}, without(1, 4), without(1, 6)})
			if app == "log" {
				file := r.savedInPart(t, "the replicas no longer have batches 3", trimmed)
				r.saved(t, "--since", file, trimmed)
			} else if _, _, out := r.saved(t, trimmed); !strings.Contains(out, "lacks 2 batches") {
				t.Errorf("backup printed %q, want a warning about the trimmed batches", out)
			}

			holed := r.withArchivists(t, [4]archivist{without(3, 4), {}, without(2, 4), without(3, 5)})
			r.savedInPart(t, "of the running replicas hold batches 3", holed)

			// A history that breaks off has not been trimmed, although too few voters have a hole.
			down := archivist{err: errors.New("down")}
			brokenOff := r.withArchivists(t, [4]archivist{down, without(5, 8), without(1, 8), {}})
			r.savedInPart(t, "of the running replicas hold batches 5", brokenOff)
		})
	}
}

func TestALoneSurvivorSavesTheStateWithoutTheHistory(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "state_machine: kv\nckpt_interval: 4")
		r.want(t, exitOK, "submit", "put colour green")
		r.saved(t) // This creates a checkpoint.
		for i := range 3 {
			r.StopReplica(i)
		}
		r.savedInPart(t, "--history=false", "--stable")
		r.saved(t, "--stable", "--history=false")
	})
}
