package execution

import (
	"bytes"
	"errors"
	"fmt"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

func TestSection9_ATransferredStateBecomesTheReplicasOwn(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	r.engines[3].Install(r.certificate(20), four)
	r.run(10)
	if r.done == nil || r.done.State.N != 20 || len(r.done.Windows) != 7 {
		t.Fatalf("installed %+v, want the state at 20 with 7 clients", r.done)
	}
	if n := r.engines[3].LastExecuted(); n != 20 {
		t.Fatalf("LastExecuted() = %d, want 20", n)
	}
	for _, w := range r.done.Windows {
		low, _ := r.engines[3].ClientInfo(w.Client)
		if low != w.Low || len(w.Bits) == 0 {
			t.Fatalf("the reported window is %+v, but the client's low is %d", w, low)
		}
	}
	r.same(21, puts)
}

func TestSection9_AReplicaWithMostOfTheStateFetchesOnlyTheRest(t *testing.T) {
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
		t.Fatal("no state was installed")
	}
	part := r.bytes
	r.same(21, puts)

	whole := newRing(t, 20, 0, puts)
	whole.engines[3].Install(whole.certificate(20), four)
	whole.run(10)
	if part > whole.bytes/2 {
		t.Fatalf("%d bytes were fetched, want at most half of the whole state's %d", part, whole.bytes)
	}
}

// A lagging replica needs the last stable state, even though the others may have executed the whole window above it
// without that replica's vote.
func TestSection6_5_TheStableStateIsKeptHoweverFarExecutionProceeds(t *testing.T) {
	r := newRing(t, 20, 0, puts)
	for n := 21; n <= 100; n++ {
		b := puts(n)
		for _, e := range r.engines[:3] {
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0,
				Stable: 20})
		}
	}
	r.engines[3].Install(r.certificate(20), four)
	r.run(10)
	if r.done == nil || r.done.State.N != 20 {
		t.Fatalf("installed %+v, want the state at 20", r.done)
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
					e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0,
						Stable: uint64(n-1) / 20 * 20})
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
		t.Fatalf("installed %+v, want the state at 20", r.done)
	}
	for tick := uint64(200); tick < 2000; tick += 100 {
		for _, e := range r.engines[:3] {
			e.Tick(tick, func(message.ReplicaID, message.Message) {})
		}
	}
	for _, e := range r.engines[:3] {
		if len(e.leased) > 0 || e.store.Held().Versions > 2 || e.clients.Held().Versions > 2 {
			t.Fatal("the checkpoint is kept although no peer is still fetching it")
		}
	}
}

// One of the three sources lies (behaviour B31 of the simulator).
func TestSection9_LiarsAreLeftOut(t *testing.T) {
	longtest.Slow(t)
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
				return &message.Nodes{N: m.N, Component: m.Component, Level: m.Level, First: m.First,
					Digests: make([]crypto.Digest, clientChunk)}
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
					t.Fatalf("no state was installed; source errors: %v", errors.Join(r.engines[3].sourceErrors...))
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
			e.Execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0,
				Stable: uint64(n-1) / 20 * 20})
		}
	}
	for _, e := range r.engines[:3] {
		e.finishCheckpoint()
	}
	r.engines[3].Install(old, four)
	r.run(300)
	if r.done != nil || len(r.sent) != 2 || r.sent["*message.FetchManifest"] > 20 {
		t.Fatalf("installed %+v after the messages %v, want nothing installed and only a few queries for manifests",
			r.done, r.sent)
	}
	r.engines[3].Install(r.certificate(80), four)
	r.run(600)
	if r.done == nil || r.done.State.N < 40 || *r.done.State != *r.engines[0].CheckpointState(r.done.State.N) {
		t.Fatalf("installed %+v, want a correct state at 40 or later", r.done)
	}
	r.replay(80)
	r.same(81, puts)
}

// The client "rare" is unchanged in the replica's first target state, so it need not be fetched. The replica then
// executes that client's last request itself, and switches to a newer target.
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
			e.Execute(&consensus.Exec{N: n, TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%20 == 0,
				Stable: (n - 1) / 20 * 20})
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
	r.run(10)
	if r.done != nil || e.transfer.pieces == 0 {
		t.Fatal("the replica does not wait for the pieces of the first target")
	}
	for _, source := range r.engines[:3] {
		execute(source, 81)
		source.Tick(10+leaseTicks+1, nil) // The first target is now gone.
	}
	r.lie = nil
	e.Install(r.certificate(80), four)
	execute(e, 45)
	r.runFrom(10+leaseTicks+1, 5000)
	if r.done == nil || r.done.State.N != 80 {
		t.Fatalf("installed %+v, want the state at 80", r.done)
	}
	r.same(81, fill)
}

// A single transfer is enough, even if newer checkpoints become stable in the meantime. The log supplies the
// remaining batches, and if it cannot, the core asks for another transfer.
func TestSection9_OneTransferIsEnough(t *testing.T) {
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
		t.Fatalf("installed %+v and now fetching %d, want the state at 20 and no further transfer",
			r.done, r.engines[3].Transferring())
	}
	r.replay(40)
	r.same(41, puts)
}

func TestSection9_MessageLossOnlyDelaysATransfer(t *testing.T) {
	r := newRing(t, 20, 5, puts)
	k := 0
	r.lie = func(_ int, m message.Message) message.Message {
		k++
		if k%5 == 0 {
			return nil
		}
		return m
	}
	r.engines[3].Install(r.certificate(20), four)
	r.run(20_000)
	if r.done == nil {
		t.Fatal("no state was installed")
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
		t.Fatalf("installed %+v with batch %d executed, want no transfer and batch 22", r.done, e.LastExecuted())
	}
}
