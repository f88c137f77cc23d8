package execution

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// watched is a StateStore that counts the writes of the latest save, by table.
type watched struct {
	StateStore
	puts, deletes, bytes map[byte]int
}

func (w *watched) NewSave() (Save, error) {
	s, err := w.StateStore.NewSave()
	w.puts, w.deletes, w.bytes = map[byte]int{}, map[byte]int{}, map[byte]int{}
	return &watchedSave{s, w}, err
}

type watchedSave struct {
	Save
	w *watched
}

func (s *watchedSave) Put(key, value []byte) error {
	s.w.puts[key[0]]++
	s.w.bytes[key[0]] += len(value)
	return s.Save.Put(key, value)
}

func (s *watchedSave) Delete(key []byte) error {
	s.w.deletes[key[0]]++
	return s.Save.Delete(key)
}

// quietHost returns a host with generous limits, and the store that counts its writes.
func quietHost(t *testing.T, edit func(*Config)) (*host, *watched) {
	cfg := persistConfig()
	cfg.ClientWindow, cfg.ReplyBytes, cfg.MaxCachedResult, cfg.MaxClients = 1024, 1<<16, 1<<12, 100
	if edit != nil {
		edit(&cfg)
	}
	h := newHost(t, cfg, newKV)
	w := &watched{StateStore: h.db}
	h.saver.db = w
	return h, w
}

// run executes one client's commands as a checkpoint batch, and completes any save that this starts.
func (h *host) run(client string, number uint64, commands ...string) {
	h.t.Helper()
	var list []op
	for i, c := range commands {
		list = append(list, op{number + uint64(i), c})
	}
	h.execute(h.batch(true, group(h.t, client, 1, list...)))
	h.settle()
}

// batch returns the next batch for h.
func (h *host) batch(checkpoint bool, groups ...request.GroupView) *consensus.Exec {
	n := h.LastExecuted() + 1
	b := message.NewBatch(h.cfg.Cluster, message.Header{N: n, WallUS: int64(n)}, groups)
	return &consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: checkpoint, Stable: n - 1}
}

// reload crashes the host, and checks that it comes back with the same state.
func (h *host) reload() {
	h.t.Helper()
	want := *h.CheckpointState(h.LastExecuted())
	w, isWatched := h.saver.db.(*watched)
	h.crash()
	if h.loaded.State == nil || *h.loaded.State != want {
		h.t.Fatalf("loaded %+v, want %+v", h.loaded.State, want)
	}
	if isWatched {
		w.StateStore = h.db
		h.saver.db = w
	}
}

func TestASaveWritesWhatChanged(t *testing.T) {
	h, w := quietHost(t, nil)
	var commands []string
	for i := range 250 {
		commands = append(commands, fmt.Sprintf("put key%d %d", i, i))
	}
	h.run("a", 0, commands...)
	h.run("b", 0, "put other 1")
	for name, restart := range map[string]func(){"going on": func() {}, "after a restart": h.reload} {
		restart()
		_, next := h.ClientInfo("b")
		h.run("b", next, "put key7 x", "delete key8", "delete key9", "put key9 x")
		// The sweep adds one byte for every two that were written, which pays for at most three more rows.
		if w.puts[tableRows] > 3+3 || w.puts[tableClients] != 1 || w.puts[tablePages] != 1 {
			t.Fatalf("%s: got puts %v, want writes for just three keys, their sweep and one client", name, w.puts)
		}
		if w.puts[tableHistory] != 1 || w.puts[tableBodies] != 1 || w.puts[tablePosition] != 2 {
			t.Fatalf("%s: got puts %v, want one history entry, one body, the position and the inventory", name, w.puts)
		}
	}
	h.reload()
	if v, ok := h.store.Get([]byte("key7")); !ok || string(v) != "x" {
		t.Fatalf("key7 is %q, want x", v)
	}
	if _, ok := h.store.Get([]byte("key8")); ok {
		t.Fatal("key8 still exists")
	}
}

// TestEqualLongValuesAreIndependentOnceLoaded checks that entries with equal long values, which share one copy in an
// older layout, are independent of each other after loading.
func TestEqualLongValuesAreIndependentOnceLoaded(t *testing.T) {
	h, _ := quietHost(t, nil)
	keys := crowded()
	h.run("a", 0, "put "+keys[0]+" "+text(400), "put "+keys[1]+" "+text(400))
	h.useLayout3()
	h.run("a", 2, "put "+keys[0]+" short")
	h.run("a", 3, "get k") // The next checkpoint frees the old value.
	h.run("a", 4, "put "+keys[2]+" "+strings.Repeat("w", 400))
	if v, ok := h.store.Get([]byte(keys[1])); !ok || string(v) != text(400) {
		t.Fatalf("the second key's value has changed to %q", v)
	}
	h.reload()
}

