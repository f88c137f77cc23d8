//go:build !quick

package command

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/clitest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestTwoOperatorsRemoveThePrimary(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "view_change_timeout: 2")
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		r.wants(t, exitOK, "replica 1 accuses replica 0", "--key", r.Keys[1], "accuse", "0")
		r.wants(t, exitOK, "no longer accuses", "--key", r.Keys[1], "accuse", "0", "--withdraw")
		time.Sleep(5 * time.Second) // A withdrawn accusation counts for one more timeout.

		for range 2 { // An operator counts only once.
			r.wants(t, exitOK, "once 2 replicas do so", "--key", r.Keys[2], "accuse", "0")
		}
		r.want(t, exitOK, "submit", "--client", "admin", "between")
		time.Sleep(time.Minute)
		last := r.json(t, exitOK, "--key", r.Keys[3], "accuse", "0")
		clitest.Want(t, last, "status", "replaced")
		clitest.Want(t, last, "primary", "1")
		r.wants(t, exitFailed, "the primary is replica 1, not replica 0", "--key", r.Keys[2], "accuse", "0")
		r.want(t, exitOK, "submit", "--client", "admin", "after")
	})
}

func TestAnAccusationOutlastsAnEpochThatKeepsThePrimary(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "view_change_timeout: 2")
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		r.wants(t, exitOK, "replica 1 is the primary", "handover")
		r.wants(t, exitOK, "replica 0 accuses replica 1", "--key", r.Keys[0], "accuse", "1")
		r.wants(t, exitOK, "epoch 1", "member", "set", "max_batch=1000")
		time.Sleep(5 * time.Second)
		r.wants(t, exitOK, "replica 2 is the primary", "--key", r.Keys[3], "accuse", "1")
	})
}

func TestOnlyItsOwnKeyMakesAReplicaAccuse(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		r.wants(t, exitRefused, "your replica's own key file", "accuse", "0")
		r.wants(t, exitRefused, "only this replica's own key", "accuse", "0", "--replica", "1")
		r.want(t, exitRefused, "--key", r.Keys[2], "accuse", "0", "--replica", "1")
		r.wants(t, exitFailed, "pbft handover", "--key", r.Keys[0], "accuse", "0")
		r.wants(t, exitOK, "would accuse", "--key", r.Keys[1], "accuse", "0", "--dry-run")
		r.wants(t, exitFailed, "not replica 3", "--key", r.Keys[1], "accuse", "3", "--dry-run")
		r.want(t, exitRefused, "accuse", "0", "--replica", "1", "--dry-run")
		r.wants(t, exitUsage, "between 0 and 3, got 4", "--key", r.Keys[2], "accuse", "4")
		r.wants(t, exitOK, "once 2 replicas do so", "--key", r.Keys[2], "accuse", "0")
	})
}

func TestWithoutKeysAnOperatorNamesTheReplicaThatAccuses(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startCluster(t, "")
		r.want(t, exitOK, "submit", "before")
		r.wants(t, exitUsage, "--replica", "accuse", "0")
		r.wants(t, exitOK, "replica 2 accuses replica 0", "accuse", "0", "--replica", "2")
		r.wants(t, exitOK, "replica 1 is the primary", "accuse", "0", "--replica", "3")
	})
}
