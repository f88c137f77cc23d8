//go:build !quick

package replicatest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// tally counts operations, and answers each with the count, the caller and the version.
type tally struct{ newest uint64 }

func newTally(newest uint64) func() statemachine.StateMachine {
	return func() statemachine.StateMachine { return tally{newest} }
}

func (a tally) MaxVersion() uint64 { return a.newest }

func (tally) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		marks, _ := st.Get([]byte("marks"))
		count := len(marks) + 1
		st.Put([]byte("marks"), []byte(strings.Repeat("|", count)))
		r.AddString(fmt.Sprintf("%d %s v%d", count, op.Caller(), b.Version))
	}
}

func TestAnApplicationSurvivesRestartsAndUpgrades(t *testing.T) {
	longtest.Slow(t)
	for _, keys := range []bool{false, true} {
		t.Run(fmt.Sprint("keys=", keys), func(t *testing.T) {
			testport.Simulate(t, func(t *testing.T) {
				c := replicatest.StartApp(t, newTally(1), replicatest.Options{Keys: keys})
				expect := func(client, want string) {
					t.Helper()
					got, err := c.Client(client).Submit(t.Context(), []byte("count"))
					if err != nil || string(got.Value) != want {
						t.Fatalf("got %q and error %v, want %q", got.Value, err, want)
					}
				}
				expect("north", "1 north v1")
				c.StopReplica(0)
				expect("north/second", "2 north v1")
				c.Restart(0)
				c.WaitReady(0)
				c.RestartAll()
				expect("south", "3 south v1")
				for i := range 4 {
					c.Upgrade(i, newTally(2))
				}
				expect("north", "4 north v1")
				c.SetAppVersion(2)
				expect("north", "5 north v2")
				expect("west", "6 west v2")
				c.CheckDeterminism()
			})
		})
	}
}
