package kv

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/server/statemachine"
)

// plainState is a State without a limit.
type plainState map[string]string

func (plainState) Prefetch([][]byte)   {}
func (s plainState) Delete(key []byte) { delete(s, string(key)) }

func (s plainState) Get(key []byte) ([]byte, bool) {
	value, ok := s[string(key)]
	return []byte(value), ok
}

func (s plainState) Put(key, value []byte) bool {
	s[string(key)] = string(value)
	return true
}

func applyAt(kv *WithPast, st plainState, n uint64, commands ...string) {
	b := statemachine.Batch{N: n}
	for _, c := range commands {
		b.Ops = append(b.Ops, statemachine.Op{Data: []byte(c)})
	}
	kv.Apply(&b, st, new(statemachine.Results))
}

func TestReadAtReturnsTheEarlierResultOrNothing(t *testing.T) {
	rnd, kv, st := rand.New(rand.NewPCG(1, 2)), new(WithPast), plainState{}
	states, answered := []plainState{{}}, 0
	for n := uint64(1); n < 4*recentBatches; n++ {
		var commands []string
		for range rnd.IntN(4) { // Apply is not called for an empty batch.
			format := []string{"put k%d %[2]d", "delete k%[1]d", "cas k%d %d 1", "get k%[1]d"}[rnd.IntN(4)]
			commands = append(commands, fmt.Sprintf(format, rnd.IntN(3), rnd.IntN(3)))
		}
		if commands != nil {
			applyAt(kv, st, n, commands...)
		}
		states = append(states, maps.Clone(st))
		at, op := n-min(n, rnd.Uint64N(3*recentBatches)), fmt.Appendf(nil, "get k%d", rnd.IntN(3))
		got, ok := kv.ReadAt(at, op, st, nil)
		want, _ := kv.Read(op, states[at], nil)
		if ok && string(got) != string(want) || !ok && at > 50 && n-at < recentBatches {
			t.Fatalf("after batch %d, %q as of %d gives %q, %v; want %q", n, op, at, got, ok, want)
		}
		if ok {
			answered++
		}
	}
	if answered == 0 || answered == len(states)-1 {
		t.Fatalf("%d of %d reads were answered, want some but not all", answered, len(states)-1)
	}
}

func TestThePastIsBoundedAndEndsWithARestore(t *testing.T) {
	kv, st := new(WithPast), plainState{}
	for i := range 2 * maxWatched {
		kv.ReadAt(0, fmt.Appendf(nil, "get k%d", i), st, nil)
	}
	for n := range uint64(20) {
		applyAt(kv, st, 1+n, "put k0 "+strings.Repeat("v", 1<<20))
	}
	if len(kv.past.watched) > maxWatched || kv.past.bytes > maxPastBytes {
		t.Errorf("%d keys are watched with %d bytes, which exceeds the limits", len(kv.past.watched), kv.past.bytes)
	}
	applyAt(kv, st, 2*watchBatches, "get k0")
	if len(kv.past.watched) > 0 || kv.past.bytes > 0 {
		t.Errorf("long after the last read, %d keys are watched, with %d bytes", len(kv.past.watched), kv.past.bytes)
	}
	kv.ReadAt(2*watchBatches, []byte("get k0"), st, nil)
	if err := kv.Restored(3*watchBatches, plainState{}); err != nil {
		t.Fatal(err)
	}
	if got, ok := kv.ReadAt(2*watchBatches, []byte("get k0"), plainState{}, nil); ok {
		t.Errorf("a read as of a batch before the restore returned %.20q, want no answer", got)
	}
}
