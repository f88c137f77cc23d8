package execution

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

var testCluster = crypto.ClusterID{1}

func text(size int) string { return strings.Repeat("v", size) }

// contents lists the entries and timers of a store.
func contents(st *Store) string {
	var b strings.Builder
	for key, value := range statemachine.Scan(st, nil) {
		fmt.Fprintf(&b, "%s=%s ", key, value)
	}
	for key, atUS := range st.Timers() {
		fmt.Fprintf(&b, "%s@%d ", key, atUS)
	}
	return b.String()
}

func TestScanIsSortedWhateverTheHistoryOfTheStore(t *testing.T) {
	st, want := NewStore(testCluster), map[string]string{}
	r := rand.New(rand.NewPCG(1, 2))
	for i := range 3000 {
		key := fmt.Sprint("ab"[i%2:i%2+1], r.IntN(500))
		if r.IntN(4) == 0 {
			st.Delete([]byte(key))
			delete(want, key)
			continue
		}
		want[key] = text(r.IntN(2 * merkle.MaxInline))
		st.Put([]byte(key), []byte(want[key]))
	}
	_ = st.SetTimer([]byte("a timer"), 1)
	st.SetMark([]byte("a system entry"), nil)
	maps.DeleteFunc(want, func(key, _ string) bool { return key[0] != 'a' })
	var keys []string
	for key, value := range statemachine.Scan(st, []byte("a")) {
		keys = append(keys, string(key))
		if string(value) != want[string(key)] {
			t.Errorf("%s has a value of %d bytes, want %d", key, len(value), len(want[string(key)]))
		}
	}
	if !slices.Equal(keys, slices.Sorted(maps.Keys(want))) {
		t.Errorf("the scan returned the keys %q, want all keys with the prefix, in order", keys)
	}
}

func TestTheBodyOfAScanMayWrite(t *testing.T) {
	st := NewStore(testCluster)
	for _, key := range []string{"a", "b", "c"} {
		st.Put([]byte(key), []byte("old"))
	}
	var seen []string
	for key, value := range statemachine.Scan(st, nil) {
		st.Put(key, []byte("own"))
		st.Delete([]byte("b"))
		st.Put([]byte("bb"), nil)
		st.Put([]byte("c"), []byte("new"))
		seen = append(seen, fmt.Sprintf("%s=%s", key, value))
	}
	if want := []string{"a=old", "c=new"}; !slices.Equal(seen, want) {
		t.Errorf("the scan saw %q, want %q", seen, want)
	}
}

var errFailed = errors.New("failed")

// scribble makes random changes to st, some of them in nested calls of Atomically. It checks that each call that fails
// leaves store, which holds st's data, as it was.
func scribble(t *testing.T, r *rand.Rand, store *Store, st statemachine.State, depth int) {
	for range 6 {
		key := fmt.Append(nil, r.IntN(8))
		switch r.IntN(6) {
		case 0:
			st.Delete(key)
		case 1:
			_ = statemachine.SetTimer(st, key, r.Int64N(100))
		case 2:
			statemachine.CancelTimer(st, key)
		case 3:
			st.Put(key, bytes.Repeat(key, r.IntN(2*merkle.MaxInline)))
		default:
			if depth == 0 {
				continue
			}
			before, size := contents(store), store.Size()
			err := statemachine.Atomically(st, func(st statemachine.State) error {
				scribble(t, r, store, st, depth-1)
				return []error{nil, errFailed}[r.IntN(2)]
			})
			if err != nil && (contents(store) != before || store.Size() != size) {
				t.Fatalf("after %q the state is\n%s\nwant\n%s", err, contents(store), before)
			}
		}
	}
}

// plainState hides the Undoer interface of a store, so that Atomically has to record the changes itself.
type plainState struct {
	statemachine.State
	statemachine.Scheduler
}

func TestAFailedOperationLeavesNoTrace(t *testing.T) {
	native, plain := NewStore(testCluster), NewStore(testCluster)
	for store, st := range map[*Store]statemachine.State{native: native, plain: plainState{plain, plain}} {
		store.SetLimit(1200)
		r := rand.New(rand.NewPCG(3, 4))
		for range 12 {
			snapshot := store.Checkpoint()
			scribble(t, r, store, st, 2)
			snapshot.Release()
		}
	}
	if native.Root() != plain.Root() || native.Size() == 0 {
		t.Errorf("the store's own undo and the recorder leave different or empty states:\n%s\nand\n%s",
			contents(native), contents(plain))
	}
}

func TestARefusedPutFailsOnlyTheInnermostOperation(t *testing.T) {
	st := NewStore(testCluster)
	st.SetLimit(100)
	var inner error
	outer := statemachine.Atomically(st, func(st statemachine.State) error {
		st.Put([]byte("outer"), nil)
		inner = statemachine.Atomically(st, func(st statemachine.State) error {
			st.Put([]byte("inner"), nil)
			st.Put([]byte("large"), []byte(text(100)))
			return nil
		})
		return nil
	})
	if !errors.Is(inner, statemachine.ErrFull) || outer != nil || contents(st) != "outer= " {
		t.Errorf("the inner and outer calls return %v and %v and leave %q, want ErrFull, nil and the outer key",
			inner, outer, contents(st))
	}
}

func TestUndoNeedsNoRoomAndSurvivesAPanic(t *testing.T) {
	st := NewStore(testCluster)
	st.Put([]byte("key"), []byte(text(1000)))
	_ = st.SetTimer([]byte("key"), 5)
	st.SetLimit(10) // An administrator has lowered the limit.
	root := st.Root()
	defer func() {
		used, limit := statemachine.Size(st)
		if recover() == nil || st.Root() != root || used != 1011+19 || limit != 10 {
			t.Errorf("want a panic and an unchanged state, but the state has %d of %d bytes: %.40s", used, limit, contents(st))
		}
	}()
	_ = statemachine.Atomically(st, func(st statemachine.State) error {
		st.Delete([]byte("key"))
		statemachine.CancelTimer(st, []byte("key"))
		panic("half-way")
	})
}
