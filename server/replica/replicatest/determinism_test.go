//go:build !quick

package replicatest_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/pbft-go/pbft/server/replica/replicatest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// faulty stores each operation under its own text, and misbehaves in some of them.
type faulty struct {
	seen     int    // seen is a cache that is never rebuilt.
	retained []byte // retained is a slice of an earlier batch.
	shared   *atomic.Int64
}

func (a *faulty) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		st.Put(op.Data, op.Data)
		result := "OK"
		switch string(op.Data) {
		case "map":
			st.Put([]byte("zebra"), mapOrder())
			st.Put([]byte("aardvark"), mapOrder())
		case "cache":
			st.Put([]byte("seen"), fmt.Append(nil, a.seen))
		case "retain":
			a.retained = op.Data
			st.Put([]byte("kept"), op.Data)
		case "recall":
			kept, _ := st.Get([]byte("kept"))
			if a.retained != nil {
				kept = a.retained
			}
			result = string(kept)
		case "delete":
			if a.shared.Add(1) == 5 {
				st.Delete([]byte("first"))
			}
		case "timer":
			_ = statemachine.SetTimer(st, []byte("alarm"), a.shared.Add(1))
		case "event":
			statemachine.Emit(st, "count", fmt.Append(nil, a.shared.Add(1)))
		case "undone":
			_ = statemachine.Atomically(st, func(st statemachine.State) error {
				st.Put([]byte("scratch"), mapOrder())
				statemachine.Emit(st, "scratch", mapOrder())
				return statemachine.ErrFull
			})
		case "panic":
			panic("boom")
		case "mute":
			continue
		}
		a.seen++
		r.AddString(result)
	}
}

// mapOrder returns the keys of many maps in their order of iteration. A single map would too often repeat its order.
func mapOrder() (keys []byte) {
	for range 32 {
		for key := range map[byte]bool{0: true, 1: true, 2: true, 3: true, 4: true, 5: true, 6: true, 7: true} {
			keys = append(keys, key)
		}
	}
	return keys
}

// failure is a testing.TB that records the first fatal error instead of failing.
type failure struct {
	testing.TB
	text string
}

func (f *failure) Fatal(args ...any) {
	f.text = fmt.Sprint(args...)
	runtime.Goexit()
}

func (f *failure) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

func TestCheckDeterminismNamesTheFirstDifference(t *testing.T) {
	for op, want := range map[string][]string{
		"harmless": nil,
		"undone":   nil,
		"map":      {"batch 3 is the first", `key "zebra" differs`, `request 1 of client "north", "map"`},
		"cache":    {"batch 3 is the first", `key "seen" differs`, `this server: "4"`, "restored after batch"},
		"recall":   {"batch 3 is the first", `the result differs for request 1`, "restored after batch"},
		"delete":   {`key "first" differs`, "this server: unchanged", "deleted"},
		"timer":    {`timer "alarm" differs`},
		"event":    {"event 0 of the batch differs", `"count"`},
		"panic":    {"the application fails in batch 3: it panicked: boom (at ", "determinism_test.go:"},
		"mute":     {"gave 2 results for 3 operations"},
	} {
		shared := new(atomic.Int64)
		expectFailure(t, op, want, func(f testing.TB) {
			replicatest.CheckDeterminism(f, func() statemachine.StateMachine { return &faulty{shared: shared} },
				replicatest.Batch("north", "first", "retain"), replicatest.Batch("south", "second"),
				replicatest.Batch("north", "before", op, "after"), replicatest.Batch("north", "last"))
		})
	}
}

// expectFailure checks that a test fails with a report that contains all of want, or that it passes if want is nil.
func expectFailure(t *testing.T, name string, want []string, test func(testing.TB)) {
	t.Helper()
	f, done := &failure{TB: t}, make(chan struct{})
	go func() {
		defer close(done)
		test(f)
	}()
	<-done
	if want == nil && f.text != "" {
		t.Errorf("%s: unexpected failure: %s", name, f.text)
	}
	for _, part := range want {
		if !strings.Contains(f.text, part) {
			t.Errorf("%s: the report does not contain %q:\n%s", name, part, f.text)
		}
	}
}

// greeter answers each operation with its caller's name, and misbehaves in some reads.
type greeter struct{}

func (greeter) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		r.AddString(op.Caller())
	}
}

func (greeter) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	switch string(op) {
	case "wrong":
		return append(b, "nobody"...), true
	case "write":
		return append(b, "ignored"...), false
	case "panic":
		return b[:len(op)], true
	}
	return append(b, statemachine.CallerOf(st)...), true
}

func TestCheckDeterminismComparesReadsWithApply(t *testing.T) {
	for op, want := range map[string][]string{
		"right": nil,
		"write": nil,
		"wrong": {`after batch 1, the read "wrong" of client "north/1"`, `"nobody"`, `: "north"`},
		"panic": {`the read "panic"`, "out of range", "determinism_test.go:"},
	} {
		expectFailure(t, op, want, func(f testing.TB) {
			replicatest.CheckDeterminism(f, func() statemachine.StateMachine { return greeter{} },
				replicatest.Batch("north/1", "right", op))
		})
	}
}

func TestAClusterWithoutBatchesDoesNotPassTheCheck(t *testing.T) {
	expectFailure(t, "no batches", []string{"there is nothing to check"}, func(f testing.TB) {
		newApp := func() statemachine.StateMachine { return greeter{} }
		replicatest.StartApp(f, newApp, replicatest.Options{Replicas: 1}).CheckDeterminism()
	})
}
