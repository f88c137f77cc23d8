//go:build !quick

package command

import (
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestEveryCommandSaysThatTheFileIsForAnotherCluster(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "state_machine: kv\nrules_version: 3")
		other := *r.Config
		other.ClusterID = crypto.ClusterID{9}
		text, err := other.YAML()
		if err == nil {
			err = os.WriteFile(r.file, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		alice := r.newActor(t, "alice") // A restore may also have undone the client's grant.
		for _, line := range []string{
			"submit x", "submit --read x", "submit --number 1 x", "get k", "outcome admin 1", "receipt admin 1", "ids",
			"status", "status --wait", "status --watch", "dump", "dump --follow", "audit", "evidence", "grants", "proposals",
			"space list", "member list", "member list --write", "member set max_clients=20000", "grant alice " + alice.key,
			"revoke alice", "handover", "token 0", "certs", "bench", "backup " + r.file + ".backup",
			"member list --key " + alice.file, "get k --key " + alice.file,
		} {
			b := newTestbed("")
			code := b.main(append(strings.Fields(line), "-c", r.file))
			if got := b.stderr.String(); code == exitOK || !strings.Contains(got, "belongs to another cluster or epoch") ||
				strings.Contains(got, "deadline") {
				t.Errorf("%s: got exit code %d and %q", line, code, got)
			}
		}
	})
}
