//go:build !quick

package ui

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/cli/demofault"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

// A single request must be enough, because the demo may run without a load.
func TestThePageShowsHowAPrimaryThatHoldsARequestIsReplaced(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		id := demofault.ClusterID("secret")
		c := replicatest.StartSigned(t, 4, fmt.Sprintf("view_change_timeout: 2\ncluster_id: %x\n", id[:]))
		testport.Spread(t, c.Config.Nodes, time.Millisecond)
		l := newLab(t, c, nil)
		l.await("All 4 replicas are working")
		l.submit("prompt")

		// All replicas in this process obey, but the next primary's core will already have the request.
		order := func(lie string) { demofault.Obey(strings.NewReader("secret " + lie + "\n")) }
		order(demofault.Hold)
		defer order(demofault.None)
		l.submit("held")
		time.Sleep(2 * pollInterval)

		d := call[*diagram](l, "GET", "/api/view-change", "")
		if d == nil || !strings.Contains(d.Summary, "kept requests waiting") {
			t.Fatalf("the view change is %+v, want one that was caused by the delay", d)
		}
		if !slices.ContainsFunc(d.Phases, func(p phase) bool { return p.Name == "Witnesses" && p.End > p.Start }) {
			t.Errorf("the phases are %+v, want one in which the backups time the request", d.Phases)
		}
	})
}
