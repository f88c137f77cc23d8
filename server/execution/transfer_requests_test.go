package execution

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/longtest"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// ring is a test network that delivers messages between engines in order, on one goroutine.
type ring struct {
	t         *testing.T
	engines   []*Engine
	queue     []parcel
	lie       func(from int, m message.Message) message.Message // optional; returning nil drops the message
	done      *Installed
	sent      map[string]int // the number of messages sent, by type
	bytes     int
	tick      uint64
	delay     uint64            // the latency of a message, in ticks
	meanwhile func(tick uint64) // if not nil, is called on each tick to let the sources make progress
}

type parcel struct {
	from, to int
	m        message.Message
	at       uint64 // the tick at which it arrives
}

func (r *ring) post(from int) Post {
	return func(to message.ReplicaID, m message.Message) {
		if r.lie != nil {
			m = r.lie(from, m)
		}
		if m == nil {
			return
		}
		r.sent[fmt.Sprintf("%T", m)]++
		if p, ok := m.(*message.Piece); ok {
			r.bytes += len(p.Data)
		}
		r.queue = append(r.queue, parcel{from, int(to), m, r.tick + r.delay})
	}
}

// run delivers messages until the state is installed or the given number of ticks has passed.
func (r *ring) run(ticks int) { r.runFrom(0, ticks) }

func (r *ring) runFrom(first uint64, ticks int) {
	for tick := first; tick < first+uint64(ticks); tick++ {
		r.tick = tick
		if r.meanwhile != nil {
			r.meanwhile(tick)
		}
		for _, e := range r.engines {
			e.Tick(tick, r.post(int(e.cfg.Self)))
			e.finishCheckpoint() // A fetching engine needs the digest of its own state.
		}
		for len(r.queue) > 0 && r.queue[0].at <= tick && r.done == nil {
			p := r.queue[0]
			r.queue = r.queue[1:]
			e := r.engines[p.to]
			e.Serve(message.ReplicaID(p.from), p.m, r.post(p.to))
			r.done = e.Receive(message.ReplicaID(p.from), p.m, r.post(p.to))
		}
		if r.done != nil {
			return
		}
	}
}

// newRing creates four engines. All but the last execute the batches that fill returns: up to a checkpoint at batch
// number at, and then the given number of further batches.
func newRing(t *testing.T, at, more int, fill func(n int) *message.Batch) *ring {
	r := &ring{t: t, sent: map[string]int{}}
	for i := range 4 {
		c := labConfig()
		c.Self = message.ReplicaID(i)
		e, err := New(c, newLabMachine())
		if err != nil {
			t.Fatal(err)
		}
		r.engines = append(r.engines, e)
	}
	for n := 1; n <= at+more; n++ {
		b := fill(n)
		for _, e := range r.engines[:3] {
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == at})
		}
	}
	for _, e := range r.engines[:3] {
		e.finishCheckpoint()
	}
	return r
}

func (r *ring) certificate(n uint64) *message.Certificate {
	d := message.CheckpointDigest(testCluster, r.engines[0].CheckpointState(n))
	c := &message.Certificate{}
	for i := range 3 {
		c.Votes = append(c.Votes, message.Checkpoint{N: n, Replica: message.ReplicaID(i), Digest: d})
	}
	return c
}

// replay makes the last engine execute the batches up to n.
func (r *ring) replay(n int) {
	for e := r.engines[3]; e.lastN < uint64(n); {
		e.Execute(ringExec(int(e.lastN)+1, false))
	}
}

// silent returns a lie function that drops all messages from the given engines.
func silent(engines ...int) func(from int, m message.Message) message.Message {
	return func(from int, m message.Message) message.Message {
		if slices.Contains(engines, from) {
			return nil
		}
		return m
	}
}

