package execution

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// lives drives a host through saves, crashes, loads and state transfers in random order. It compares the host with a
// plain map, and with a reference engine that only executes batches.
type lives struct {
	*host
	r     *reference
	rnd   *rand.Rand
	model map[string]string // the keys and values that the reference should have
	keys  []string

	stable uint64 // the last certified checkpoint
	voted  uint64 // the highest checkpoint that the host has reported
	gone   uint64 // the log has been deleted up to this batch
	target uint64 // the checkpoint being fetched, or 0
	queue  []parcel
	did    map[string]int
}

func newLives(t *testing.T, seed uint64) *lives {
	rnd := rand.New(rand.NewPCG(seed, 9))
	cfg := persistConfig()
	cfg.Self = 3
	cfg.SaveBytes, cfg.HistoryBytes = 1+rnd.IntN(30_000), rnd.IntN(20_000)
	if rnd.IntN(2) == 0 {
		cfg.HistoryKeep = 1 + rnd.Int64N(100_000)
	}
	return &lives{
		host: newHost(t, cfg, newLabMachine), r: newReference(t, cfg, putter{}), rnd: rnd,
		model: map[string]string{}, keys: append([]string{"", "a", "b", "c"}, crowded()[:6]...), did: map[string]int{},
	}
}

// grow makes the reference execute another batch. The batches mix deletions with empty, short, long and equal values.
func (l *lives) grow(interval uint64) {
	n := l.r.LastExecuted() + 1
	var list []labOp
	for k := range l.rnd.IntN(8) {
		o := labOp{client: string(rune('a' + l.rnd.IntN(6))), number: n*8 + uint64(k), key: l.keys[l.rnd.IntN(len(l.keys))]}
		size := 7 * l.rnd.IntN(2*merkle.MaxInline/7) * l.rnd.IntN(2)
		if l.rnd.IntN(5) == 0 {
			size += 3 // This length makes putter delete the key.
			delete(l.model, o.key)
		}
		o.value = bytes.Repeat([]byte{byte(size)}, size)
		if size%7 == 0 {
			l.model[o.key] = string(o.value)
		}
		list = append(list, o)
	}
	b := labBatch(int(n), list)
	l.r.execute(&consensus.Exec{
		N: n, TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%interval == 0, Stable: l.stable,
	})
	if n%interval == 0 && l.rnd.IntN(3) > 0 {
		l.stable = n
	}
}

// step performs one random action that a replica could take at this point.
func (l *lives) step() {
	n := l.LastExecuted()
	switch l.rnd.IntN(12) {
	case 0:
		if l.rnd.IntN(3) == 0 {
			l.crash()
		}
	case 1, 2:
		if l.mayCommit() && l.commit() {
			l.did["save"]++
			l.gone = max(l.gone, min(l.stable, l.SavedN()))
		}
	case 3:
		if l.target == 0 && l.stable > n && l.rnd.IntN(2) == 0 {
			l.fetch()
		}
	case 4, 5:
		l.report(l.Advance())
	case 6, 7:
		l.deliver(l.rnd.IntN(40))
	default:
		if n < l.r.LastExecuted() && l.gone <= n {
			x := *l.r.execs[n]
			x.Stable = min(l.stable, n)
			l.report(l.Execute(&x).State)
		}
	}
}

func (l *lives) mayCommit() bool {
	p := l.saver.pending
	return p != nil && (p.Urgent() || p.N() <= l.stable)
}

// fetch starts fetching the stable state. The log is deleted up to that state, unless a vote depends on it.
func (l *lives) fetch() {
	l.target = l.stable
	s := l.r.states[l.target]
	vote := message.Checkpoint{N: s.N, Digest: message.CheckpointDigest(testCluster, &s)}
	l.Install(&message.Certificate{Votes: []message.Checkpoint{vote}}, four)
	l.RequireSave(l.target)
	if l.target > l.voted {
		l.gone = max(l.gone, l.target)
	}
	l.Tick(l.tick+1, l.post)
}

func (l *lives) post(to message.ReplicaID, m message.Message) {
	l.queue = append(l.queue, parcel{from: 3, to: int(to), m: m})
}

// deliver delivers the queued messages of the transfer, up to the given number.
func (l *lives) deliver(most int) {
	for ; len(l.queue) > 0 && most > 0; most-- {
		p := l.queue[0]
		l.queue = l.queue[1:]
		if p.to != 3 {
			l.r.Serve(3, p.m, func(_ message.ReplicaID, m message.Message) {
				l.queue = append(l.queue, parcel{from: p.to, to: 3, m: m})
			})
		} else if done := l.Receive(message.ReplicaID(p.from), p.m, l.post); done != nil {
			l.queue, l.target = nil, 0
			l.did["transfer"]++
		}
	}
	if len(l.queue) == 0 && l.target > 0 {
		l.Tick(l.tick+answerTicks, l.post)
	}
}

