//go:build ignore

// Command till is a server whose application can be changed without changing its version, as in the correction of a
// bug. It is the key-value store with one more operation: "pay KEY" stores an amount, and returns it. The amount is the
// end of the program's name, so links with the names till-90 and till-99 are two builds that give different answers.
//
// The server imports the main module, so a build constraint excludes it from the tools.
package main

import (
	"bytes"
	"os"
	"strings"

	"github.com/pbft-go/pbft/server/pbftd"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

type till struct {
	kv.KV
	amount []byte
}

func (t *till) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for i, op := range b.Ops {
		if key, pays := bytes.CutPrefix(op.Data, []byte("pay ")); pays {
			st.Put(key, t.amount)
			r.Add(t.amount)
			continue
		}

		single := *b
		single.Ops = b.Ops[i : i+1]
		t.KV.Apply(&single, st, r)
	}
}

func main() {
	amount := os.Args[0][strings.LastIndexByte(os.Args[0], '-')+1:]
	pbftd.Main(pbftd.Application{
		Name: "till",
		New:  func() statemachine.StateMachine { return &till{amount: []byte(amount)} },
	})
}
