package execution

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// damagedHost returns a host that has every kind of data on its disk, for a test to damage.
func damagedHost(t *testing.T) *host {
	h, _ := quietHost(t, nil)
	h.run("a", 0, "put k1 short", "put "+crowded()[0]+" "+text(300), "put "+crowded()[1]+" "+text(400))
	h.run("b", 0, "put k2 short", "get k1")
	return h
}

// TestDamagedEntriesAreNotLoaded corrupts each entry on disk, and expects an error that names the damaged part.
// TestADamagedRowIsNotLoaded does the same for the table that the older layout lacks.
func TestDamagedEntriesAreNotLoaded(t *testing.T) {
	h := damagedHost(t)
	h.useLayout3()
	type entry struct{ key, value []byte }
	var entries []entry
	if err := h.db.Scan([]byte{0}, []byte{255}, func(key, value []byte) error {
		entries = append(entries, entry{bytes.Clone(key), bytes.Clone(value)})
		return nil
	}); err != nil {
		t.Fatal(err)
	}
	names := map[byte]string{
		tableBuckets: "application", tableValues: "application", tableClients: "client", tablePages: "client",
		tableHistory: "history", tableBodies: "history", tableOutputs: "history", tableLinks: "history", tablePosition: "",
	}
	seen := map[byte]bool{}
	for _, e := range entries {
		// Either delete the entry (place -1) or change one of its bytes.
		places := []int{-1}
		for at := len(e.value) / 12; at < len(e.value); at += 1 + len(e.value)/12 {
			places = append(places, at)
		}
		if !longtest.Enabled() && len(places) > 4 {
			places = []int{-1, places[1], places[len(places)/2], places[len(places)-1]}
		}
		for _, at := range places {
			if e.key[0] == tableHistory && at >= 0 && at < 16 {
				continue // No digest covers the view and the time; only Pebble's checksums protect them.
			}
			change := func(s Save) error { return s.Delete(e.key) }
			if at >= 0 {
				value := bytes.Clone(e.value)
				value[at] ^= 1 << (at % 8)
				change = func(s Save) error { return s.Put(e.key, value) }
			}
			if e.key[0] == tablePosition && at < 0 {
				continue // Without a position there is no state at all.
			}
			if (e.key[0] == tableOutputs || e.key[0] == tableLinks) && at < 0 || bytes.Equal(e.key, inventoryKey) {
				continue // An earlier release has not saved these either.
			}
			db := h.altered(change)
			_, _, err := Open(h.cfg, kv.New(), db)
			_, inspected := Inspect(h.cfg, db)
			if inspected == nil {
				t.Fatalf("key %x: a change to byte %d of %d went undetected", e.key, at, len(e.value))
			}
			isHistory := names[e.key[0]] == "history"
			if err == nil && !isHistory {
				t.Fatalf("key %x: the state loaded despite a change to byte %d of %d", e.key, at, len(e.value))
			}
			want := ErrDamaged
			if isHistory {
				want = ErrHistory
			}
			if names[e.key[0]] != "" && !errors.Is(inspected, want) || !strings.Contains(inspected.Error(), names[e.key[0]]) {
				t.Fatalf("key %x, byte %d of %d: got %v, want an error that names the damaged part",
					e.key, at, len(e.value), inspected)
			}
			seen[e.key[0]] = true
			closed(t, db)
		}
	}
	if len(seen) != len(names) {
		t.Fatalf("the test damaged only the tables %v, want all of them", seen)
	}
}

// altered returns a copy of the host's database with one change applied.
func (h *host) altered(change func(s Save) error) *state.DB {
	h.t.Helper()
	db, err := state.Open(state.Options{FS: h.fs.CrashClone(vfs.CrashCloneCfg{}), Dir: "db", Small: true})
	if err != nil {
		h.t.Fatal(err)
	}
	s, err := db.NewSave()
	if err == nil {
		err = errors.Join(change(s), s.Commit())
	}
	if err != nil {
		h.t.Fatal(err)
	}
	return db
}

func TestUnexpectedEntriesAreNotLoaded(t *testing.T) {
	h := damagedHost(t)
	h.useLayout3()
	for name, change := range map[string]func(s Save) error{
		"application: bucket 77": func(s Save) error {
			return s.Put(append(bucketKey(tableValues, 77), digestOf(text(999))...), []byte(text(999)))
		},
		"long values for bucket 78": func(s Save) error {
			return s.Put(append(bucketKey(tableValues, 78), digestOf(text(999))...), []byte(text(999)))
		},
		"application's state after batch": func(s Save) error {
			return s.Put(bucketKey(tableBuckets, 3), crypto.AppendString(crypto.AppendString(nil, "k"), "v"))
		},
		"page 0 of entry 99":           func(s Save) error { return s.Put(pageKey(nil, 99, 0), nil) },
		"entry 99 of the client table": func(s Save) error { return s.Put(keyOf(nil, tableClients, 99), nil) },
	} {
		db := h.altered(change)
		if _, _, err := Open(h.cfg, kv.New(), db); !errors.Is(err, ErrDamaged) || !strings.Contains(err.Error(), name) {
			t.Fatalf("want a damage error with %s, got %v", name, err)
		}
		closed(t, db)
	}
}