// same checks that the last engine continues exactly as the first does.
func (r *ring) same(from int, fill func(n int) *message.Batch) {
	r.t.Helper()
	a, b := r.engines[0], r.engines[3]
	for n := from; n <= from+8; n++ {
		batch := fill(n)
		for _, e := range []*Engine{a, b} {
			if e.lastN < uint64(n) {
				e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: batch.Digest, Batch: batch, Checkpoint: n == from+8})
			}
		}
	}
	a.finishCheckpoint()
	b.finishCheckpoint()
	x, y := a.checkpoints[len(a.checkpoints)-1].state, b.checkpoints[len(b.checkpoints)-1].state
	if *x != *y {
		r.t.Fatalf("after the transfer\n%+v\nwant\n%+v", *y, *x)
	}
	if got := snapshotRoot(b, y.N); got != y.AppRoot { // The engine does not rehash fetched buckets, so check them here.
		r.t.Fatalf("the state hashes to %s, its root is %s", got, y.AppRoot)
	}
}

// putsMade holds the batches of puts by number. Dozens of tests execute the same ones, and
// nothing modifies a batch.
var putsMade = map[int]*message.Batch{}

// puts returns batch n of a workload with many keys, some long values, several clients, and gaps in their numbers.
func puts(n int) *message.Batch {
	if b := putsMade[n]; b != nil {
		return b
	}
	var ops []labOp
	for k := range 40 {
		size := 20 + 13*k
		if k%10 == 0 {
			size = 5000 * (1 + n%3)
		}
		ops = append(ops, labOp{client: fmt.Sprint("c", (n+k)%7), number: uint64(n*40 + k), key: fmt.Sprint("key", (n*17+k*31)%900), value: bytes.Repeat([]byte{byte(n), byte(k)}, size/2)})
	}
	putsMade[n] = labBatch(n, ops)
	return putsMade[n]
}

func TestSection9_ATransferredStateIsTheOwnFromThenOn(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	r.engines[3].Install(r.certificate(20), four)
	r.run(10)
	if r.done == nil || r.done.State.N != 20 || len(r.done.Windows) != 7 {
		t.Fatalf("installed %+v", r.done)
	}
	if n := r.engines[3].LastExecuted(); n != 20 {
		t.Fatalf("last executed %d", n)
	}
	for _, w := range r.done.Windows {
		low, _ := r.engines[3].ClientInfo(w.Client)
		if low != w.Low || len(w.Bits) == 0 {
			t.Fatalf("window %+v, low is %d", w, low)
		}
	}
	r.same(21, puts)
}

func TestSection9_OneThatHasMuchOfTheStateFetchesTheRest(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	e := r.engines[3]
	for n := 1; n <= 19; n++ {
		b := puts(n)
		e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == 19})
	}
	e.finishCheckpoint()
	e.Install(r.certificate(20), four)
	r.run(10)
	if r.done == nil {
		t.Fatal("not installed")
	}
	part := r.bytes
	r.same(21, puts)

	whole := newRing(t, 20, 0, puts)
	whole.engines[3].Install(whole.certificate(20), four)
	whole.run(10)
	if part > whole.bytes/2 {
		t.Fatalf("%d bytes were fetched, the whole state is %d", part, whole.bytes)
	}
}

// A lagging replica needs the last stable state, even though the others may have executed the whole window above it
// without that replica's vote.
func TestSection6_5_TheStableStateIsKeptHoweverFarOneGoesOn(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	for n := 21; n <= 100; n++ {
		b := puts(n)
		for _, e := range r.engines[:3] {
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0, Stable: 20})
		}
	}
	r.engines[3].Install(r.certificate(20), four)
	r.run(10)
	if r.done == nil || r.done.State.N != 20 {
		t.Fatalf("installed %+v", r.done)
	}
}

func TestSection9_ACheckpointThatIsBeingFetchedIsKept(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	target := r.certificate(20)
	r.engines[3].Install(target, four)
	slow := 0
	r.lie = func(from int, m message.Message) message.Message {
		if _, ok := m.(*message.FetchPieces); ok && slow < 3 {
			slow++ // While the query is in transit, the others move on to later checkpoints.
			for n := 20*slow + 1; n <= 20*slow+20; n++ {
				b := puts(n)
				for _, e := range r.engines[:3] {
					e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0, Stable: uint64(n-1) / 20 * 20})
				}
			}
			for _, e := range r.engines[:3] {
				e.finishCheckpoint()
			}
		}
		return m
	}
	r.run(200)
	if r.done == nil || r.done.State.N != 20 || r.engines[3].transfer != nil {
		t.Fatalf("installed %+v", r.done)
	}
	for tick := uint64(200); tick < 2000; tick += 100 {
		for _, e := range r.engines[:3] {
			e.Tick(tick, func(message.ReplicaID, message.Message) {})
		}
	}
	for _, e := range r.engines[:3] {
		if len(e.leased) > 0 || e.store.Held().Versions > 2 || len(e.clients.versions) > 2 {
			t.Fatal("the checkpoint is kept although no peer is still fetching it")
		}
	}
}

