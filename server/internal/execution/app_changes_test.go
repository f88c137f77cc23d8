package execution

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// setter executes operations such as "a=1 b", which stores a and deletes b. It undoes one that ends with "!". A timer
// stores its own key, and sets itself again.
type setter struct{ prefix string }

func (s setter) OrderedPrefixes() []string { return []string{s.prefix} }

func (setter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, timer := range b.Timers {
		st.Put(timer.Key, []byte("fired"))
		_ = statemachine.SetTimer(st, timer.Key, b.TimeUS)
	}

	for _, op := range b.Ops {
		_ = statemachine.Atomically(st, func(st statemachine.State) error {
			for word := range strings.FieldsSeq(string(op.Data)) {
				switch key, value, isPut := strings.Cut(word, "="); {
				case word == "!":
					return errors.New("undo")
				case word == "timer":
					return statemachine.SetTimer(st, []byte(word), b.TimeUS)
				case isPut:
					st.Put([]byte(key), []byte(value))
				default:
					st.Delete([]byte(key))
				}
			}
			return nil
		})
		r.Add(nil)
	}
}

type hostedKV struct{ kv.KV }

func (*hostedKV) RunsKV() bool { return true }

func withChanges(c *Config) {
	c.RulesVersion = rules.ChangesSince
	c.HistoryBytes = 1 << 30
}

func TestTheChangesOfABatchAreItsNetEffectInTheOrderOfTheKeys(t *testing.T) {
	cfg := emitterConfig()
	cfg.RulesVersion = rules.ChangesSince
	h := newHost(t, cfg, func() statemachine.StateMachine { return setter{} })
	h.run("c", 1, "b=1 a=1 a=2 absent", "c=1 a !", "d=1 d")
	h.SaveSoon()
	h.run("c", 4, "a=2 b e=")
	for range 2 {
		wantFollowed(t, h.Engine, feed.Changes, feed.First, "1.0 aput: 2", "1.1 bput: 1", "2.0 bdelete: ", "2.1 eput: ")
		wantFollowed(t, h.Engine, feed.Events, feed.First)
		h.reload()
	}
}

// agreeable passes for kv, but claims to have executed any operation.
type agreeable struct{ hostedKV }

func (*agreeable) Apply(b *statemachine.Batch, _ statemachine.State, r *statemachine.Results) {
	for range b.Ops {
		r.AddString(`{"status":"OK"}`)
	}
}

func TestABatchWithAWriteThatCannotBeDerivedIsAGapInTheChanges(t *testing.T) {
	const put = `{"op":"put","key":"k","value":"v"}`
	l := newLab(t, &agreeable{}, withChanges)
	l.at(5_000_000, group(t, "c", 1, op{1, put}))
	l.at(6_000_000, group(t, "c", 1, op{2, put}, op{3, `{"op":"append","key":"k","value":"w"}`}))
	l.at(7_000_000, group(t, "c", 1, op{4, put}))
	wantFollowed(t, l.Engine, feed.Changes, feed.First, "1.0 kput: v", "gap to 3.0", "3.0 kput: v")
}

func TestEachKeyCountsOnceTowardsTheLimitOnTheChanges(t *testing.T) {
	l := newLab(t, setter{}, withChanges)
	l.store.Put([]byte("k"), make([]byte, 1000))

	// The second and third round meet keys that were noted before the table grew.
	var batch notebook
	batch.begin(1)
	for range 3 {
		for i := range 5000 {
			batch.note([]byte("k"), l.store)
			batch.note(fmt.Appendf(nil, "%04d", i), l.store)
		}
	}

	// This is the sum that release 0.8 compares with the limit.
	if want := (64 + 1 + 1000) + 5000*(64+4); batch.bytes() != want {
		t.Errorf("the batch counts %d bytes, want %d", batch.bytes(), want)
	}
}