func TestOnlyPagesThatChangedAreWritten(t *testing.T) {
	h, w := quietHost(t, nil)
	for i := range uint64(16) {
		h.run("a", 64*i, "get k")
	}
	h.run("a", 64*15+1, "get k")
	if w.puts[tablePages] != 1 || w.deletes[tablePages] != 0 {
		t.Fatalf("%d pages written and %d deleted, want 1 and 0", w.puts[tablePages], w.deletes[tablePages])
	}
	h.reload()
	h.run("a", 64*18+5, "get k") // This closes the numbers 0 to 133.
	if w.puts[tablePages] != 1 || w.deletes[tablePages] != 3 {
		t.Fatalf("%d pages written and %d deleted, want 1 and 3", w.puts[tablePages], w.deletes[tablePages])
	}
	h.reload()
	h.run("a", 1_000_000, "get k")
	h.reload()
	if r, _ := h.Lookup("a", 0, 1_000_000); r.Status != request.StatusOK {
		t.Fatal("the page is missing")
	}
	pages := 0
	if err := scanTable(h.db, tablePages, func(_, _ []byte) error { pages++; return nil }); err != nil || pages != 1 {
		t.Fatalf("%d pages are on disk (error %v), want 1", pages, err)
	}
}

// TestAnEvictedClientIsGoneFromDisk includes clients that are evicted and come back between two saves.
func TestAnEvictedClientIsGoneFromDisk(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.MaxClients = 2 })
	h.run("a", 0, "get k")
	h.run("b", 0, "get k")
	for i, name := range []string{"c", "a", "b", "b", "d", "a"} {
		h.execute(h.batch(false, group(t, name, 1, op{uint64(i), "get k"})))
		if i%2 == 1 {
			h.run("a", uint64(100+i), "get k")
			h.reload()
		}
	}
	count := map[byte]int{}
	for _, table := range []byte{tableClients, tablePages} {
		if err := scanTable(h.db, table, func(_, _ []byte) error { count[table]++; return nil }); err != nil {
			t.Fatal(err)
		}
	}
	if count[tableClients] != 2 || count[tablePages] > 4 || h.clients.LastID() < 5 {
		t.Fatalf("the entries on disk are %v and nextID is %d, want 2 clients, at most 4 pages and nextID >= 5",
			count, h.clients.LastID())
	}
}

func TestTheHistoryOnDiskIsTrimmed(t *testing.T) {
	longtest.Slow(t)
	const keep = 100_000
	h, _ := quietHost(t, func(c *Config) { c.HistoryKeep, c.SaveBytes = keep, 2000 })
	for i := range 400 {
		h.run("a", uint64(i), "put k "+text(900))
		first := h.HistoryFirst()
		total := int64(0)
		for _, s := range h.saver.disk.history {
			total += s.bytes
		}
		if spans := len(h.saver.disk.history); total > keep || spans > 2*spansMost {
			t.Fatalf("batch %d: the history has %d bytes in %d spans, which exceeds its limits", i, total, spans)
		}
		if i%50 == 49 {
			h.crash()
			for h.LastExecuted() < uint64(i+1) {
				h.execute(h.batch(false, group(t, "a", 1, op{h.LastExecuted(), "put k " + text(900)})))
			}
		}
		if log := h.Log(0, 1<<20); log[0].Header.N != first || len(log) != int(h.LastExecuted()-first)+1 {
			t.Fatalf("batch %d: the log begins with %d and has %d batches, want all batches from %d on",
				i, log[0].Header.N, len(log), first)
		}
	}
	if first := h.HistoryFirst(); first < 250 || first > 350 {
		t.Fatalf("the history begins with batch %d, want between 250 and 350", first)
	}
	s, err := Inspect(h.cfg, h.db)
	if err != nil || !slices.Equal(s.History, []Range{{h.HistoryFirst(), h.SavedN()}}) ||
		s.N != h.SavedN() || s.Keys != 1 || s.Clients != 1 || s.KeyBytes != 901 {
		t.Fatalf("Inspect returned %+v and error %v, want the saved state and a history without gaps", s, err)
	}
}

