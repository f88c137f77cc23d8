package kv

import (
	"maps"
	"math/rand/v2"
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

// Read must give the same result as Apply, and must decline any operation that could change the state.
func TestReadsAnswerAsTheCommandsDo(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	words := []string{"get", "cas", "put", "delete", "k", "a", "b", "NOT_FOUND", ""}
	sm := New()
	answered := 0
	for range 20_000 {
		before := table{"k": words[random.IntN(len(words))], "a": "b"}
		op := words[random.IntN(len(words))]
		for range random.IntN(5) {
			op += " " + words[random.IntN(len(words))]
		}
		got, ok := sm.(statemachine.Reader).Read([]byte(op), before, nil)
		after := maps.Clone(before)
		want := apply(t, sm, after, op)[0]
		switch {
		case !ok:
		case string(got) != want:
			t.Fatalf("%q in state %v: Read returns %q, but Apply returns %q", op, before, got, want)
		case !maps.Equal(before, after):
			t.Fatalf("Read answered %q, but Apply changes the state from %v to %v", op, before, after)
		default:
			answered++
		}
	}
	if answered < 100 {
		t.Errorf("only %d reads were answered", answered)
	}
}
