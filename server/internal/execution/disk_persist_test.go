package execution

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/internal/storage/state"
	"github.com/pbft-go/pbft/server/statemachine"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// host runs an engine that keeps its state on a simulated disk, which can lose power.
type host struct {
	t   testing.TB
	fs  *vfs.MemFS
	db  *state.DB
	cfg Config
	sm  func() statemachine.StateMachine

	*Engine
	loaded   *Loaded
	reported map[uint64]message.State
	saves    int
}

// newHost returns a host with an empty disk.
func newHost(t testing.TB, cfg Config, sm func() statemachine.StateMachine) *host {
	h := &host{t: t, fs: vfs.NewCrashableMem(), cfg: cfg, sm: sm, reported: map[uint64]message.State{}}
	h.start()
	t.Cleanup(func() { closed(t, h.db) })
	return h
}

func (h *host) start() {
	h.t.Helper()
	var err error
	if h.db, err = state.Open(state.Options{
		FS: h.fs, Dir: "db", Small: true, Failed: func(err error) { h.t.Error(err) },
	}); err != nil {
		h.t.Fatal(err)
	}
	if h.Engine, h.loaded, err = Open(h.cfg, h.sm(), h.db); err != nil {
		h.t.Fatal(err)
	}
	if n := h.SavedN(); n != h.loaded.N || h.LastExecuted() != n || (h.loaded.State == nil) != (n == 0) {
		h.t.Fatalf("loaded %+v, but saved %d and executed %d", h.loaded, n, h.LastExecuted())
	}
}

func closed(t testing.TB, db *state.DB) {
	t.Helper()
	if err := db.Close(); err != nil {
		t.Error(err)
	}
}

// crash simulates a power failure and restarts the engine.
func (h *host) crash() {
	h.t.Helper()
	fs := h.fs.CrashClone(vfs.CrashCloneCfg{})
	closed(h.t, h.db)
	h.fs = fs
	h.start()
}

// execute executes a batch and records any checkpoint that the engine reports.
func (h *host) execute(x *consensus.Exec) *Output {
	out := h.Execute(x)
	h.note(out.State)
	return out
}

func (h *host) note(s *message.State) {
	if s != nil {
		h.reported[s.N] = *s
	}
}

// advance calls Advance until the engine has no more work.
func (h *host) advance() {
	for h.HasWork() {
		h.note(h.Advance())
	}
}

// commit commits the pending save, and reports whether there was one.
func (h *host) commit() bool {
	h.t.Helper()
	p := h.TakeSave()
	if p == nil {
		return false
	}
	if err := p.Commit(); err != nil {
		h.t.Fatal(err)
	}
	h.Saved(p)
	if !p.aside {
		h.saves++
	}
	return true
}

// settle advances and commits until nothing is left to do.
func (h *host) settle() {
	h.t.Helper()
	for h.advance(); h.commit(); h.advance() {
	}
}

// reference is an engine that never crashes, together with a record of its output for each batch.
type reference struct {
	*Engine
	execs   []*consensus.Exec // execs[n-1] is batch n
	blocks  [][]crypto.Digest
	windows [][]consensus.Window // windows[n] is the state of the windows after batch n
	states  map[uint64]message.State
}

func newReference(t testing.TB, cfg Config, sm statemachine.StateMachine) *reference {
	cfg.HistoryBytes = 1 << 30
	e, err := New(cfg, sm)
	if err != nil {
		t.Fatal(err)
	}
	return &reference{Engine: e, states: map[uint64]message.State{}, windows: [][]consensus.Window{nil}}
}

func digests(out *Output) (list []crypto.Digest) {
	for i := range out.Blocks {
		list = append(list, out.Blocks[i].Digest)
	}
	return list
}

func (r *reference) execute(x *consensus.Exec) {
	r.execs = append(r.execs, x)
	r.blocks = append(r.blocks, digests(r.Execute(x)))
	r.windows = append(r.windows, r.clients.Windows())
	if s := r.finishCheckpoint(); s != nil {
		r.states[s.N] = *s
	}
}

// catchUp makes the host execute the reference's batches up to batch n.
func (r *reference) catchUp(h *host, n uint64) {
	h.t.Helper()
	for h.LastExecuted() < n {
		r.step(h)
	}
}

// step makes the host execute the next batch, and compares its output with the reference's.
func (r *reference) step(h *host) {
	h.t.Helper()
	n := h.LastExecuted()
	if got, want := digests(h.execute(r.execs[n])), r.blocks[n]; !slices.Equal(got, want) {
		h.t.Fatalf("batch %d after a restart at %d: blocks %v, want %v", n+1, h.loaded.N, got, want)
	}
}