const spansMost = spans

// TestTheHistoryInMemoryKeepsWhatIsNotSaved checks that unsaved batches stay in memory however low HistoryBytes is.
func TestTheHistoryInMemoryKeepsWhatIsNotSaved(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.HistoryBytes, c.SaveBytes = 1, 30_000 })
	for i := range 200 {
		h.execute(h.batch(i%7 == 0, group(t, "a", 1, op{uint64(i), "put k " + text(300)})))
		if i%10 == 0 {
			h.advance()
			h.commit()
		}
		held := h.history.from(0)
		if first := held[0].Header.N; first > h.SavedN()+1 {
			t.Fatalf("batch %d: the history in memory begins with %d, but the history on disk ends with %d",
				i+1, first, h.SavedN())
		}
		if len(held) > 150 {
			t.Fatalf("batch %d: %d batches are in memory, want at most 150", i+1, len(held))
		}
		if log := h.Log(0, 1000); len(log) != i+1 {
			t.Fatalf("batch %d: the log has %d batches, want all of them", i+1, len(log))
		}
	}
	if h.saves < 3 {
		t.Fatalf("got %d saves, want at least 3", h.saves)
	}
}

// TestASaveIsOfTheStateWhenItBegan checks that a save is unaffected by batches that change everything while it is
// being gathered.
func TestASaveIsOfTheStateWhenItBegan(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.SaveBytes = 500_000 })
	fill := func(round int, checkpoint bool) {
		var groups []request.GroupView
		for c := range 5 {
			var list []op
			for i := range 40 {
				size := (round*13 + i*7) % 300
				list = append(list, op{
					uint64(round*40 + i),
					fmt.Sprintf("put %s%d %s%d", []string{fmt.Sprint("k", i, "-"), crowded()[i]}[i%2], c, text(size), round),
				})
			}
			groups = append(groups, group(t, fmt.Sprint("c", c), 1, list...))
		}
		h.execute(h.batch(checkpoint, groups...))
	}
	for round := range 20 {
		fill(round, round%10 == 9)
	}
	if h.saver.gathering == nil {
		t.Fatal("no save was begun")
	}
	at := h.saver.gathering.checkpoint.state.N
	for round := 20; h.saver.pending == nil; round++ {
		h.saver.gather(1 + round%3)
		h.finishCheckpoint()
		if round < 60 {
			fill(round, false)
		}
	}
	p := h.TakeSave()
	if err := p.Commit(); err != nil {
		t.Fatal(err)
	}
	if h.LastExecuted() < at+10 {
		t.Fatalf("%d batches were executed while the save was being gathered, want at least 10", h.LastExecuted()-at)
	}
	want := *h.CheckpointState(at)
	h.Saved(p)
	h.crash()
	if *h.loaded.State != want {
		t.Fatalf("loaded %+v, want %+v", h.loaded.State, want)
	}
}

// TestASaveWaitsForItsDigest checks that a save is not complete before its checkpoint's digest is, since it
// includes the roots.
func TestASaveWaitsForItsDigest(t *testing.T) {
	h, _ := quietHost(t, nil)
	var list []op
	for i := range uint64(250) {
		list = append(list, op{i, fmt.Sprintf("put key%d v", i)})
	}
	h.execute(h.batch(true, group(t, "a", 1, list...)))
	for range 3 {
		h.saver.gather(1 << 20)
	}
	if h.saver.pending != nil || h.hashing == nil {
		t.Fatal("the save did not wait for the digest")
	}
	h.settle()
	if h.SavedN() != 1 {
		t.Fatalf("saved the state at %d, want 1", h.SavedN())
	}
	h.reload()
}

// TestASaveReleasesItsMemory checks that a completed save releases its snapshots.
func TestASaveReleasesItsMemory(t *testing.T) {
	h, _ := quietHost(t, nil)
	for i := range 60 {
		h.execute(h.batch(i%5 == 4, group(t, "a", 1, op{uint64(i), fmt.Sprintf("put k%d %s", i%9, text(300))})))
		if i%4 == 0 {
			h.settle()
		}
	}
	h.settle()
	if n := h.store.Held().Versions; n > len(h.checkpoints) || n > 2 {
		t.Fatalf("%d versions of the store are held, want at most one per retained checkpoint", n)
	}
	if n := h.clients.Held().Versions; n > len(h.checkpoints) {
		t.Fatalf("%d versions of the client table are held, want at most one per retained checkpoint", n)
	}
	if h.saver.gathering != nil || h.saver.pending != nil || len(h.saver.unsaved) > 0 || h.saves < 5 {
		t.Fatalf("the saver is %+v, want it idle after at least 5 saves", h.saver)
	}
	h.execute(h.batch(true))
	h.settle()
	if live := h.store.Held().Values; live != 9 {
		t.Fatalf("%d long values are held, but only 9 exist", live)
	}
}