func TestABatchThatKeepsRewritingALargeValueHasItsChange(t *testing.T) {
	large := make([]byte, 1<<20)
	l := newLab(t, rewriter{value: large, times: 2 * maxBatchChanges / len(large)}, withChanges)
	l.at(5_000_000, group(t, "c", 1, op{1, "k"}))
	wantFollowed(t, l.Engine, feed.Changes, feed.First, "1.0 kput: last")
}

// A rewriter stores a value many times under the key in each operation, and finally stores "last".
type rewriter struct {
	setter
	value []byte
	times int
}

func (w rewriter) Apply(b *statemachine.Batch, st statemachine.State, r *statemachine.Results) {
	for _, op := range b.Ops {
		for range w.times {
			st.Put(op.Data, w.value)
		}
		st.Put(op.Data, []byte("last"))
		r.Add(nil)
	}
}

func TestRecordingChangesAllocatesNothingForEachKey(t *testing.T) {
	l := newLab(t, setter{}, withChanges)
	var keys [][]byte
	for i := range 1000 {
		keys = append(keys, fmt.Append(nil, i))
	}

	allocations := testing.AllocsPerRun(3, func() {
		l.beginChanges(1)
		for _, key := range keys {
			l.noteWrite(key, 0)
		}
		l.endChanges()
	})
	if allocations > 5 {
		t.Errorf("recording %d keys took %v allocations", len(keys), allocations)
	}
}

func TestStoredChangesAreNoPartOfTheCertifiedHistory(t *testing.T) {
	indexed := newLab(t, setter{}, withChanges)
	plain := newLab(t, struct{ statemachine.StateMachine }{setter{}}, withChanges)
	for _, l := range []*lab{indexed, plain} {
		l.at(5_000_000, group(t, "c", 1, op{1, "a=1"}))
	}

	if indexed.frontier.Root(indexed.cfg.Cluster) != plain.frontier.Root(plain.cfg.Cluster) {
		t.Error("adding an index has changed the root of the history")
	}
	wantFollowed(t, plain.Engine, feed.Changes, feed.First, "gap to 2.0")
}

func TestWhatCannotBeMirroredIsRefusedWithTheRemedy(t *testing.T) {
	for want, l := range map[string]*lab{
		"method OrderedPrefixes": newLab(t, emitter{}, withChanges),
		`under ["a/"]`:           newLab(t, setter{prefix: "a/"}, withChanges),
		"needs rules_version 7":  newLab(t, setter{}, version2),
	} {
		if err := l.CheckMirror("a"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want an error with %q", err, want)
		}
	}
}

func TestTimersPayForTheirChanges(t *testing.T) {
	l := newLab(t, setter{}, withChanges)
	l.at(5_000_000, group(t, "c", 1, op{1, "timer"}))
	if got := l.at(6_000_000).Executed.Timers.Bytes; got != int64(len("timer")+len("fired")) {
		t.Errorf("the timer is charged %d bytes, want those of its key and value", got)
	}
	wantFollowed(t, l.Engine, feed.Changes, feed.First, "2.0 timerput: fired")
}

func collectEntries(t *testing.T, entries iter.Seq2[[]byte, []byte]) map[string]string {
	t.Helper()
	all := map[string]string{}
	last := ""
	for key, value := range entries {
		if string(key) <= last {
			t.Fatalf("the key %q follows %q", key, last)
		}
		last = string(key)
		all[last] = string(value)
	}
	return all
}

