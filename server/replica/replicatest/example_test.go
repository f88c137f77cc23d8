//go:build !quick

package replicatest_test

import (
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// guestBook remembers who signed it last.
type guestBook struct{}

func newGuestBook() statemachine.StateMachine { return guestBook{} }

func (guestBook) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		previous, _ := st.Get([]byte("last"))
		r.AddString(fmt.Sprintf("%s follows %q", op.Caller(), previous))
		st.Put([]byte("last"), []byte(op.Caller()))
	}
}

func ExampleStartApp() {
	t := newExampleT() // In a test, use its *testing.T.
	defer t.end()

	cluster := replicatest.StartApp(t, newGuestBook, replicatest.Options{Keys: true})
	cluster.StopReplica(3) // Three of four replicas are enough.
	for _, name := range []string{"anna", "bert"} {
		result, err := cluster.Client(name).Submit(t.Context(), []byte("sign"))
		if err != nil {
			t.Fatal(err)
		}
		fmt.Printf("%s\n", result.Value)
	}
	cluster.CheckDeterminism()
	// Output:
	// anna follows ""
	// bert follows "anna"
}

func ExampleCheckDeterminism() {
	var t testing.TB = newExampleT() // In a test, use its *testing.T.

	results := replicatest.CheckDeterminism(t, newGuestBook,
		replicatest.Batch("anna", "sign"),
		replicatest.Batch("bert", "sign", "sign"),
	)
	for _, result := range results {
		fmt.Println(result)
	}
	// Output:
	// anna follows ""
	// bert follows "anna"
	// bert follows "bert"
}