// TestTheDirectoryStaysSmall saves the same keys over and over, and checks that disk usage stays bounded.
func TestTheDirectoryStaysSmall(t *testing.T) {
	h, _ := quietHost(t, func(c *Config) { c.HistoryKeep = 50_000 })
	value := bytes.Repeat([]byte("0123456789"), 40)
	// The state takes 100 KB, and the history 50 KB plus a batch of similar size. The rest allows for saves that have
	// not been compacted yet.
	const limit = 4 << 20
	for round := range 60 {
		var list []op
		for k := range 200 {
			list = append(list, op{uint64(200*round + k), fmt.Sprintf("put key%d %s%d", k, value, round)})
		}
		h.execute(h.batch(true, group(t, "a", 1, list...)))
		h.settle()
		// Compactions run in the background, and may fall behind on a busy machine.
		for watchdog := time.Now().Add(2 * time.Minute); h.db.DiskUsage() > limit; time.Sleep(time.Millisecond) {
			if time.Now().After(watchdog) {
				t.Fatalf("round %d: %d bytes remain on disk, want at most 4 MiB", round, h.db.DiskUsage())
			}
		}
	}
	if h.saves != 60 {
		t.Fatalf("got %d saves, want 60", h.saves)
	}
	h.reload()
}

func TestWithoutADiskNothingIsSaved(t *testing.T) {
	l := newLab(t, kv.New(), func(c *Config) { c.SaveBytes = 1 })
	for i := range uint64(10) {
		l.exec(group(t, "a", 1, op{i, fmt.Sprintf("put k%d v", i)}))
		if l.TakeSave() != nil || l.HasWork() || l.SavedN() != 0 {
			t.Fatal("an engine without a disk has started a save")
		}
	}

	// A store that has listed no writes can offer only a sweep of all its buckets.
	if l.clients.LastID() > 0 || merkle.TakeDelta(l.store, 0, false).Swept < merkle.NumBuckets {
		t.Fatal("changes are still being tracked for saves")
	}
}

// TestAnErrorWhileGatheringASaveIsReturnedByCommit checks that Commit returns an error that occurred during gathering,
// so that the host learns of it and halts.
func TestAnErrorWhileGatheringASaveIsReturnedByCommit(t *testing.T) {
	h, w := quietHost(t, nil)
	w.StateStore = failing{h.db}
	h.execute(h.batch(true, group(t, "a", 1, op{1, "put k v"})))
	h.advance()
	p := h.TakeSave()
	if p == nil || p.Commit() == nil || h.TakeSave() != nil || h.HasWork() {
		t.Fatalf("got the save %+v, want one whose Commit fails, and no further work", p)
	}
}

type failing struct{ StateStore }

func (f failing) NewSave() (Save, error) { return nil, errPut }

var errPut = fmt.Errorf("no room")

// TestReplicasSaveInTurns checks that no two replicas save the same checkpoint. The cost of a save is then hidden,
// because a quorum can continue without the replica that is saving.
func TestReplicasSaveInTurns(t *testing.T) {
	var all [4][]uint64 // the checkpoints that each replica saved
	for self := range all {
		h, _ := quietHost(t, func(c *Config) { c.Self, c.SaveBytes = message.ReplicaID(self), 40*(batchOverhead+100) })
		for number := range uint64(140) {
			before := h.SavedN()
			h.run("c", number, "put k "+text(40))
			if n := h.SavedN(); n != before {
				all[self] = append(all[self], n)
			}
		}
	}
	for self, saved := range all {
		if len(saved) < 3 || slices.Contains(all[(self+1)%4], saved[0]) {
			t.Fatalf("replica %d saves at %d and the next replica at %d, want at least 3 saves, taken in turns",
				self, saved, all[(self+1)%4])
		}
		for other := range self {
			if i := slices.IndexFunc(saved, func(n uint64) bool { return slices.Contains(all[other], n) }); i >= 0 {
				t.Errorf("replicas %d and %d both save at %d", self, other, saved[i])
			}
		}
	}
}
