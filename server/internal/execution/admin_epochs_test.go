package execution

import (
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

const testPause = 1000 // the minimum time between two incarnations of a replica, in microseconds

// epochConfig sets a checkpoint interval of 4 and a window of 8. A fake signature by replica i has i as its last
// byte.
func epochConfig(c *Config) {
	for i := range byte(4) {
		c.Keys = append(c.Keys, crypto.PublicKey{i})
	}
	c.N, c.Interval, c.Window, c.RejoinPauseUS = 4, 4, 8, testPause
	c.CheckRejoin = func(replica int, _ crypto.PublicKey, g *request.GroupView) bool {
		return int(g.Signature[len(g.Signature)-1]) == replica
	}
}

func rejoinOf(t testing.TB, replica, signer int, incarnation uint32, nonce uint64) request.GroupView {
	t.Helper()
	r := request.Rejoin{Replica: replica, Incarnation: incarnation, Nonce: nonce}
	g, err := r.Group(func([]byte) []byte {
		sig := make([]byte, request.GroupSignatureSize)
		sig[len(sig)-1] = byte(signer)
		return sig
	})
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// runTo executes batches up to n, with a checkpoint every 4, and returns the last output.
func (l *lab) runTo(n uint64, groups ...request.GroupView) (out *Output) {
	for l.lastN < n {
		x := l.next(groups...)
		x.Checkpoint, groups = x.N%4 == 0, nil
		out = l.Execute(x)
	}
	return out
}

func TestSection12_AReplicaRejoinsOneWindowAfterTheNextCheckpoint(t *testing.T) {
	l := newLab(t, &echo{}, epochConfig)
	l.runTo(5)
	out := l.runTo(6, rejoinOf(t, 2, 2, 2, 77), group(t, "a", 1, op{1, "x"}))
	next := out.Executed.Next
	if next == nil || next.Number != 1 || next.Boundary != 8+8 ||
		next.Replicas[2] != (message.Incarnation{Number: 2, Nonce: 77, BeganUS: l.timeUS}) || next.Replicas[1].Number != 1 {
		t.Fatalf("the next epoch is %+v, want epoch 1 after batch 16, with a new incarnation of replica 2", next)
	}
	if len(out.Executed.Skipped) != 1 || len(out.Blocks) != 1 || l.Clients() != 1 {
		t.Errorf("the request was treated as a client's: %+v", out)
	}
	out = l.runTo(12)
	if out.State.Epoch != 0 ||
		out.State.NextConfigDigest != next.ConfigDigest(l.cfg.Cluster, l.cfg.ConfigDigest) {
		t.Errorf("the checkpoint does not name the next epoch: %+v", out.State)
	}
	out = l.runTo(16)
	if out.State.Epoch != 0 || out.State.NextConfigDigest.IsZero() {
		t.Errorf("the state at the boundary is %+v, want it to belong to the old epoch and name the next", out.State)
	}
	out = l.runTo(20)
	if out.State.Epoch != 1 || out.State.ConfigDigest != next.ConfigDigest(l.cfg.Cluster, l.cfg.ConfigDigest) ||
		!out.State.NextConfigDigest.IsZero() || out.Executed.Next != nil {
		t.Errorf("the state after the boundary is %+v, want epoch 1 and no next epoch", out.State)
	}
}

func TestSection12_OtherRequestsToRejoinChangeNothing(t *testing.T) {
	l := newLab(t, &echo{}, epochConfig)
	for name, g := range map[string]request.GroupView{
		"signed by another replica":          rejoinOf(t, 2, 1, 2, 77),
		"for an incarnation too early":       rejoinOf(t, 2, 2, 3, 77),
		"without a nonce":                    rejoinOf(t, 2, 2, 2, 0),
		"from a replica that does not exist": rejoinOf(t, 4, 4, 2, 77),
	} {
		if out := l.runTo(l.lastN+1, g); out.Executed.Next != nil {
			t.Errorf("a request %s was granted", name)
		}
	}
	first := rejoinOf(t, 2, 2, 2, 77)
	boundary := l.runTo(l.lastN+1, first).Executed.Next.Boundary
	if got := l.runTo(l.lastN+1, first).Executed.Next.Replicas[2]; got.Nonce != 77 || got.Number != 2 {
		t.Errorf("a repeated request changed the incarnation to %+v", got)
	}
	if got := l.runTo(l.lastN+1, rejoinOf(t, 2, 2, 3, 78)).Executed.Next.Replicas[2]; got.Nonce != 77 {
		t.Errorf("another incarnation was granted within the pause: %+v", got)
	}
	l.timeUS += testPause
	next := l.runTo(l.lastN+1, rejoinOf(t, 2, 2, 3, 78), rejoinOf(t, 0, 0, 2, 5)).Executed.Next
	if next.Replicas[2].Nonce != 78 || next.Replicas[0].Nonce != 5 || next.Boundary != boundary || next.Number != 1 {
		t.Errorf("the next epoch is %+v, want both new incarnations in epoch 1", next)
	}
}

// The epochs must survive both being saved to disk and being transferred to another replica.
func TestSection12_EpochsTravelWithTheState(t *testing.T) {
	for _, at := range []int{12, 16, 20} { // before, at and after the boundary
		r := newRing(t, 0, 0, puts)
		cfg := labConfig()
		epochConfig(&cfg)
		cfg.SaveBytes, cfg.Self = 1, 3
		h := newHost(t, cfg, newLabMachine)
		for n := 1; n <= at; n++ {
			b := puts(n)
			if n == 6 {
				b = message.NewBatch(cfg.Cluster, message.Header{N: 6, WallUS: 6000}, []request.GroupView{rejoinOf(t, 2, 2, 2, 77)})
			}
			h.execute(&consensus.Exec{N: uint64(n), TimeUS: int64(1000 * n), Digest: b.Digest, Batch: b, Checkpoint: n%4 == 0})
			if n%4 == 0 {
				h.settle()
			}
		}
		if h.SavedN() != uint64(at) {
			t.Fatalf("saved the state at %d, want %d", h.SavedN(), at)
		}
		again := opened(t, h)
		if again.epochs.number(&cfg) != h.epochs.number(&cfg) || again.epochs.latest().Replicas[2].Nonce != 77 {
			t.Errorf("after a restart at %d, the epochs are %+v, want %+v", at, again.epochs, h.epochs)
		}
		empty, err := New(cfg, newLabMachine())
		if err != nil {
			t.Fatal(err)
		}
		r.engines = []*Engine{h.Engine, h.Engine, h.Engine, empty}
		r.install(uint64(at))
		if empty.epochs.number(&cfg) != h.epochs.number(&cfg) || empty.epochs.latest().Replicas[2].Nonce != 77 {
			t.Errorf("after a transfer at %d, the epochs are %+v, want %+v", at, empty.epochs, h.epochs)
		}
	}
}
