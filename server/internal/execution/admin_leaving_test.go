package execution

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// realSettings returns valid settings. keys has a digit for each replica's key, with 0 for a removed replica.
func realSettings(keys, owners string) []byte {
	s := rules.Settings{
		Versions: rules.Versions{Rules: 3}, Organisations: owners, StateMachine: "kv", ClientAuth: "none",
		CheckpointInterval: 4, WindowCheckpoints: 2, MaxBatch: 8192, MaxBatchBytes: 1 << 20, WindowBytes: 1 << 28,
		ClientWindow: 64, ReplyBytes: 1024, MaxCachedResult: 64, MaxClients: 1, MaxStateBytes: 1 << 20,
	}
	for i, k := range keys {
		n := rules.Node{Removed: true}
		if k != '0' {
			key := crypto.FormatPublicKey(crypto.DevelopmentSigner(crypto.ClusterID{}, int(k)).Public())
			n = rules.Node{Host: "127.0.0.1", Port: 2000 + i, PeerPort: 3000 + i, Key: key}
		}
		s.Nodes = append(s.Nodes, n)
	}
	values := append(s.Agreed(), s.Addresses()...)
	b := crypto.AppendU32(nil, uint32(len(values)))
	for _, v := range values {
		b = crypto.AppendString(crypto.AppendString(b, v.Name), v.Value)
	}
	return b
}

func sevenVoters(c *Config) {
	epochConfig(c)
	withQuorum(c)
	c.RulesVersion, c.Agreed = 3, realSettings("1234567", "west=4,5,6")
	c.Settle = func(settings []byte) (message.Params, error) {
		p := c.Params
		s, err := rules.Read(c.Cluster, settings)
		if err != nil {
			return p, err
		}
		p.N, p.Keys, p.ConfigDigest = len(s.Nodes), make([]crypto.PublicKey, len(s.Nodes)), s.Digest(c.Cluster)
		for i, n := range s.Nodes {
			if !n.Removed {
				p.Keys[i] = rules.KeyBytes(n.Key)
			}
		}
		return p, nil
	}
	c.Params, _ = c.Settle(c.Agreed)
}

func (c *council) proposeMembers(e *Engine, keys, owners string) string {
	return c.ask(0, (&request.Change{From: e.SettingsDigest(), Settings: realSettings(keys, owners)}).AppendOp(nil))
}

func TestLeaversRetireOnePerEpochWhateverElseIsOrdered(t *testing.T) {
	l := newLab(t, &echo{}, sevenVoters)
	c := &council{t: t, run: func(groups ...request.GroupView) *Output { return l.runTo(l.lastN+1, groups...) }}
	refused := func(keys, owners, want string) {
		t.Helper()
		if got := c.proposeMembers(l.Engine, keys, owners); !strings.Contains(got, want) {
			t.Fatalf("%s with %q: got %q, want %q", keys, owners, got, want)
		}
	}
	begins := func(wakeUS int64, voters ...int) {
		t.Helper()
		got := l.runTo(l.epochs.next.Boundary).Executed.WakeUS
		if now := l.cfg.Members(l.epochs.now); got != wakeUS || !slices.Equal(now, voters) {
			t.Fatalf("epoch %d has the voters %v and wakes at %d, want %v and %d", l.Epoch(), now, got, voters, wakeUS)
		}
	}
	refused("1234007", "LEAVING=6", "only one voting replica")
	refused("1234067", "LEAVING=3,5,6", "3 ")
	refused("1234568", "LEAVING=6", rules.NotALeaver.With(6))
	refused("12345678", "LEAVING=7", rules.NotALeaver.With(7))
	c.approve(1, c.proposeMembers(l.Engine, "1234067", "LEAVING=5,6"))
	begins(1, 0, 1, 2, 3, 5, 6)

	c.run(rejoinOf(t, 5, 5, 2, 77), rejoinOf(t, 6, 6, 2, 78))
	refused("9234007", "LEAVING=6", "only one voting replica")
	c.approve(1, c.proposeMembers(l.Engine, "1234007", "LEAVING=6 north=0"))
	begins(1, 0, 1, 2, 3, 6)

	c.run()
	begins(0, 0, 1, 2, 3)
	if c.run().Executed.Next != nil || !slices.Equal(l.latestSettings(), realSettings("1234000", "north=0")) {
		t.Errorf("the cluster has not settled on the final settings: %v", rules.ValuesOf(l.latestSettings()))
	}
	if acts, _ := l.Acts(0); !strings.Contains(fmt.Sprint(acts[len(acts)-1].Changes), "nodes[6].key") {
		t.Errorf("the trail ends with %+v, want the last removal", acts[len(acts)-1])
	}
}

func TestLeaversRetireAfterARestartOrAStateTransfer(t *testing.T) {
	for _, stop := range []uint64{8, 12, 16, 24} { // The epochs end with the batches 12, 24 and 36.
		cfg := labConfig()
		cfg.SaveBytes, cfg.Self = 1, 3
		sevenVoters(&cfg)
		batch := func(e *Engine, groups ...request.GroupView) *consensus.Exec {
			n := e.lastN + 1
			b := message.NewBatch(cfg.Cluster, message.Header{N: n}, groups)
			return &consensus.Exec{N: n, TimeUS: int64(n), Digest: b.Digest, Batch: b, Checkpoint: n%4 == 0}
		}
		h := newHost(t, cfg, newKV)
		c := &council{t: t, run: func(groups ...request.GroupView) *Output { return h.execute(batch(h.Engine, groups...)) }}
		c.approve(1, c.proposeMembers(h.Engine, "1234067", "LEAVING=5,6"))
		for h.lastN < stop {
			c.run()
			h.settle()
		}
		fetched, err := New(cfg, newKV())
		if err != nil {
			t.Fatal(err)
		}
		r := newRing(t, 0, 0, puts)
		r.engines = []*Engine{h.Engine, h.Engine, h.Engine, fetched}
		r.install(stop)
		for i, e := range []*Engine{h.Engine, opened(t, h), fetched} {
			if e.lastN != stop || (e.wakeUS() == 1) != (stop%12 == 0) {
				t.Fatalf("stop %d: engine %d is at batch %d, and wakes at %d", stop, i, e.lastN, e.wakeUS())
			}
			for e.lastN < 40 {
				e.Execute(batch(e))
			}
			for e.Digesting() {
				e.Advance()
			}
			if voters := e.cfg.Members(e.epochs.now); len(voters) != 4 || *e.CheckpointState(40) != *h.CheckpointState(40) {
				t.Errorf("stop %d: engine %d has the voters %v and the state %+v", stop, i, voters, e.CheckpointState(40))
			}
		}
	}
}
