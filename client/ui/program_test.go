//go:build !quick

package ui

import (
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func TestThePageNamesTheActiveProgramAndCallsIt(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		l := newLab(t, replicatest.StartSigned(t, 4, "state_machine: program\nrules_version: 5\nmax_batch: 256\n"), nil)
		wantProgram := func(want string) {
			t.Helper()
			if got := l.await("All 4 replicas are working").Program; got == nil {
				t.Errorf("the page does not know the program, want %q", want)
			} else if *got != want {
				t.Errorf("the page names the program %q, want %q", *got, want)
			}
		}
		wantProgram("")

		plan, err := l.server.client.PlanProgram(t.Context(), "def apply(op):\n    return op + op\n")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := l.server.client.Apply(t.Context(), plan); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * pollInterval)
		wantProgram(plan.Program.SHA256)

		if got := call[submission](l, "POST", "/api/submit", "ab").Result; got != "abab" {
			t.Errorf("the form got the result %q, want abab", got)
		}
	})
}