func digestOf(value string) []byte {
	d := testCluster.ValueDigest([]byte(value))
	return d[:]
}

func TestASavedStateOfAnotherClusterOrConfigurationIsRefused(t *testing.T) {
	h := damagedHost(t)
	for want, edit := range map[string]func(c *Config){
		"cluster":       func(c *Config) { c.Cluster[5] ^= 1 },
		"client window": func(c *Config) { c.ClientWindow = 64 },
		"2 clients":     func(c *Config) { c.MaxClients = 1 },
	} {
		cfg := h.cfg
		edit(&cfg)
		if _, _, err := Open(cfg, kv.New(), h.db); err == nil ||
			!strings.Contains(err.Error(), want) || errors.Is(err, ErrDamaged) {
			t.Fatalf("want a configuration error with %s, got %v", want, err)
		}
	}
}

// TestADamagedBatchIsLeftOut checks that a replica keeps running and serving the other batches if an old one is lost.
func TestADamagedBatchIsLeftOut(t *testing.T) {
	h := damagedHost(t)
	var lost []error
	h.cfg.Lost = func(err error) { lost = append(lost, err) }
	db := h.altered(func(s Save) error { return s.Delete(keyOf(nil, tableBodies, 1)) })
	defer closed(t, db)
	e, _, err := Open(h.cfg, kv.New(), db)
	if err != nil {
		t.Fatal(err)
	}
	if log := e.Log(1, 10); len(log) != 1 || log[0].Header.N != 2 {
		t.Fatalf("the log has %d batches, want only batch 2", len(log))
	}
	if page := e.Dump(1, 1<<20); page.Begin != 2 || page.End != 3 {
		t.Errorf("the dump covers batches [%d, %d), want [2, 3)", page.Begin, page.End)
	}
	if p := e.TakeSave(); p != nil || len(lost) != 2 || !errors.Is(lost[0], ErrHistory) {
		t.Errorf("got the save %+v and the losses %v, want no save and two ErrHistory reports", p, lost)
	}
}

// refuser is an application that rejects every restored state except the empty one.
type refuser struct {
	statemachine.StateMachine
	restored []uint64
}

func (r *refuser) Restored(n uint64, st statemachine.State) error {
	r.restored = append(r.restored, n)
	if _, ok := st.Get([]byte("k1")); ok != (n > 0) {
		return fmt.Errorf("k1 at %d: %v", n, ok)
	}
	if n > 0 {
		return errors.New("too old for it")
	}
	return nil
}

func TestTheApplicationIsToldOfTheLoadedState(t *testing.T) {
	h := damagedHost(t)
	sm := &refuser{StateMachine: kv.New()}
	if _, _, err := Open(h.cfg, sm, h.db); err == nil || !strings.Contains(err.Error(), "too old for it") ||
		!slices.Equal(sm.restored, []uint64{2}) {
		t.Fatalf("got error %v after calls to Restored for %v, want the application's refusal of state 2", err, sm.restored)
	}
}

// opened opens a second engine on the database of h.
func opened(t *testing.T, h *host) *Engine {
	t.Helper()
	e, _, err := Open(h.cfg, kv.New(), h.db)
	if err != nil {
		t.Fatal(err)
	}
	return e
}

func TestADataDirectoryCanBeInspectedOffline(t *testing.T) {
	h := newHost(t, persistConfig(), newKV)
	if s, err := Inspect(h.cfg, h.db); err != nil || !reflect.DeepEqual(s, Summary{}) {
		t.Fatalf("inspecting an empty database: got %+v and error %v, want an empty summary", s, err)
	}
	if page := opened(t, h).Dump(1, 100); page.Entries != nil || page.Next != 0 {
		t.Fatalf("dumping an empty database: got %+v, want an empty page", page)
	}
	for i := range 20 {
		h.run("a", uint64(10*i), "put k"+fmt.Sprint(i%5)+" "+text(300), "get k1", "delete k9")
	}
	h.execute(h.batch(false, group(t, "a", 1, op{1000, "get k1"}))) // This batch is not saved.
	s, err := Inspect(h.cfg, h.db)
	if want := (Summary{
		N: 20, State: s.State, Keys: 5, KeyBytes: 5 * 302, Clients: 1,
		History: []Range{{1, 20}}, HistoryBatches: 20, HistoryBytes: s.HistoryBytes,
	}); err != nil || !reflect.DeepEqual(s, want) || *s.State != *h.CheckpointState(20) {
		t.Fatalf("Inspect returned %+v and error %v, want the state and history up to batch 20", s, err)
	}
	var all []DumpEntry
	e := opened(t, h)
	for next := uint64(1); next > 0; {
		page := e.Dump(next, 500)
		all, next = append(all, page.Entries...), page.Next
	}
	if want := h.Dump(1, 1<<30).Entries[:60]; !slices.EqualFunc(all, want, func(a, b DumpEntry) bool {
		return a.Client == b.Client && a.Number == b.Number && a.N == b.N && bytes.Equal(a.Op, b.Op)
	}) {
		t.Fatalf("the dump from disk differs from the original: got %d requests, want %d", len(all), len(want))
	}
}
