package etcd

import (
	"bytes"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// mapState is a state that ignores timers. Creating a real store for each input would make fuzzing far slower.
type mapState map[string][]byte

func (s mapState) Prefetch([][]byte)            {}
func (s mapState) Delete(key []byte)            { delete(s, string(key)) }
func (s mapState) Size() int                    { return 0 }
func (s mapState) Limit() int                   { return 1 << 30 }
func (s mapState) SetTimer([]byte, int64) error { return nil }
func (s mapState) CancelTimer([]byte)           {}
func (s mapState) TimerAt([]byte) (int64, bool) { return 0, false }

func (s mapState) Get(key []byte) ([]byte, bool) {
	value, ok := s[string(key)]
	return value, ok
}

func (s mapState) Put(key, value []byte) bool {
	s[string(key)] = bytes.Clone(value)
	return true
}

func (s mapState) Scan([]byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(key, value []byte) bool) {
		for _, key := range slices.Sorted(maps.Keys(s)) {
			if !yield([]byte(key), s[key]) {
				return
			}
		}
	}
}

// ruledState has version 3 of the rules if its generation is not 0.
type ruledState struct {
	mapState
	generation uint64
}

func (s ruledState) Spaces() (statemachine.Spaces, uint64) { return nil, s.generation }
func (s ruledState) SpaceBytes(int) int                    { return 0 }

// Any bytes that a client sends must produce a result, and must leave a state that can be restored and swept.
func FuzzApply(f *testing.F) {
	for _, o := range goldenOps {
		f.Add(o.Encode(), events(1).Encode())
		extended := *o
		extended.Extended = true
		f.Add(extended.Encode(), request(del(everything)).Encode())
	}
	f.Add([]byte("put k v"), []byte{})
	setup := encode([]*op.Op{
		grant(1, 2), request(txn(put("a", []byte("1"), 1), put("b", nil, 0))), request(del(key("b"))),
	})
	f.Fuzz(func(t *testing.T, first, second []byte) {
		a, st, b := New().(*App), ruledState{mapState{}, uint64(op.KindOf(first) & op.ExtendedBit)}, statemachine.Batch{}
		apply := func(afterUS int64, data []byte) []byte {
			var results statemachine.Results
			b.N, b.TimeUS, b.Ops = b.N+1, b.TimeUS+afterUS, []statemachine.Op{{Data: data}}
			a.Apply(&b, st, &results)
			return results.Get(0)
		}
		for _, data := range append(slices.Clip(setup), first, second) {
			unordered, ok := a.Read(data, st, nil)
			ordered := apply(1, data)
			if _, err := op.DecodeResult(ordered); err != nil {
				t.Fatal(err)
			}
			if ok && !bytes.Equal(unordered, ordered) {
				t.Fatal("a read has a different result when it is ordered")
			}
		}
		if err := a.Restored(b.N, st); err != nil {
			t.Fatal(err)
		}
		apply(1, compact(a.meta.revision).Encode())
		for range 2*keepUS/secondUS + 1 {
			apply(secondUS, nil)
		}
		if a.meta.swept.Revision < a.meta.compacted {
			t.Fatalf("the sweep stopped at %v, before the compacted revision %d", a.meta.swept, a.meta.compacted)
		}
	})
}
