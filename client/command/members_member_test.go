//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// peerPortOffset is the default distance between the public port and the peer port.
const peerPortOffset = 100

// freeAddr returns an address on 127.0.0.1 whose port and peer port are both free.
func freeAddr(t *testing.T) string {
	t.Helper()
	return testport.Addr(testport.ReservePair(t, peerPortOffset))
}

// keyFile creates a key file, and returns its public key.
func keyFile(t *testing.T, name string) string {
	t.Helper()
	made := newTestbed("")
	made.want(t, exitOK, "key", name)
	return strings.TrimSpace(made.stdout.String())
}

// wants runs a command, and checks its exit code and that its output contains text.
func (r *running) wants(t *testing.T, code int, text string, args ...string) {
	t.Helper()
	if out := r.want(t, code, args...); !strings.Contains(out, text) {
		t.Errorf("%q printed:\n%s\nwant %q", args, out, text)
	}
}

// TestMembersChangeWhileTheClusterRuns follows the tasks in docs/members.md: a limit changes, a replica joins, another
// gets a new key, and a third leaves. The configuration file is never updated.
func TestMembersChangeWhileTheClusterRuns(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.wants(t, exitOK, "4 replicas vote, 1 of them may be faulty", "member", "list")
		r.wants(t, exitFailed, "3 replicas would be left", "member", "remove", "1")
		r.wants(t, exitUsage, "has no replica 4", "member", "remove", "4")
		r.wants(t, exitFailed, "replica 2 has no next key", "member", "key", "2")
		r.wants(t, exitUsage, "not one of the values that all replicas agree on", "member", "set", "data_dir=/tmp")
		r.wants(t, exitUsage, "nodes[4].port is",
			"member", "add", r.Addr(1), keyFile(t, filepath.Join(t.TempDir(), "x.pem")))
		r.wants(t, exitFailed, "nothing would change", "member", "set", "max_clients=10000")

		r.wants(t, exitOK, "epoch 1 begins after batch", "member", "set", "max_clients=20000", "ckpt_interval = 12")

		joiner := filepath.Join(t.TempDir(), "replica-4.pem")
		r.wants(t, exitOK, "Start replica 4 on its host", "member", "add", freeAddr(t), keyFile(t, joiner))
		r.wants(t, exitFailed, "replica 4 has no vote yet", "member", "add", freeAddr(t), keyFile(t, joiner+"2"))
		text := r.want(t, exitOK, "member", "list", "--file")
		cfg, err := config.Parse("new.yaml", []byte(text))
		if err != nil {
			t.Fatal(err)
		}
		if cfg.MaxClients != 20000 || cfg.CheckpointInterval != 12 || len(cfg.Nodes) != 5 {
			t.Errorf("the new replica's configuration lacks the changed settings or the fifth node:\n%s", text)
		}
		r.Join(cfg, joiner)
		r.WaitReady(4)
		r.wants(t, exitOK, "5 replicas vote, 1 of them may be faulty", "member", "list")

		next := keyFile(t, r.Keys[1]+".next")
		r.wants(t, exitOK, "Replica 1 now uses its next key", "member", "key", "1")
		r.wants(t, exitOK, next, "member", "list")
		if err := os.Rename(r.Keys[1]+".next", r.Keys[1]); err != nil {
			t.Fatal(err)
		}

		r.wants(t, exitOK, "begins after batch", "member", "remove", "0")
		r.WaitRemoved(0)
		r.wants(t, exitOK, "4 replicas vote", "member", "list")
		r.want(t, exitOK, "--key", filepath.Join(filepath.Dir(r.file), adminKey), "status")
	})
}

func TestTheAdministratorGetsAnotherKey(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and TestMembersChangeWhileTheClusterRuns also changes settings")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		file := filepath.Join(t.TempDir(), adminKey)
		old, next := r.Config.Admins[0], keyFile(t, file)
		r.wants(t, exitFailed, "admins must include your own key", "member", "set", "admins="+next)
		r.wants(t, exitOK, "epoch 1 begins", "member", "set", "admins="+old+", "+next, "admin_quorum=1")
		r.wants(t, exitOK, "epoch 2 begins", "--key", file, "member", "set", "admins="+next)
		r.want(t, exitOK, "--key", file, "submit", "put a b")
		r.want(t, exitRefused, "submit", "--client", "admin", "put a c")
	})
}

// A batch that exceeds the limit in the configuration file, but not the cluster's current limit, must not be mistaken
// for damage when the log is read.
func TestBatchesAboveTheLimitOfTheFileSurviveARestart(t *testing.T) {
	if testing.Short() {
		t.Skip("slow under the race detector, and other tests also change settings and restart clusters")
	}
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk\nckpt_interval: 8\nmax_batch_bytes: 260 KiB")
		r.wants(t, exitOK, "epoch 1 begins", "member", "set", "max_batch_bytes=1 MiB")
		r.RestartAll() // After this, all replicas report the new limit to the client.
		r.wants(t, exitOK, "0", "submit", "--client", "admin", strings.Repeat("x", 400_000))
		r.RestartAll()
		r.wants(t, exitOK, "1", "submit", "--client", "admin", "the second one")
	})
}