// report checks and records a state that the replica votes for.
func (l *lives) report(s *message.State) {
	if s == nil {
		return
	}
	if want := l.r.states[s.N]; *s != want {
		l.t.Fatalf("state %d after a restart at %d:\n%+v, want\n%+v", s.N, l.loaded.N, *s, want)
	}
	l.voted = max(l.voted, s.N)
}

// crash simulates a power failure, sometimes just after a commit that the engine has not been told about.
func (l *lives) crash() {
	if l.mayCommit() && l.rnd.IntN(3) == 0 {
		if err := l.saver.pending.Commit(); err != nil {
			l.t.Fatal(err)
		}
	}
	l.host.crash()
	l.did["crash"]++
	l.queue, l.target = nil, 0
	n := l.loaded.N
	if l.voted > l.gone && l.gone > n {
		l.t.Fatalf("the replica voted for %d and the log up to %d is gone, but the disk has only the state at %d",
			l.voted, l.gone, n)
	}
	if n > 0 && *l.loaded.State != l.r.states[n] {
		l.t.Fatalf("loaded %+v, want %+v", l.loaded.State, l.r.states[n])
	}
	l.sameHistory()
}

// sameHistory checks that the batches in the host's history match the reference's, and that none appears twice.
func (l *lives) sameHistory() {
	last := uint64(0)
	for _, x := range l.Log(0, 1<<20) {
		n := x.Header.N
		if last == 0 && n != l.HistoryFirst() || n <= last || x.Digest != l.r.execs[n-1].Digest {
			l.t.Fatalf("batch %d is wrong or out of order: it follows %d in a history that begins with %d",
				n, last, l.HistoryFirst())
		}
		last = n
	}
}

// finish runs the replica until it has caught up with the reference, and then compares the two.
func (l *lives) finish() {
	n := l.r.LastExecuted()
	l.stable = n
	for k := 0; l.LastExecuted() < n || l.HasWork() || l.saver.pending != nil || l.target > 0; k++ {
		switch {
		case k > 5000:
			l.t.Fatalf("stuck at %d of %d; the log up to %d is gone, the target is %d", l.LastExecuted(), n, l.gone, l.target)
		case l.target == 0 && l.gone > l.LastExecuted():
			l.fetch()
		}
		l.step()
	}
	if got, want := l.clients.Windows(), l.r.windows[n]; !reflect.DeepEqual(got, want) {
		l.t.Fatalf("windows after batch %d: %v, want %v", n, got, want)
	}
	want, long := merkle.New(testCluster), 0
	for k, v := range l.model {
		want.Put([]byte(k), []byte(v))
		if len(v) > merkle.MaxInline {
			long++
		}
	}
	want.Checkpoint()
	if got := l.store.Root(); got != want.Root() {
		l.t.Fatalf("the root is %s, but the map's root is %s", got.Hex(), want.Root().Hex())
	}
	l.releaseBelow(n)
	if live := l.store.Held().Values; live != long || len(l.saver.unsaved)+len(l.saver.deferred) > 0 ||
		l.store.Held().Versions > 1 || l.clients.Held().Versions > 1 {
		l.t.Fatalf("%d long values are held and %d exist, or other data was not released; the saver is %+v",
			live, long, l.saver)
	}
}

// TestWhateverAReplicaWentThroughItIsLikeTheOthers runs saves, crashes, loads and transfers in any order, including
// in the middle of one another.
func TestWhateverAReplicaWentThroughItIsLikeTheOthers(t *testing.T) {
	seeds := longtest.Pick[uint64](3, 12)
	did := map[string]int{}
	for seed := range seeds {
		l := newLives(t, seed)
		interval := 1 + l.rnd.Uint64N(9)
		for range 400 {
			if l.rnd.IntN(3) == 0 {
				l.grow(interval)
			}
			l.step()
		}
		for l.grow(interval); l.r.LastExecuted()%interval > 0; l.grow(interval) {
		}
		l.finish()
		l.crash()
		for what, n := range l.did {
			did[what] += n
		}
	}
	for _, what := range []string{"save", "crash", "transfer"} {
		if did[what] < int(seeds) {
			t.Errorf("the test covered too little: %v", did)
		}
	}
}
