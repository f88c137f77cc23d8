//go:build !quick

package pbft

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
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
		r.wants(t, exitRefused, "the read right", "--key", r.Keys[1], "status", "--wait")
		r.want(t, exitOK, "grant", "north", r.Config.Nodes[1].Key, "--rights", "read")
		r.wants(t, exitOK, "\n0 ", "--key", r.Keys[1], "status")
	})
}

func TestTheListOfMembersDoesNotBlameReplicasForAnOperatorsKey(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.StopReplica(3)
		out := r.want(t, exitOK, "--key", r.Keys[1], "member", "list")
		for text, want := range map[string]int{"refuses": 0, " hidden ": 2, " normal ": 1, " unreachable ": 1} {
			if strings.Count(out, text) != want {
				t.Errorf("want %q %d times, got:\n%s", text, want, out)
			}
		}
		r.wants(t, exitOK, `"refuses"`, "--key", r.Keys[1], "member", "list", "--json")
	})
}
