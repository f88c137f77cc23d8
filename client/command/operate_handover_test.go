//go:build !quick

package command

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestAnAdministratorMovesTheLeadButCannotKeepItMoving(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		for view := 1; view <= 4; view++ {
			want := fmt.Sprintf("replica %d is the primary of view %d\n", view%4, view)
			if got := r.want(t, exitOK, "handover"); got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
		if out := r.want(t, exitRefused, "handover"); !strings.Contains(out, "once every 1m0s; try again in") {
			t.Errorf("the fifth handover printed %s, want an error about the rate limit", out)
		}
		r.want(t, exitOK, "submit", "--client", "admin", "between")
		time.Sleep(time.Minute)
		r.want(t, exitOK, "handover")
	})
}

func TestOnlyAnAdministratorCanMoveTheLead(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		for name, rights := range map[string]string{"alice": "submit,read", "deputy": "admin"} {
			a := r.newActor(t, name)
			r.want(t, exitOK, "grant", name, a.key, "--rights", rights)
			a.wants(t, exitRefused, "needs an administrator's key", "handover")
		}
		r.wants(t, exitRefused, "the primary is replica 0", "--key", r.Keys[2], "handover")
		if got := r.want(t, exitOK, "handover"); got != "replica 1 is the primary of view 1\n" {
			t.Errorf("handover printed %s, want view 1, since refused handovers must not change the view", got)
		}
	})
}

func TestThePrimarysOperatorMovesTheLead(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		r.wants(t, exitOK, "replica 1 is the primary of view 1", "--key", r.Keys[0], "handover")
	})
}

func TestThePrimaryKeepsItsViewIfNoQuorumCanFollow(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		r := startSigned(t)
		r.want(t, exitOK, "submit", "--client", "admin", "before")
		r.StopReplica(2)
		r.StopReplica(3)
		if out := r.want(t, exitFailed, "handover"); !strings.Contains(out, "a new view needs 3") {
			t.Errorf("handover printed %s, want an error about the missing quorum", out)
		}
	})
}
