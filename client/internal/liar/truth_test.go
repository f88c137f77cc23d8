//go:build !quick

package liar_test

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

const (
	countOp = "count" // countOp reads the number of writes so far. Any other operation is a write.
	copied  = "in/"   // copied is the prefix of the keys that mirrors copy, and of the topics that are followed.
)

// A register is an application that numbers its writes. All replicas share one, which keeps the true history for the
// test, and judges what callers have been told.
type register struct {
	mu       sync.Mutex
	history  []fact
	answered int // answered is the highest count that any call has returned. No later read may be older.
}

// A fact is an executed write. Its result is its position in the history, counting from 1.
type fact struct {
	batch      uint64
	client, op string
}

// application returns the state machine for a replica, which is the register, or one that pbftd runs.
func application(cfg *config.Config, g *register) statemachine.StateMachine {
	switch cfg.StateMachine {
	case "kv":
		return &kv.WithPast{}
	case "program":
		return nil // The replica then takes the built-in one.
	}
	return g
}

func falsehood(format string, args ...any) error { return fmt.Errorf("FALSE: "+format, args...) }

func (*register) OrderedPrefixes() []string { return []string{copied} }

// keyOf returns the key that a write sets, which is also the topic of its event.
func keyOf(count int) string { return fmt.Sprint([]string{copied, "out/"}[count/3%2], count%7) }

func countIn(st statemachine.View, key string) (int, bool) {
	value, ok := st.Get([]byte(key))
	count, _ := strconv.Atoi(string(value))
	return count, ok
}

func (g *register) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	g.mu.Lock()
	defer g.mu.Unlock()

	count, _ := countIn(st, countOp)
	for _, op := range b.Ops {
		if string(op.Data) == countOp { // A read is ordered if the replicas do not agree on it.
			r.Add(fmt.Append(nil, count))
			continue
		}

		if count == len(g.history) {
			g.history = append(g.history, fact{batch: b.N, client: op.Client, op: string(op.Data)})
		}
		count++
		text := fmt.Append(nil, count)
		for _, key := range []string{countOp, fmt.Sprint("at/", b.N), keyOf(count)} {
			st.Put([]byte(key), text)
		}
		statemachine.Emit(st, keyOf(count), text)
		r.Add(text)
	}
}

// Read returns the number under a key. It takes any key, so that a liar can get the answer to a wrong question signed.
func (*register) Read(op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	count, _ := countIn(st, string(op))
	return fmt.Append(b, count), true
}

func (*register) ReadAt(n uint64, op []byte, st statemachine.View, b []byte) ([]byte, bool) {
	count, found := 0, false
	for ; n > 0 && !found; n-- {
		count, found = countIn(st, fmt.Sprint("at/", n))
	}
	return fmt.Append(b, count), string(op) == countOp
}

func (g *register) facts() []fact {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.history
}

// countAt returns the number of writes up to the end of a batch.
func (g *register) countAt(batch uint64) int {
	return len(slices.DeleteFunc(slices.Clone(g.facts()), func(f fact) bool { return f.batch > batch }))
}

// note records that a caller has been told a count, and returns the highest such count.
func (g *register) note(count int) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.answered = max(g.answered, count)
	return g.answered
}

// floor returns the least count that a read may return if it begins now.
func (g *register) floor() int { return g.note(0) }

// checkWrite checks that op has been executed exactly once, in the given batch and with the given result.
func (g *register) checkWrite(op string, batch uint64, result string) error {
	var executions []string
	for i, f := range g.facts() {
		if f.op == op {
			executions = append(executions, fmt.Sprintf("%d in batch %d", i+1, f.batch))
			g.note(i + 1)
		}
	}

	if got := fmt.Sprintf("%s in batch %d", result, batch); !slices.Equal(executions, []string{got}) {
		return falsehood("%q has returned %.80q, but its executions are %q", op, got, executions)
	}
	return nil
}

// checkRead makes a read, and checks that it is linearizable.
func (g *register) checkRead(read func() (string, error)) error {
	least := g.floor()
	result, err := read()
	if err != nil {
		return err
	}

	count, err := strconv.Atoi(result)
	if most := len(g.facts()); err != nil || count < least || count > most {
		return falsehood("a read has returned %.80q, want %d to %d", result, least, most)
	}
	g.note(count)
	return nil
}

// checkSnapshot checks the result of a read that names its batch.
func (g *register) checkSnapshot(batch uint64, result string) error {
	if want := g.countAt(batch); result != strconv.Itoa(want) {
		return falsehood("a read as of batch %d has returned %.80q, want %d", batch, result, want)
	}
	return nil
}

// An item is a part of a feed or of a mirror, as the loaders write it. An event has its topic in Key.
type item struct {
	Type               string
	Position           string
	Client, Op, Result string
	Key, Value, Reason string
	Batch              uint64
}

// A follower checks the items of a feed or a mirror, from their beginning.
type follower struct {
	truth   *register
	sealed  *atomic.Bool // sealed is set once a mirror has a reason to begin afresh.
	least   int          // least is the count that a copy must have reached.
	entries map[string]string
	seen    atomic.Int64 // seen is the number of writes that the items so far account for.
}

func (f *follower) check(x item) error {
	seen := int(f.seen.Load())
	facts := f.truth.facts()

	switch x.Type {
	case "entry":
		if x.Op == countOp {
			return nil
		}
		got := fact{batch: batchOf(x.Position), client: x.Client, op: x.Op}
		if seen >= len(facts) || got != facts[seen] || x.Result != strconv.Itoa(seen+1) {
			return falsehood("entry %d of the log is %+v", seen+1, x)
		}
		seen++
	case "event":
		seen = nextEvent(seen)
		if seen > len(facts) || x.Key != keyOf(seen) || x.Value != strconv.Itoa(seen) {
			return falsehood("the event of write %d is %+v", seen, x)
		}
		seen = nextEvent(seen) - 1
	case "reset":
		first := f.entries == nil && x.Reason == "new"
		if !first && (x.Reason != "other_history" || !f.sealed.Load()) {
			return falsehood("nothing has given the mirror the reason %q to begin afresh", x.Reason)
		}
		f.entries = map[string]string{}
	case "put":
		f.entries[x.Key] = x.Value
	case "synced":
		seen = f.truth.countAt(x.Batch)
		if want := entriesAfter(seen); seen < f.least || !maps.Equal(f.entries, want) {
			return falsehood("the copy at batch %d is %+v, want %v and at least %d writes", x.Batch, f.entries, want, f.least)
		}
		f.least = seen
	default:
		return falsehood("nothing has caused the item %+v", x)
	}

	f.seen.Store(int64(seen))
	return nil
}

// batchOf returns the batch of a position, such as 12.3.
func batchOf(position string) uint64 {
	text, _, _ := strings.Cut(position, ".")
	batch, _ := strconv.ParseUint(text, 10, 64) // No write is in batch 0.
	return batch
}

// nextEvent returns the first write after the given one whose topic is followed.
func nextEvent(count int) int {
	for count++; !strings.HasPrefix(keyOf(count), copied); {
		count++
	}
	return count
}

// entriesAfter returns what a mirror holds after a number of writes.
func entriesAfter(writes int) map[string]string {
	entries := map[string]string{}
	for count := nextEvent(0); count <= writes; count = nextEvent(count) {
		entries[keyOf(count)] = strconv.Itoa(count)
	}
	return entries
}