// One of the three sources lies (behaviour B31 in docs/simulator.md).
func TestSection9_LiarsAreLeftOut(t *testing.T) {
	lies := map[string]func(m message.Message) message.Message{
		"another manifest": func(m message.Message) message.Message {
			if m, ok := m.(*message.Manifest); ok {
				s := m.State
				s.AppRoot[3] ^= 1
				return &message.Manifest{State: s}
			}
			return m
		},
		"wrong digests": func(m message.Message) message.Message {
			if m, ok := m.(*message.Nodes); ok && len(m.Digests) > 0 {
				d := append([]crypto.Digest(nil), m.Digests...)
				d[len(d)-1][0] ^= 1
				return &message.Nodes{N: m.N, Component: m.Component, Level: m.Level, First: m.First, Digests: d}
			}
			return m
		},
		"too many clients": func(m message.Message) message.Message {
			if m, ok := m.(*message.Nodes); ok && m.Component == message.Clients {
				return &message.Nodes{N: m.N, Component: m.Component, Level: m.Level, First: m.First, Digests: make([]crypto.Digest, clientChunk)}
			}
			return m
		},
		"wrong bytes": func(m message.Message) message.Message {
			if m, ok := m.(*message.Piece); ok && len(m.Data) > 0 {
				p := *m
				p.Data = bytes.Clone(m.Data)
				p.Data[len(p.Data)-1] ^= 1
				return &p
			}
			return m
		},
		"truncated": func(m message.Message) message.Message {
			if m, ok := m.(*message.Piece); ok && len(m.Data) > 1 {
				p := *m
				p.Data, p.Size = m.Data[:1], 1
				return &p
			}
			return m
		},
		"endless": func(m message.Message) message.Message {
			if m, ok := m.(*message.Piece); ok {
				p := *m
				p.Size += 1 << 40
				return &p
			}
			return m
		},
		"silent": func(m message.Message) message.Message {
			switch m.(type) {
			case *message.Piece, *message.Nodes, *message.Manifest:
				return nil
			}
			return m
		},
		"silent after the manifest": func(m message.Message) message.Message {
			switch m.(type) {
			case *message.Piece, *message.Nodes:
				return nil
			}
			return m
		},
		"silent after the digests": func(m message.Message) message.Message {
			if _, ok := m.(*message.Piece); ok {
				return nil
			}
			return m
		},
		"dripping": func(m message.Message) message.Message {
			if m, ok := m.(*message.Piece); ok && m.Index%100 != 0 {
				return nil
			}
			return m
		},
		"has nothing": func(m message.Message) message.Message {
			switch m.(type) {
			case *message.Piece, *message.Nodes, *message.Manifest:
				return &message.Manifest{State: message.State{N: 1 << 50}}
			}
			return m
		},
	}
	for name, lie := range lies {
		// By default only replica 0 tells each lie, because it is the source that is asked for the digests.
		for faulty := range longtest.Pick(1, 3) {
			t.Run(fmt.Sprint(name, " by ", faulty), func(t *testing.T) {
				r := newRing(t, 20, 5, puts)
				r.lie = func(from int, m message.Message) message.Message {
					if from == faulty {
						return lie(m)
					}
					return m
				}
				r.engines[3].Install(r.certificate(20), four)
				r.run(2000)
				if r.done == nil {
					t.Fatalf("not installed; %v", errors.Join(r.engines[3].sourceErrors...))
				}
				r.same(21, puts)
			})
		}
	}
}

