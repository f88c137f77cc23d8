package model

import (
	"iter"
	"math/bits"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// This file ties the model to the real code. Here n is 1.

const window = 2

var cluster crypto.ClusterID

func (d digest) real() crypto.Digest {
	if d == null {
		return cluster.NullDigest(0, 1)
	}
	return crypto.Digest{byte(d)}
}

func (r replica) viewChange() *message.ViewChange {
	m := &message.ViewChange{NewView: latest}
	if d, v := r.p(); v > 0 {
		m.P = []message.PQ{{N: 1, Digest: d.real(), View: uint64(v)}}
	}
	for d := range digest(last) {
		if v := r.get(d); v > 0 {
			m.Q = append(m.Q, message.PQ{N: 1, Digest: d.real(), View: uint64(v)})
		}
	}
	slices.SortFunc(m.Q, func(a, b message.PQ) int { return slices.Compare(a.Digest[:], b.Digest[:]) })
	return m
}

// An oracle runs the real decision procedure. It does so by replaying the record of a new view, which is checked just
// as a backup checks the message.
type oracle struct {
	recovery  *consensus.Recovery
	decisions map[crypto.Digest]opening // decisions holds every conceivable decision, by the digest that NewView signs.
}

func newOracle(t *testing.T, z size, version uint64) oracle {
	recovery, err := consensus.NewRecovery(consensus.Config{
		Params:   message.Params{N: z.replicas, Interval: 1, Window: window, ClientWindow: 64, RulesVersion: version},
		Pipeline: 1, Depth: 1, Timeout: 4, SyncInterval: 1, RetryFirst: 1,
	}, nil, consensus.Restored{})
	if err != nil {
		t.Fatal(err)
	}
	o := oracle{recovery, map[crypto.Digest]opening{}}
	checkpoint := make([]byte, 8+len(crypto.Digest{}))
	o.decisions[cluster.Hash(crypto.TagNewView, crypto.AppendU32(checkpoint, 0))] = opening{kind: free}
	add := func(d digest, byConditionB byte) {
		head, name := crypto.AppendU64(crypto.AppendU32(checkpoint, 1), 1), d.real()
		o.decisions[cluster.Hash(crypto.TagNewView, slices.Concat(head, name[:], []byte{byConditionB}))] = opening{chosen, d}
	}
	add(null, 1)
	for d := range z.batches + 1 {
		add(d, 0)
	}
	return o
}

// decide adds to found whatever a backup accepts as the decision for the given view changes.
func (o oracle) decide(changes []*message.ViewChange, found map[opening]bool) {
	for signed, x := range o.decisions {
		if found[x] {
			continue
		}
		m := &message.NewView{View: latest, ViewChanges: make([]message.ViewChangeRef, len(changes)), DecisionDigest: signed}
		if o.recovery.Take(&consensus.Record{Kind: consensus.RecNewView, View: latest, Msg: m, Set: changes}) == nil {
			found[x] = true
		}
	}
}

// lies returns a view change for each entry in P and each set of digests in Q.
func lies(z size) (all []*message.ViewChange) {
	for q := range only(z.batches + 1) {
		var r replica
		for d := range z.batches + 1 {
			if q.has(d) {
				r = r.with(d, sampleViews)
			}
		}
		all = append(all, r.viewChange())
		for d := range z.batches + 1 {
			for v := 1; v <= r.get(d); v++ {
				all = append(all, r.with(pDigest, int(d)).with(pView, v).viewChange())
			}
		}
	}
	return all
}

// quorums yields the subsets of all that have at least q members.
func quorums(all []*message.ViewChange, q int) iter.Seq[[]*message.ViewChange] {
	return func(yield func([]*message.ViewChange) bool) {
		for members := range uint(1) << len(all) {
			var subset []*message.ViewChange
			for rest := members; rest != 0; rest &= rest - 1 {
				subset = append(subset, all[bits.TrailingZeros(rest)])
			}
			if len(subset) >= q && !yield(subset) {
				return
			}
		}
	}
}

func TestTheModelAllowsEveryRealDecision(t *testing.T) {
	longtest.Slow(t)
	compareDecisions(t, design{unsyncedPrepare: true}, 0) // Unlike classic, this design also reaches undecided states.
	compareDecisions(t, early, rules.EarlyCommitSince)
}

func compareDecisions(t *testing.T, d design, version uint64) {
	m := newModel(d, small)
	o, lies := newOracle(t, small, version), lies(small)
	for _, s := range m.sample(longtest.Pick(100, 1000)) {
		var correct []*message.ViewChange
		for _, r := range s.replicas[:m.correct] {
			correct = append(correct, r.viewChange())
		}
		want := map[opening]bool{}
		o.decide(correct, want)
		if m.decides(&s) != (len(want) > 0) {
			t.Fatalf("in the state %x, decides returns %t, but the real decisions are %v", s, m.decides(&s), want)
		}
		for _, lie := range lies {
			for changes := range quorums(append(correct, lie), m.q) {
				o.decide(changes, want)
			}
		}
		for x := range want {
			if got := m.openings(&s); !slices.Contains(got, x) {
				t.Fatalf("in the state %x, a real backup %v, but the model allows only %q", s, x, got)
			}
		}
	}
}