// same checks that the host's checkpoints, windows and request count match the reference's.
func (r *reference) same(h *host) {
	h.t.Helper()
	h.advance()
	n := h.LastExecuted()
	for at, got := range h.reported {
		if want := r.states[at]; got != want {
			h.t.Fatalf("state %d after a restart at %d:\n%+v, want\n%+v", at, h.loaded.N, got, want)
		}
	}
	if got, want := h.clients.Windows(), r.windows[n]; !reflect.DeepEqual(got, want) {
		h.t.Fatalf("windows after batch %d: %v, want %v", n, got, want)
	}
	if n == r.LastExecuted() && h.ExecutedRequests() != r.ExecutedRequests() {
		h.t.Fatalf("%d requests executed, want %d", h.ExecutedRequests(), r.ExecutedRequests())
	}
}

// sameHistory checks that the host has all of the reference's history, starting at batch from.
func (r *reference) sameHistory(h *host, from uint64) {
	h.t.Helper()
	n := h.LastExecuted()
	want, got := r.Log(from, int(n-from)+1), h.Log(from, 1<<30)
	if len(got) != len(want) {
		h.t.Fatalf("log from %d to %d has %d batches, want %d", from, n, len(got), len(want))
	}
	for i := range got {
		a, b := got[i], want[i]
		a.batch, b.batch = nil, nil
		if !reflect.DeepEqual(a, b) {
			h.t.Fatalf("log of batch %d:\n%+v, want\n%+v", b.Header.N, a, b)
		}
	}
	var all []DumpEntry
	for next := from; next > 0; {
		page := h.Dump(next, 700)
		all, next = append(all, page.Entries...), page.Next
	}
	whole := slices.DeleteFunc(r.Dump(from, 1<<30).Entries, func(e DumpEntry) bool { return e.N > n })
	if !reflect.DeepEqual(all, whole) {
		h.t.Fatalf("dump from %d to %d has %d requests, want %d", from, n, len(all), len(whole))
	}
	committed := r.Committed(0, from+1, n-1, 1000)
	if got := h.Committed(0, from+1, n-1, 1000); !slices.Equal(got, committed) {
		h.t.Fatalf("committed: %v, want %v", got, committed)
	}
	for _, x := range committed { // A peer that was sent a digest must get the body, even from disk.
		if got, want := h.Body(x.Digest), r.Body(x.Digest); (got == nil) != (want == nil) ||
			got != nil && !bytes.Equal(got.Body, want.Body) {
			h.t.Fatalf("body of batch %d: found %t (or it differs), want %t", x.N, got != nil, want != nil)
		}
	}
}

// crowded returns keys that all fall into the same bucket.
var crowded = sync.OnceValue(func() []string {
	return findKeys("crowd", 40, func(bucket int) bool { return bucket == 77 })
})

// findKeys returns the first count keys that consist of prefix and a number, and whose bucket
// is wanted. It tries millions of candidates, so it allocates nothing for them.
func findKeys(prefix string, count int, wanted func(bucket int) bool) (keys []string) {
	k := []byte(prefix)
	for i := int64(0); len(keys) < count; i++ {
		k = strconv.AppendInt(k[:len(prefix)], i, 10)
		if wanted(merkle.BucketOf(k)) {
			keys = append(keys, string(k))
		}
	}
	return keys
}

// randomExec returns a batch of random commands on a small set of keys. Some of the keys share a bucket. Some of the
// values are long, and many of the long values are equal.
func randomExec(t testing.TB, rnd *rand.Rand, e *Engine, base map[string]uint64, interval uint64) *consensus.Exec {
	n := e.LastExecuted() + 1
	x := &consensus.Exec{
		N: n, View: n / 10, TimeUS: e.lastTimeUS, Checkpoint: n%interval == 0, Stable: n - min(n, 2*interval),
	}
	if rnd.IntN(12) == 0 {
		x.Digest = crypto.Digest{byte(n), byte(n >> 8), 1}
		return x
	}
	var groups []request.GroupView
	for range rnd.IntN(5) {
		name := string(rune('a' + rnd.IntN(6)))
		if rnd.IntN(20) == 0 {
			base[name] += rnd.Uint64N(1000)
		}
		base[name] += rnd.Uint64N(10)
		number := base[name]
		var list []op
		for range 1 + rnd.IntN(9) {
			number += 1 + rnd.Uint64N(1+rnd.Uint64N(40))
			list = append(list, op{number, randomCommand(rnd)})
		}
		groups = append(groups, group(t, name, 1+rnd.Uint64N(8)/7, list...))
	}
	x.TimeUS = int64(1_000_000 + 10*n)
	b := message.NewBatch(e.cfg.Cluster, message.Header{N: n, WallUS: x.TimeUS}, groups)
	x.Batch, x.Digest = b, b.Digest
	return x
}

