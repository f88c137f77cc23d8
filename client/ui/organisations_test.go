//go:build !quick

package ui

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestThePageNamesOrganisations(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t, replicatest.StartSigned(t, 4, "rules_version: 3\norganisations: east=2\n"), nil)
		if card := fmt.Sprint(l.await("All 4 replicas are working").Replicas[2]); !strings.Contains(card, "east") {
			t.Errorf("the card %s does not name east", card)
		}
	})
	r := &pbftclient.Review{Organisations: map[string]string{"A": "east"}}
	r.Approvals = []string{"A", "B"}
	if got, want := fmt.Sprint(viewOf(r).Approvals), "[A (east) B]"; got != want {
		t.Errorf("got the approvals %s, want %s", got, want)
	}
}
