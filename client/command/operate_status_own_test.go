//go:build !quick

package command

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAnOperatorWithAnOldFileUsesTheReplicasNewKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		retired := actor{r: r, file: r.Keys[1] + ".old"}
		operator := actor{r, r.Keys[1], keyFile(t, r.Keys[1]+".next")}
		r.want(t, exitOK, "member", "key", "1")
		for _, move := range [][2]string{{operator.file, retired.file}, {operator.file + ".next", operator.file}} {
			if err := os.Rename(move[0], move[1]); err != nil {
				t.Fatal(err)
			}
		}
		checkOwn := func() {
			t.Helper()
			out := r.want(t, exitOK, "--key", operator.file, "status")
			if !strings.Contains(out, "\n1 ") || strings.Contains(out, "\n0 ") {
				t.Errorf("want the status of replica 1 alone, got:\n%s", out)
			}
			token, err := keys.ParseToken(strings.TrimSpace(r.want(t, exitOK, "--key", operator.file, "token", "1")))
			if err != nil || crypto.FormatPublicKey(token.Replica) != operator.key {
				t.Errorf("got the token %+v, %v; want one for the new key", token, err)
			}
		}
		checkOwn()
		operator.wants(t, exitOK, "replica 1 votes, and is linked", "status", "--wait")
		retired.wants(t, exitRefused, "refuses this key", "status", "--wait")
		operator.wants(t, exitOK, operator.key, "member", "list", "--file")
		operator.wants(t, exitFailed, "a replica's key reads only", "grants")
		retired.wants(t, exitFailed, "refuse this client's key", "member", "list", "--file")

		for _, i := range []int{0, 2, 3} {
			r.StopReplica(i)
		}
		checkOwn()
	})
}

func TestAReplicasKeyWithAGrantSeesAllReplicas(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.wants(t, exitOK, "linked to every other voter", "--key", r.Keys[1], "status", "--wait")
		r.want(t, exitOK, "grant", "north", r.Config.Nodes[1].Key, "--rights", "read")
		r.wants(t, exitOK, "\n0 ", "--key", r.Keys[1], "status")
		r.wants(t, exitOK, "the cluster is healthy", "--key", r.Keys[1], "status", "--wait")
	})
}

// hostOf returns a directory like that of an operator, which holds only the configuration and the key of replica i.
func (r *running) hostOf(t *testing.T, i int) *running {
	t.Helper()
	host := &running{Cluster: r.Cluster, file: filepath.Join(t.TempDir(), "pbft.yaml")}
	for from, to := range map[string]string{r.file: "pbft.yaml", r.Keys[i]: "replica.pem"} {
		if err := os.WriteFile(filepath.Join(filepath.Dir(host.file), to), sure(os.ReadFile(from)), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return host
}

func TestAnOperatorWaitsUntilItIsSafeToRestartTheNextReplica(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk")
		host := r.hostOf(t, 2)

		r.StopReplica(2)
		host.wants(t, exitFailed, "replica 2 does not answer", "status", "--wait", "--timeout=20s")

		r.StopReplica(3)
		r.Restart(2)
		r.WaitReady(2)
		host.wants(t, exitFailed, "replica 2 has no link to replica 3 at "+r.Config.Nodes[3].PeerAddr(),
			"status", "--wait", "--timeout=20s")
		host.wants(t, exitFailed, `"kind":"disconnected"`, "status", "--wait", "--timeout=2s", "--json")

		r.Restart(3)
		host.wants(t, exitOK, "replica 2 votes, and is linked to every other voter", "status", "--wait")
		if s := r.Status(3); s.GetStatus() != pbftv1.ReplicaStatus_REPLICA_STATUS_NORMAL {
			t.Errorf("the wait has ended while replica 3 has the status %v", s.GetStatus())
		}
		r.newActor(t, "stranger").wants(t, exitRefused, "refuses this key", "status", "--wait")
	})
}

func TestTheListOfMembersDoesNotBlameReplicasForAnOperatorsKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.StopReplica(3)
		out := r.want(t, exitOK, "--key", r.Keys[1], "member", "list")
		counts := map[string]int{"refuses": 0, " hidden ": 3, "no fault": 1, " normal ": 1, " unreachable ": 1}
		for text, want := range counts {
			if strings.Count(out, text) != want {
				t.Errorf("want %q %d times, got:\n%s", text, want, out)
			}
		}
		r.wants(t, exitOK, `"refuses"`, "--key", r.Keys[1], "member", "list", "--json")
	})
}

func TestAnOperatorIsHeldBackByABrokenLinkBetweenTwoOthers(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk")
		check := []string{"status", "--wait", "--timeout=20s", "--key"}

		// Replicas 1 and 2 each dial an address at which the other does not listen.
		shared := r.Config
		for i, other := range map[int]int{1: 2, 2: 1} {
			own := *shared
			own.Nodes = slices.Clone(shared.Nodes)
			own.Nodes[other].PeerPort = testport.Reserve(t)
			r.Config = &own
			r.Restart(i)
			r.WaitReady(i)
		}
		r.Config = shared
		r.wants(t, exitFailed, "replica 1 and replica 2 have no link", append(check, r.Keys[0])...)

		r.Restart(2)
		r.wants(t, exitOK, "replica 0 votes", append(check, r.Keys[0])...)
	})
}