func randomCommand(rnd *rand.Rand) string {
	key := fmt.Sprint("k", rnd.IntN(60))
	if rnd.IntN(2) == 0 {
		key = crowded()[rnd.IntN(len(crowded()))]
	}
	switch rnd.IntN(6) {
	case 0:
		return "delete " + key
	case 1:
		return "get " + key
	case 2:
		return "put " + key + " " + text(merkle.MaxInline+1+rnd.IntN(3))
	}
	return "put " + key + " " + text(rnd.IntN(2*merkle.MaxInline))
}

// persistConfig returns a configuration with limits so low that clients are soon evicted and results soon become
// tombstones.
func persistConfig() Config {
	return Config{
		Params: message.Params{
			Cluster: testCluster, ClientWindow: 128, MaxCachedResult: 60, ReplyBytes: 100, MaxClients: 4,
			ConfigDigest: crypto.Digest{2},
		},
		HistoryBytes: 3000, SaveBytes: 1, HistoryKeep: -1,
	}
}

func newKV() statemachine.StateMachine { return kv.New() }

// TestACrashedReplicaComesBackAsOneThatNeverCrashed cuts the power at random points, and checks that resuming from
// the saved state gives the same results as if there had been no crash.
func TestACrashedReplicaComesBackAsOneThatNeverCrashed(t *testing.T) {
	seeds := longtest.Pick[uint64](2, 12)
	for seed := range seeds {
		rnd := rand.New(rand.NewPCG(seed, 5))
		cfg := persistConfig()
		cfg.RulesVersion = seed % 2 * 3
		cfg.SaveBytes = 1 + rnd.IntN(20_000)
		cfg.HistoryBytes = rnd.IntN(20_000)
		interval := 1 + rnd.Uint64N(7)
		r, h := newReference(t, cfg, kv.New()), newHost(t, cfg, newKV)
		base := map[string]uint64{}
		durable, crashes := uint64(0), 0
		for range 150 {
			r.execute(randomExec(t, rnd, r.Engine, base, interval))
			r.catchUp(h, r.LastExecuted())
			for range rnd.IntN(3) {
				h.note(h.Advance())
			}
			if rnd.IntN(3) == 0 && h.commit() {
				durable = h.SavedN()
			}
			if rnd.IntN(15) > 0 {
				continue
			}
			p := h.TakeSave()
			if p != nil && rnd.IntN(2) == 0 { // Sometimes the commit completes just before the crash.
				if err := p.Commit(); err != nil {
					t.Fatal(err)
				}
				durable = p.N()
			}
			h.crash()
			crashes++
			checkIndex(t, h.Engine)
			if h.loaded.N != durable {
				t.Fatalf("seed %d: the state is at %d after a crash, but %d was durable", seed, h.loaded.N, durable)
			}
			if want := r.windows[durable]; !reflect.DeepEqual(h.loaded.Windows, want) && len(want) > 0 {
				t.Fatalf("seed %d: windows at %d: %v, want %v", seed, durable, h.loaded.Windows, want)
			}
			if durable > 0 && *h.loaded.State != r.states[durable] {
				t.Fatalf("seed %d: state %+v, want %+v", seed, h.loaded.State, r.states[durable])
			}
			if rnd.IntN(2) == 0 {
				r.catchUp(h, r.LastExecuted())
			} else if h.LastExecuted() < r.LastExecuted() {
				r.step(h)
			}
		}
		r.catchUp(h, r.LastExecuted())
		r.same(h)
		checkIndex(t, h.Engine)
		if h.SavedN() > 0 && h.HistoryFirst() != 1 {
			t.Fatalf("seed %d: the history begins with batch %d, want 1", seed, h.HistoryFirst())
		}
		r.sameHistory(h, h.HistoryFirst())
		for _, from := range []uint64{7, h.SavedN(), h.SavedN() + 1} {
			r.sameHistory(h, max(from, h.HistoryFirst()))
		}
		if crashes == 0 || durable == 0 && cfg.SaveBytes < 3000 {
			t.Fatalf("seed %d: the test covered too little: %d crashes, durable state at %d", seed, crashes, durable)
		}
	}
}
