package replay

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution"
	"github.com/pbft-go/pbft/server/internal/apps"
	"github.com/pbft-go/pbft/server/internal/storage"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
	"github.com/pbft-go/pbft/server/statemachine/log"
)

func textBatch(n uint64, ops ...string) *statemachine.Batch {
	b := &statemachine.Batch{N: n}
	for _, op := range ops {
		b.Ops = append(b.Ops, statemachine.Op{Data: []byte(op)})
	}
	return b
}

func putsOf(count, size int) (ops []string) {
	for i := range count {
		ops = append(ops, fmt.Sprintf("put %08d %s", i, strings.Repeat("v", size)))
	}
	return ops
}

func newRecorder(sm statemachine.StateMachine, limit int) *Recorder {
	return NewRecorder(apps.NewHost(sm, nil), limit)
}

// noApplication is an application whose operations have no effect and empty results.
type noApplication struct{}

func (noApplication) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.Add(nil)
	}
}

// outcomeOf applies a batch to an empty state that is limited to 4 KiB, and returns the state's root and the results.
func outcomeOf(sm statemachine.StateMachine, b *statemachine.Batch) string {
	st, r := execution.NewStore(crypto.ClusterID{}), &statemachine.Results{}
	st.SetLimit(4 << 10)
	sm.Apply(b, st, r)
	outcome := st.Root().Hex()
	for i := range r.Len() {
		outcome += fmt.Sprintf(" %q", r.Get(i))
	}
	return outcome
}

func TestEffectsRepeatABatchWithoutItsApplication(t *testing.T) {
	b := textBatch(1, "put a 1", "put b ", "put c "+strings.Repeat("x", 300), "put full "+strings.Repeat("x", 5000),
		"get a", "get a", "cas a 1 2", "delete b", "delete b", "nonsense", "")
	for _, sm := range []statemachine.StateMachine{kv.New(), log.Log{}} {
		first, second := newRecorder(sm, 1<<30), newRecorder(noApplication{}, 0)
		want := outcomeOf(first, b)
		second.Load(first.effects, 0)
		if got := outcomeOf(second, b); got != want {
			t.Errorf("the effects of %T gave\n%s\nwant\n%s", sm, got, want)
		}
	}
}

func TestEffectsWithWideEntriesAreRepeated(t *testing.T) {
	c := newRecorder(noApplication{}, 0)
	c.Load([]storage.Effects{{N: 1,
		Data: []byte("\x01\x00\x00\x00\x01a\x00\x00\x00\x011" + "\x01\x00\x00\x00\x01b\x00\x00\x00\x012" +
			"\x02\x00\x00\x00\x01a\x00\x00\x00\x00" + strings.Repeat("\x03\x00\x00\x00\x00\x00\x00\x00\x02OK", 3))}}, 0)
	b := textBatch(1, "put a 1", "put b 2", "delete a")
	if got, want := outcomeOf(c, b), outcomeOf(kv.New(), b); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestEffectsDoNotCopyWhatTheBatchHas(t *testing.T) {
	c := newRecorder(kv.New(), 1<<30)
	c.Apply(textBatch(1, putsOf(100, 4096)...), execution.NewStore(crypto.ClusterID{}), &statemachine.Results{})
	if c.size == 0 || c.size > 100*14 {
		t.Errorf("the effects of 100 puts with keys of 8 bytes take %d bytes, want at most 14 for each", c.size)
	}
}

func TestEffectsBeyondTheLimitAreDroppedWhole(t *testing.T) {
	c := newRecorder(kv.New(), 100)
	outcomeOf(c, textBatch(1, putsOf(2, 1)...))
	outcomeOf(c, textBatch(2, putsOf(20, 1)...))
	if len(c.effects) != 1 || c.fresh < 200 {
		t.Errorf("%d batches are kept and %d bytes count towards a save, want 1 and at least 200", len(c.effects), c.fresh)
	}
}

func FuzzEffects(f *testing.F) {
	b, c := textBatch(1, "put a 1", "delete a"), newRecorder(kv.New(), 1<<30)
	outcomeOf(c, b)
	f.Add(c.effects[0].Data)
	f.Add([]byte{effectPutTail, 0, 2, 0})
	f.Add([]byte{effectPutTail, 0, 0, 8})
	f.Add([]byte{effectResults, 0, 3})
	f.Add([]byte{effectPut, 1})
	st := execution.NewStore(crypto.ClusterID{})
	f.Fuzz(func(t *testing.T, data []byte) {
		var r statemachine.Results
		for in := (effectsReader{rest: data}); len(in.rest) > 0 && in.repeatEntry(b.Ops, st, &r); {
			if r.Len() > len(b.Ops)+len(data) {
				t.Fatalf("%d bytes gave %d results", len(data), r.Len())
			}
		}
	})
}

// BenchmarkRecording applies batches of 500 puts with and without recording them.
func BenchmarkRecording(b *testing.B) {
	for _, size := range []int{100, 4096} {
		for _, record := range []bool{false, true} {
			b.Run(fmt.Sprintf("size=%d/record=%t", size, record), func(b *testing.B) {
				c, batch := newRecorder(kv.New(), 1<<30), textBatch(0, putsOf(500, size)...)
				var sm statemachine.StateMachine = c.Host
				if record {
					sm = c
				}
				st, r := execution.NewStore(crypto.ClusterID{}), &statemachine.Results{}
				b.ReportAllocs()
				for b.Loop() {
					batch.N++
					if batch.N%32 == 0 {
						c.Release(batch.N)
					}
					r.Reset()
					sm.Apply(batch, st, r)
				}
			})
		}
	}
}