func TestSection9_ANewerTargetIsTakenWhenTheOldOneIsGone(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	old := r.certificate(20)
	for n := 21; n <= 80; n++ {
		b := puts(n)
		for _, e := range r.engines[:3] {
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0, Stable: uint64(n-1) / 20 * 20})
		}
	}
	for _, e := range r.engines[:3] {
		e.finishCheckpoint()
	}
	r.engines[3].Install(old, four)
	r.run(300)
	if r.done != nil || len(r.sent) != 2 || r.sent["*message.FetchManifest"] > 20 {
		t.Fatalf("installed %+v, sent %v", r.done, r.sent)
	}
	r.engines[3].Install(r.certificate(80), four)
	r.run(600)
	if r.done == nil || r.done.State.N < 40 || *r.done.State != *r.engines[0].CheckpointState(r.done.State.N) {
		t.Fatalf("installed %+v", r.done)
	}
	r.replay(80)
	r.same(81, puts)
}

// The replica does not need to fetch the client for its first target. It then executes the client's last request
// itself, and switches to a newer target.
func TestSection9_AClientThatExecutesBetweenTwoTargetsIsInstalledAsTheSecondHasIt(t *testing.T) {
	fill := func(n int) *message.Batch {
		if n == 1 || n == 21 {
			return labBatch(n, []labOp{{client: "rare", number: uint64(n), key: "k", value: []byte("v")}})
		}
		return puts(n)
	}
	execute := func(e *Engine, last uint64) {
		for n := e.lastN + 1; n <= last; n++ {
			b := fill(int(n))
			e.Execute(&consensus.Exec{N: n, TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0, Stable: (n - 1) / 20 * 20})
			e.finishCheckpoint()
		}
	}
	r := newRing(t, 20, 0, fill)
	e := r.engines[3]
	execute(e, 10)
	e.Install(r.certificate(20), four)
	r.lie = func(_ int, m message.Message) message.Message {
		if _, ok := m.(*message.Piece); ok {
			return nil
		}
		return m
	}
	if r.run(10); r.done != nil || e.transfer.pieces == 0 {
		t.Fatal("the replica does not wait for the pieces of the first target")
	}
	for _, source := range r.engines[:3] {
		execute(source, 81)
		source.Tick(10+leaseTicks+1, nil) // The first target is now gone.
	}
	r.lie = nil
	e.Install(r.certificate(80), four)
	execute(e, 45)
	if r.runFrom(10+leaseTicks+1, 5000); r.done == nil || r.done.State.N != 80 {
		t.Fatalf("installed %+v", r.done)
	}
	r.same(81, fill)
}

// A single transfer is enough, even if newer checkpoints become stable in the meantime. The log supplies the
// remaining batches, and if it cannot, the core asks for another transfer.
func TestSection9_OneTransferDoes(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	old := r.certificate(20)
	r.engines[3].Install(old, four)
	r.lie = func(_ int, m message.Message) message.Message {
		if _, ok := m.(*message.FetchNodes); ok && r.engines[0].lastN == 20 {
			for n := 21; n <= 40; n++ {
				for _, e := range r.engines[:3] {
					e.Execute(ringExec(n, n == 40))
					e.finishCheckpoint()
				}
			}
			r.engines[3].Install(r.certificate(40), four)
		}
		return m
	}
	r.run(10)
	if r.done == nil || r.done.State.N != 20 || r.engines[3].Transferring() != 0 {
		t.Fatalf("installed %+v, now at %d", r.done, r.engines[3].Transferring())
	}
	r.replay(40)
	r.same(41, puts)
}

func TestSection9_LossDelaysOnly(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	k := 0
	r.lie = func(_ int, m message.Message) message.Message {
		if k++; k%5 == 0 {
			return nil
		}
		return m
	}
	r.engines[3].Install(r.certificate(20), four)
	r.run(20_000)
	if r.done == nil {
		t.Fatal("not installed")
	}
	r.same(21, puts)
}

func TestSection9_TheLogCanBeFaster(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	e := r.engines[3]
	e.Install(r.certificate(20), four)
	for n := 1; n <= 22; n++ {
		b := puts(n)
		e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n == 20})
	}
	e.finishCheckpoint()
	r.run(10)
	if r.done != nil || e.Transferring() != 0 || len(r.sent) != 0 || e.LastExecuted() != 22 {
		t.Fatalf("installed %+v, last executed %d", r.done, e.LastExecuted())
	}
}
