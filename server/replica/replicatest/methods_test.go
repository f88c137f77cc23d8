//go:build !quick

package replicatest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica"
	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// mistaken has a Restored that lacks its first parameter.
type mistaken struct{ tally }

func (mistaken) Restored(statemachine.State) error { return nil }

func newMistaken() statemachine.StateMachine { return mistaken{} }

// failureOf returns the message with which f fails its test, or nil.
func failureOf(f func(t testing.TB)) (message any) {
	t := newExampleT()
	defer t.end()
	defer func() { message = recover() }()
	f(t)
	return nil
}

func TestEverythingThatTakesAnApplicationChecksItsMethods(t *testing.T) {
	testport.Simulate(t, func(t *testing.T) {
		c := replicatest.StartApp(t, newTally(0), replicatest.Options{Replicas: 1})
		c.Stop()
		next := *c.Config
		next.Epoch, next.DataDir = 1, t.TempDir()
		_, newErr := replica.New(replica.Options{
			Config: c.Config, StateMachine: mistaken{}, PublicListener: testport.Listen(t), PeerListener: testport.Listen(t),
		})
		_, sealErr := replica.Seal(replica.SealOptions{Dir: c.DataDir(0), Config: &next, StateMachine: mistaken{}})
		_, compareErr := replica.Compare(replica.CompareOptions{Dirs: []string{c.DataDir(0)}, New: newMistaken})
		for name, failure := range map[string]any{
			"New": newErr, "Seal": sealErr, "Compare": compareErr,
			"StartApp":         failureOf(func(t testing.TB) { replicatest.StartApp(t, newMistaken, replicatest.Options{}) }),
			"CheckDeterminism": failureOf(func(t testing.TB) { replicatest.CheckDeterminism(t, newMistaken) }),
		} {
			if want := "replicatest_test.mistaken has a method Restored"; !strings.Contains(fmt.Sprint(failure), want) {
				t.Errorf("%s: got %v, want an error that contains %q", name, failure, want)
			}
		}
	})
}
