//go:build !quick

package command

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestReceiptSaysPromptlyThatThereIsNoQuorum(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "durability: disk")
		alice := r.newActor(t, "alice")
		r.want(t, exitOK, "grant", "alice", alice.key)
		alice.wants(t, exitOK, "", "submit", "--client=alice", "--number=1", "pay")

		r.StopReplica(3)
		alice.wants(t, exitOK, `"signatures"`, "receipt", "alice", "1")

		r.StopReplica(2)
		began := time.Now() // The clock is simulated.
		alice.wants(t, exitUnknown, "there is no quorum", "receipt", "alice", "1")
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the answer took %v", took)
		}

		// Waiting would not have helped, unless a replica comes back.
		alice.wants(t, exitUnknown, "quorum", "receipt", "alice", "1", "--timeout=30s")
		time.AfterFunc(20*time.Second, func() { r.Restart(2) })
		alice.wants(t, exitOK, `"signatures"`, "receipt", "alice", "1", "--timeout=2m")
	})
}

func TestAnAuditorWithoutAGrantIsNotTakenForTheClient(t *testing.T) {
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "rules_version: 9")
		alice, auditor := r.newActor(t, "alice"), r.newActor(t, "auditor")
		r.want(t, exitOK, "grant", "alice", alice.key)
		alice.wants(t, exitOK, "", "submit", "--client=alice", "--number=1", "pay")

		for _, client := range []string{"alice", "nobody"} {
			auditor.wants(t, exitRefused, "granted under your own name, with the right history", "receipt", client, "1")
		}
		r.want(t, exitOK, "grant", "auditor", auditor.key, "--rights", "history")
		auditor.wants(t, exitOK, `"signatures"`, "receipt", "alice", "1")
	})
}
