package consensus

import (
	"bytes"
	"cmp"
	"errors"
	"flag"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

var decideSetsFlag = flag.Int("decide.sets", 0,
	"random sets of view changes per number of replicas (0 selects the default)")

// decideSets returns how many random sets of view changes to try for each number of replicas.
func decideSets() int { return cmp.Or(*decideSetsFlag, longtest.Pick(2500, 25_000)) }

// letter returns a digest that tests can refer to by a single character.
func letter(c byte) (d crypto.Digest) {
	d[0] = c
	return d
}

// certified returns a certificate for the only state that the tests use at h.
func certified(h uint64) (c message.Certificate) {
	if h > 0 {
		c.Votes = []message.Checkpoint{{N: h, Digest: letter(byte(h))}}
	}
	return c
}

// oracle is a naive implementation of the decision procedure. It follows the text of protocol.md section 7.3
// literally, using maps.
func oracle(set []*message.ViewChange, q, f int, window uint64, fromQ bool,
	null func(n uint64) crypto.Digest) (h, top uint64, chosen []choice, ok bool) {
	for _, m := range set {
		h = max(h, m.H)
	}
	top = h
	for n := h + 1; n <= h+window; n++ {
		prepared := map[int]message.PQ{}               // This is keyed by the index in set.
		accepted := map[int]map[crypto.Digest]uint64{} // This holds the highest view of each digest.
		for i, m := range set {
			for _, e := range m.P {
				if e.N == n {
					prepared[i] = e
				}
			}
			for _, e := range m.Q {
				if e.N == n {
					if accepted[i] == nil {
						accepted[i] = map[crypto.Digest]uint64{}
					}
					accepted[i][e.Digest] = max(e.View, accepted[i][e.Digest])
				}
			}
		}
		var passed []message.PQ
		var candidates []message.PQ
		for _, m := range set {
			if candidates = append(candidates, m.P...); fromQ {
				candidates = append(candidates, m.Q...)
			}
		}
		for _, e := range slices.DeleteFunc(candidates, func(e message.PQ) bool { return e.N != n }) {
			agree, vouch := 0, 0
			for i, m := range set {
				if p, has := prepared[i]; m.H < n && (!has || p.View < e.View || p.View == e.View && p.Digest == e.Digest) {
					agree++
				}
				if v, has := accepted[i][e.Digest]; has && v >= e.View {
					vouch++
				}
			}
			if agree >= q && vouch >= f+1 {
				passed = append(passed, e)
			}
		}
		if len(passed) > 0 {
			first := slices.MinFunc(passed, func(a, b message.PQ) int {
				return cmp.Or(cmp.Compare(b.View, a.View), bytes.Compare(a.Digest[:], b.Digest[:]))
			})
			chosen, top = append(chosen, choice{n: n, digest: first.Digest}), n
			continue
		}
		without, voted, full := 0, 0, false
		for i, m := range set {
			if _, has := prepared[i]; !has && m.H < n {
				without++
			}
			if m.H < n && len(accepted[i]) > 0 {
				voted++
				full = full || len(accepted[i]) >= protocol.M
			}
		}
		if without < q {
			return h, top, nil, false
		}
		chosen = append(chosen, choice{n: n, digest: null(n), null: true})
		if voted >= f+1 || full {
			top = n
		}
	}
	return h, top, chosen[:top-h], true
}

// randomSet returns view changes that are individually valid but need not be consistent with each other.
func randomSet(rnd *rand.Rand, n int, c *Config) []*message.ViewChange {
	size := protocol.Quorum(n) + rnd.IntN(n-protocol.Quorum(n)+1)
	ids := rnd.Perm(n)[:size]
	views := 1 + rnd.Uint64N(4)
	rare := 1 + rnd.IntN(4) // The higher this is, the fewer entries the view changes have.
	var set []*message.ViewChange
	for _, id := range ids {
		m := &message.ViewChange{
			Replica: message.ReplicaID(id), NewView: views, H: c.Interval * uint64(rnd.IntN(2)*rnd.IntN(2)),
		}
		m.Certificate = certified(m.H)
		for x := m.H + 1; x <= m.H+c.Window; x++ {
			var at []message.PQ
			digests := []crypto.Digest{letter('a'), letter('b'), c.Cluster.NullDigest(c.Epoch, x)}
			for k, d := range digests {
				if rnd.IntN(rare+k) == 0 {
					at = append(at, message.PQ{N: x, Digest: d, View: rnd.Uint64N(views)})
				}
			}
			slices.SortFunc(at, func(a, b message.PQ) int { return bytes.Compare(a.Digest[:], b.Digest[:]) })
			m.Q = append(m.Q, at...)
			if len(at) > 0 && rnd.IntN(rare) == 0 {
				e := at[rnd.IntN(len(at))]
				e.View = rnd.Uint64N(e.View + 1)
				m.P = append(m.P, e)
			}
		}
		set = append(set, m)
	}
	return set
}

func TestSection7_3_DecisionAgreesWithTheOracle(t *testing.T) {
	for n := 4; n <= 7; n++ {
		rnd := rand.New(rand.NewPCG(uint64(n), 7))
		c := testConfig(n, 0)
		c.Interval, c.Window = 2, 4
		null := func(x uint64) crypto.Digest { return c.Cluster.NullDigest(c.Epoch, x) }
		decided, selected, undecided := 0, 0, 0
		for k := range decideSets() {
			c.RulesVersion = rules.EarlyCommitSince - uint64(k%2)
			set := randomSet(rnd, n, &c)
			d := decider{c: &c, f: protocol.MaxFaulty(n), q: protocol.Quorum(n), set: set}
			got, err := d.decide()
			h, top, chosen, ok := oracle(set, d.q, d.f, c.Window, c.allowsEarlyCommit(), null)
			switch {
			case ok != (err == nil) || err != nil && !errors.Is(err, errUndecided):
				t.Fatalf("n %d, set %d: decide returned the error %v, but the oracle reports decided=%v", n, k, err, ok)
			case err != nil:
				undecided++
				continue
			case got.h != h || got.maxS != top || !slices.Equal(got.chosen, chosen):
				t.Fatalf("n %d, set %d: decide returned %+v, but the oracle has h=%d, top=%d and %+v", n, k, got, h, top, chosen)
			}
			decided++
			for _, x := range chosen {
				if !x.null {
					selected++
				}
			}
			rnd.Shuffle(len(set), func(i, j int) { set[i], set[j] = set[j], set[i] })
			again, err := d.decide()
			if err != nil || again.digest(c.Cluster) != got.digest(c.Cluster) {
				t.Fatalf("n %d, set %d: the decision depends on the order of the view changes", n, k)
			}
		}
		if decided < decideSets()/20 || undecided < decideSets()/20 || selected < decideSets()/20 {
			t.Errorf("n %d: %d sets decided, %d undecided, %d numbers selected, so the sets cover too little",
				n, decided, undecided, selected)
		}
	}
}

func TestSection7_3_TwoCertificatesOfOneNumberAreNamed(t *testing.T) {
	c := testConfig(4, 0)
	var set []*message.ViewChange
	for i := range 3 {
		m := &message.ViewChange{Replica: message.ReplicaID(i), NewView: 1, H: c.Interval, Certificate: certified(c.Interval)}
		m.Certificate.Votes[0].Digest = letter(byte('x' + i/2))
		set = append(set, m)
	}
	if _, err := (&decider{c: &c, f: 1, q: 3, set: set}).decide(); !errors.Is(err, errTwoCertificates) {
		t.Fatalf("decide returned the error %v, want errTwoCertificates", err)
	}
}