func TestTheChangesAndThePastOfKVEqualItsStates(t *testing.T) {
	forms := []string{
		"put %s %d", "put %s %d and more", "delete %[1]s", "cas %s %d 1", "get %[1]s", "put %[1]s OK", "put %[1]s",
		`{"op":"put","key":"%s","value":"%d"}`, `{"op":"delete","key":"%[1]s"}`, `{"op":"get","key":"%[1]s"}`,
		`{"op":"cas","key":"%s","old":null,"new":"%d"}`, "list %[1]s",
	}
	random := rand.New(rand.NewPCG(1, 1))
	l := newLab(t, &hostedKV{}, withChanges)
	l.EntriesAt(0, "", nil)

	copied := map[string]string{}
	states := []map[string]string{{}}
	for n := uint64(1); n <= 150; n++ {
		var ops []op
		for i := range uint64(3) {
			key := fmt.Sprintf("%c%d", 'a'+random.IntN(3), random.IntN(3))
			ops = append(ops, op{3*n + i, fmt.Sprintf(forms[random.IntN(len(forms))], key, random.IntN(2))})
		}
		l.at(5_000_000, group(t, "c", 1, ops...))
		states = append(states, collectEntries(t, l.store.Scan(nil)))

		page, _ := l.Page(feed.Changes, feed.Position{Batch: n})
		for _, change := range page.Entries {
			delete(copied, string(change.Op))
			if change.Topic == feed.Put {
				copied[string(change.Op)] = string(change.Value)
			}
		}
		if !maps.Equal(copied, states[n]) {
			t.Fatalf("after %v, the copy is %v, want %v", ops, copied, states[n])
		}

		earlier := random.Uint64N(n + 1)
		want := maps.Clone(states[earlier])
		maps.DeleteFunc(want, func(key, _ string) bool { return key < "b1" || key >= "c" })
		entries, known := l.EntriesAt(earlier, "b", []byte("b1"))
		if !known || !maps.Equal(collectEntries(t, entries), want) {
			t.Fatalf("after batch %d, the entries as of batch %d are not %v", n, earlier, want)
		}
	}

	// Once nobody asks any more, the writers stop paying.
	l.tick += pastTicks
	l.at(5_000_000, group(t, "c", 1, op{1000, "put a 1"}))
	if _, known := l.EntriesAt(150, "", nil); known || l.changes.past.bytes > 0 {
		t.Error("the past is kept for a reader that has gone")
	}
}

func TestThePastIsBounded(t *testing.T) {
	var past recentPast
	for n := range uint64(100) {
		past.add(&overwrites{n: n + 1, notes: make([]note, 1), data: make([]byte, maxPastBytes/10-noteOverhead)})
	}
	if past.bytes > maxPastBytes || past.first != 90 {
		t.Errorf("the past has %d bytes from batch %d on", past.bytes, past.first)
	}
}

func TestListingAPrefixDoesNotVisitTheRestOfTheState(t *testing.T) {
	l := newLab(t, setter{}, withChanges)
	for i := range 20_000 {
		l.store.Put(fmt.Appendf(nil, "%05d", i), nil)
	}

	// A scan of the state would build a temporary index, with an allocation for each of its parts.
	count := 0
	allocations := testing.AllocsPerRun(1, func() {
		entries, _ := l.EntriesAt(0, "1234", []byte("1234"))
		count = len(collectEntries(t, entries))
	})
	if count != 10 || allocations > 80 {
		t.Errorf("listing %d entries took %v allocations", count, allocations)
	}
}

func TestACursorIsLocatedByItsBatch(t *testing.T) {
	l := newLab(t, setter{}, withChanges)
	for n := range uint64(3) {
		l.at(5_000_000, group(t, "c", 1, op{n + 1, "a=1"}))
	}
	l.history.dropOldest()

	own := l.CursorAfter(2).Stamp
	otherEra := feed.Stamp{Era: own.Era + 1, TimeUS: own.TimeUS}
	for _, test := range []struct {
		seen  uint64
		stamp feed.Stamp
		want  feed.Standing
	}{
		{2, own, feed.Within}, {2, feed.Stamp{Era: own.Era}, feed.Within}, {2, otherEra, feed.Foreign},
		{3, own, feed.Foreign}, {4, own, feed.Foreign}, {4, feed.Stamp{}, feed.Within},
		{1, own, feed.Within}, {1, otherEra, feed.Trimmed},
	} {
		cursor := feed.Cursor{Position: feed.Position{Batch: test.seen + 1}, Stamp: test.stamp}
		if got := l.Locate(cursor); got != test.want {
			t.Errorf("%v has the standing %d, want %d", cursor, got, test.want)
		}
	}
}
