//go:build !quick

package command

import (
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

// review makes a proposal, and returns what the approvers are shown.
func (a actor) review(t *testing.T, args ...string) string {
	t.Helper()
	id := a.propose(t, args...)
	settleReplicas()
	return a.r.want(t, exitOK, "proposals", id, "--key", a.file)
}

func TestApproversAreWarnedWhenAnAuthorActsForAnotherOrganisation(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, west := consortium(t)
		approveAll(t, south.propose(t, "grant", "shop", r.newActor(t, "shop").key), north, east)
		other := r.newActor(t, "other")
		for what, args := range map[string][]string{
			"change the key of replica 1": {"member", "key", "1", keyFile(t, r.Keys[1]+".next")},
			"change the administrators":   {"member", "set", setAdmins(north, other, east, west)},
			`set the key of "shop"`:       {"grant", "shop", other.key},
			`set the key of "till"`:       {"grant", "till", other.key, "--org=south"},
		} {
			wantAll(t, west.review(t, args...), "warning: west proposes to "+what+" on behalf of south")
			if got := south.review(t, args...); strings.Contains(got, "warning") {
				t.Errorf("south's own proposal has a warning:\n%s", got)
			}
		}
	})
}

func TestADescriptionSaysWhatBecomesOfAnOrganisationsClients(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, _, west := consortium(t)
		approveAll(t, west.propose(t, "grant", "shop", r.newActor(t, "shop").key), north, south)
		got := west.review(t, "org", "name", "coast=3,"+west.key)
		if !strings.Contains(got, "move the clients of west to coast") || strings.Contains(got, "warning") {
			t.Errorf("a renaming must move the clients, and needs no warning:\n%s", got)
		}
		wantAll(t, west.review(t, "member", "set", "organisations=north=0"), "warning: the clients of west are not revoked")
	})
}

func TestOrgCommandsExplainTheirRefusals(t *testing.T) {
	longtest.Slow(t)
	t.Parallel()
	testport.Simulate(t, func(t *testing.T) {
		r, north, south, east, _ := consortium(t)
		_, file, _ := r.newcomer(t, "")
		north.wants(t, exitUsage, "a name must have", "org", "add", file, "--name=x=0 y", "--dry-run")
		approveAll(t, north.propose(t, "org", "name", "west=2"), south, east)
		north.wants(t, exitFailed, "2 replicas would be left", "org", "remove", "west")
		north.wants(t, exitFailed, "3 replicas would be left", "org", "add", file, "--name=coast", "--replace=west")
		north.wants(t, exitUsage, "a name must have", "org", "name", "LEAVING="+south.key)
	})
}
