package log

import (
	"bytes"
	"strconv"
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

// FuzzApply appends arbitrary operations. Each must have one result, and the state must be the same whether
// they are applied in one batch or one at a time.
func FuzzApply(f *testing.F) {
	f.Add([]byte("a"), []byte(""))
	f.Fuzz(func(t *testing.T, first, second []byte) {
		var together, alone statemachine.Results
		a, b := table{}, table{}
		ops := []string{string(first), string(second), string(first)}
		apply(a, &together, ops...)
		for _, op := range ops {
			apply(b, &alone, op)
		}
		if together.Len() != len(ops) || alone.Len() != len(ops) {
			t.Fatalf("got %d results in one batch and %d in separate batches, want %d", together.Len(), alone.Len(), len(ops))
		}
		for i := range ops {
			if got := string(together.Get(i)); got != strconv.Itoa(i) || got != string(alone.Get(i)) {
				t.Fatalf("operation %d gives %q in a shared batch and %q alone, want its position", i, got, alone.Get(i))
			}
		}
		if !bytes.Equal(a["length"], b["length"]) || !bytes.Equal(a["chain"], b["chain"]) {
			t.Fatal("the state depends on how operations are batched")
		}
	})
}
