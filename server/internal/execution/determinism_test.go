package execution

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine/kv"
)

// randomRun executes random batches, and returns the checkpoint states and the digests of all blocks. It calls
// curious, if that is not nil, after each batch.
func randomRun(t *testing.T, curious func(l *lab)) (states []message.State, blocks []crypto.Digest) {
	rnd := rand.New(rand.NewPCG(9, 9))
	l := newLab(t, kv.New(), func(c *Config) { c.MaxClients = 4 })
	base := map[string]uint64{}
	for range longtest.Pick(60, 200) {
		var groups []request.GroupView
		for range rnd.IntN(5) {
			groups = append(groups, randomCommands(t, rnd, base))
		}
		x := l.next(groups...)
		x.Checkpoint = x.N%3 == 0
		out := l.Execute(x)
		if out.State != nil {
			states = append(states, *out.State)
		}
		for i := range out.Blocks {
			blocks = append(blocks, out.Blocks[i].Digest)
		}
		if curious != nil {
			curious(l)
		}
	}
	return states, blocks
}

func TestQueriesAndTheCollectorChangeNoRoot(t *testing.T) {
	states, blocks := randomRun(t, nil)
	defer debug.SetGCPercent(debug.SetGCPercent(5))
	rnd := rand.New(rand.NewPCG(1, 1))
	again, againBlocks := randomRun(t, func(l *lab) {
		for range 20 {
			name := string(rune('a' + rnd.IntN(6)))
			low, next := l.ClientInfo(name)
			l.Lookup(name, rnd.Uint64N(3), low+rnd.Uint64N(2+next-low))
		}
		l.Dump(rnd.Uint64N(l.lastN+1), rnd.IntN(1000))
		l.Log(rnd.Uint64N(l.lastN+1), rnd.IntN(5))
		if rnd.IntN(5) == 0 {
			l.Advance()
			snapshotRoot(l.Engine, l.checkpointN)
		}
	})
	if len(states) != len(again) || len(blocks) != len(againBlocks) {
		t.Fatalf("the first run has %d states and %d blocks, but the second has %d and %d",
			len(states), len(blocks), len(again), len(againBlocks))
	}
	for i := range states {
		if states[i] != again[i] {
			t.Fatalf("the first run has the state %+v, but the second has %+v", states[i], again[i])
		}
	}
	for i := range blocks {
		if blocks[i] != againBlocks[i] {
			t.Fatalf("block %d has digest %s in the first run, but %s in the second", i, blocks[i], againBlocks[i])
		}
	}
}

func TestCheckpointsOfAnyIntervalAgree(t *testing.T) {
	often, seldom := newLab(t, kv.New(), nil), newLab(t, kv.New(), nil)
	for i := range uint64(60) {
		g := group(t, "a", 1, op{3 * i, fmt.Sprintf("put k%d %d", i%17, i)}, op{3*i + 1, fmt.Sprintf("delete k%d", i%5)})
		a := often.exec(g)
		x := seldom.next(g)
		x.Checkpoint = x.N%20 == 0
		if b := seldom.Execute(x); b.State != nil && *a.State != *b.State {
			t.Fatalf("after batch %d, the two intervals give different states: %+v and %+v", x.N, a.State, b.State)
		}
	}
	for _, n := range []uint64{40, 60} {
		if s := seldom.CheckpointState(n); s == nil || s.N != n {
			t.Fatalf("CheckpointState(%d) = %+v, want the state of that checkpoint", n, s)
		}
	}
	if seldom.CheckpointState(20) != nil || seldom.CheckpointState(0) != nil {
		t.Fatal("got a state for a checkpoint that should not be retained")
	}
	for _, c := range seldom.checkpoints {
		if got := snapshotRoot(seldom.Engine, c.state.N); got != c.state.AppRoot {
			t.Fatalf("the snapshot at %d has root %s, but its state says %s", c.state.N, got, c.state.AppRoot)
		}
	}
}

// A state that is digested in small steps, while later batches change it, has the same digest as one that is
// digested all at once.
func TestACheckpointCapturesTheStateAtItsStart(t *testing.T) {
	for seed := range longtest.Pick[uint64](4, 20) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		edit := func(c *Config) { c.MaxClients = 4 }
		atOnce, slow := newLab(t, kv.New(), edit), newLab(t, kv.New(), edit)
		want, got := map[uint64]*message.State{}, map[uint64]*message.State{}
		note := func(s *message.State) {
			if s != nil {
				got[s.N] = s
			}
		}
		base := map[string]uint64{}
		for range 100 {
			var groups []request.GroupView
			for range rnd.IntN(4) {
				groups = append(groups, randomCommands(t, rnd, base))
			}
			x := atOnce.next(groups...)
			x.Checkpoint = x.N%10 == 0
			if x.Checkpoint {
				want[x.N] = atOnce.Execute(x).State
			} else {
				atOnce.Execute(x)
			}
			note(slow.Engine.Execute(x).State)
			for range rnd.IntN(3) {
				note(slow.advanceDigest(1 + rnd.IntN(40)))
			}
		}
		note(slow.finishCheckpoint())
		for n, s := range want {
			if got[n] == nil || *got[n] != *s {
				t.Fatalf("seed %d: checkpoint %d is %+v, but digesting it in one step gives %+v", seed, n, got[n], s)
			}
		}
	}
}

// randomCommands returns a group of random commands on a small set of keys.
func randomCommands(t *testing.T, rnd *rand.Rand, base map[string]uint64) request.GroupView {
	g := randomGroup(t, rnd, base)
	own := request.Group{Client: string(g.Client), Session: g.Session}
	var r request.Request
	for cur := g.Cursor(); cur.Next(&r); {
		r.Op = fmt.Appendf(nil, "%s k%d", []string{"put", "put", "get", "delete"}[rnd.IntN(4)], rnd.IntN(100))
		if r.Op[0] == 'p' {
			r.Op = fmt.Appendf(r.Op, " %s", text(rnd.IntN(2*merkle.MaxInline)))
		}
		own.Requests = append(own.Requests, r)
	}
	return view(t, &own)
}
