//go:build !quick

package command

import (
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAdministratorsAreToldWhatACommandDidNotDo(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t, "ckpt_interval: 8")
		admins, alice := r.fourAdmins(t), r.newActor(t, "alice")
		a, b, c := admins[0], admins[1], admins[2]
		a.wants(t, exitOK, "begins", "member", "set", "admin_quorum=2")

		grant := a.propose(t, "grant", "alice", alice.key)
		rival := c.propose(t, "grant", "alice", alice.key, "--ids", "3")
		b.wants(t, exitOK, "alice: granted", "approve", grant)
		b.wants(t, exitOK, "void, because proposal "+grant+` has granted or revoked "alice"`, "proposals", rival)
		a.wants(t, exitOK, "already granted", "grant", "alice", alice.key)
		a.wants(t, exitOK, "no open proposals", "proposals")
		a.propose(t, "grant", "alice", alice.key, "--rights", "read")

		a.wants(t, exitProposed, "--write has not changed", "member", "set", "max_clients=20000", "--write")
		change := a.propose(t, "member", "set", "max_clients=20000")
		rival = c.propose(t, "member", "set", "max_clients=30000")
		a.wants(t, exitOK, "--write has not changed", "approve", change, "--write")
		b.wants(t, exitOK, "begins", "approve", change)
		b.wants(t, exitApplication, "since (change max_clients from 10000 to 20000)", "approve", rival)
		c.wants(t, exitOK, "updated", "approve", change, "--write")

		r.StopReplica(2)
		r.StopReplica(3)
		r.newActor(t, "stranger").wants(t, exitRefused, "the cluster refuses this key", "approve", change)
	})
}
