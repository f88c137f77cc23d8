package etcd

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func TestLookingAheadCountsTheRestOfARevisionWithinTheLimitOnWork(t *testing.T) {
	override(t, &runKeys, 10)
	l, o := newLab(t), events(1)
	o.LookAhead = true
	l.expect(op.ErrMalformed, o) // The rules are too old.
	l.upgrade().fill("k", 5000, 0)
	o.At.Revision = l.do(request(txn(del(prefix("k")), put("log", nil, 0)))).Revision
	l.do(request(put("log", nil, 0)))
	inverted := op.Span{Key: []byte("k0000027"), End: []byte("k0000023")}
	o.Spans = []op.Span{prefix("k"), prefix("k00001"), key("k0000015"), key("log"), key("none"), inverted}
	if got, want := l.read(o).Ahead, []int64{4990, 100, 1, 1, 0, 0}; !slices.Equal(got, want) {
		t.Errorf("the counts are %v, want %v", got, want)
	}
	o.Spans = slices.Repeat(o.Spans[:1], op.MaxSpans)
	if got := l.read(o).Ahead[0]; got == 0 || got >= 4990 {
		t.Errorf("with %d spans, the read counted %d of 4990 events, want it to stop early", op.MaxSpans, got)
	}
}

// A deletionModel applies random operations both to a lab and to a map.
type deletionModel struct {
	*lab
	random  *rand.Rand
	leaseOf map[string]int64
	deleted []string // deleted holds the keys of the deletions that have not been watched yet.
}

func (m *deletionModel) span() (from, to int, s op.Span) {
	from = m.random.IntN(1000)
	to = from + 1 + m.random.IntN(1<<m.random.IntN(11))
	return from, to, op.Span{Key: fmt.Appendf(nil, "n/%04d", from), End: fmt.Appendf(nil, "n/%04d", to)}
}

func (m *deletionModel) delete(matches func(name string) bool) {
	for _, name := range slices.Sorted(maps.Keys(m.leaseOf)) {
		if matches(name) {
			delete(m.leaseOf, name)
			m.deleted = append(m.deleted, name)
		}
	}
}

func (m *deletionModel) step() {
	from, to, span := m.span()
	switch lease, kind := m.random.Int64N(3), m.random.IntN(20); {
	case kind < 10:
		for i := from; i < to; i++ {
			if kind < 4 {
				lease = int64(i % 3)
			}
			name := fmt.Sprintf("n/%04d", i)
			m.do(request(put(name, nil, lease)))
			m.leaseOf[name] = lease
		}
	case kind < 13:
		_, _, other := m.span()
		spans := []op.Span{key(fmt.Sprintf("n/%04d", from+70)), span, key(fmt.Sprintf("n/%04d", from+140)), other}
		for i, r := range m.do(request(txn(del(spans[0]), del(spans[1]), del(spans[2]), del(spans[3])))).Response.Responses {
			before := len(m.leaseOf)
			m.delete(func(name string) bool { return spans[i].Contains([]byte(name)) })
			if want := before - len(m.leaseOf); int(r.Deleted) != want {
				m.Fatalf("deletion %d of %s found %d keys, want %d", i, spans, r.Deleted, want)
			}
		}
	case kind < 16 || lease == 0:
		m.do(request(del(span)))
		m.delete(func(name string) bool { return span.Contains([]byte(name)) })
	case kind < 19:
		m.do(&op.Op{Kind: op.KindRevoke, Lease: lease})
		m.do(grant(lease, 3600))
		m.delete(func(name string) bool { return m.leaseOf[name] == lease })
	default:
		m.restart()
	}
}

func (m *deletionModel) checkEvents(since int64, span op.Span) {
	var got []string
	ahead := map[int64]int64{} // ahead counts the events of each revision that have been announced but not yet read.
	for o, more := events(since+1), true; more; {
		o.Spans, o.LookAhead = []op.Span{span}, true
		r := m.read(o)
		for _, e := range r.Events {
			if _, ok := ahead[e.Pair.Mod]; ok {
				ahead[e.Pair.Mod]--
			}
			if e.Deleted() {
				got = append(got, string(e.Prev.Key))
			}
		}
		if _, ok := ahead[r.Next.Revision]; !ok && r.More && r.Next.Revision == o.At.Revision {
			ahead[r.Next.Revision] = r.Ahead[0]
		}
		o.At, more = r.Next, r.More
	}
	for revision, excess := range ahead {
		if excess != 0 {
			m.Fatalf("in revision %d, the count of the events of %s was off by %d", revision, span, excess)
		}
	}
	want := slices.DeleteFunc(m.deleted, func(name string) bool { return !span.Contains([]byte(name)) })
	if m.deleted = nil; !slices.Equal(got, want) {
		m.Fatalf("a watch of %s got the deletions %q, want %q", span, got, want)
	}
}

func TestLargeDeletionsAgreeWithAMap(t *testing.T) {
	override(t, &fanout, 64)
	for _, keys := range []int64{7, 150} { // A leaf may hold several runs, and a run may cover several leaves.
		t.Run(fmt.Sprintf("runs of %d keys", keys), func(t *testing.T) {
			override(t, &runKeys, keys)
			compareDeletionsWithAMap(t)
		})
	}
}

func compareDeletionsWithAMap(t *testing.T) {
	override(t, &largeLease, 1000)
	m := deletionModel{newLab(t).upgrade().as("north"), rand.New(rand.NewPCG(3, 4)), map[string]int64{}, nil}
	m.do(grant(1, 3600))
	m.do(grant(2, 3600))
	for round := range 150 {
		since, before := m.app.meta.revision, len(m.leaseOf)
		for range 8 {
			m.step()
		}
		_, _, span := m.span()
		m.checkEvents(since, []op.Span{span, span, everything}[round%3])
		if got := m.count(""); got != int64(len(m.leaseOf)) {
			t.Fatalf("round %d left %d keys, want %d", round, got, len(m.leaseOf))
		}
		for id := int64(1); id <= 2; id++ {
			want := slices.DeleteFunc(slices.Sorted(maps.Keys(m.leaseOf)), func(k string) bool { return m.leaseOf[k] != id })
			if held := m.app.leases.get(id); held.keys != len(want) || held.keyBytes != len(want)*len("n/0000") {
				t.Fatalf("lease %d counts %d keys of %d bytes, want %d keys", id, held.keys, held.keyBytes, len(want))
			}
			if got := m.app.sortedKeys(m.app.leases.get(id)); !slices.Equal(got, want) {
				t.Fatalf("after round %d, lease %d has the keys %q, want %q", round, id, got, want)
			}
		}
		if round%2 == 0 {
			past := op.Request{Kind: op.Range, Span: everything, Revision: since, CountOnly: true}
			if got := m.read(request(past)).Response.Count; got != int64(before) {
				t.Fatalf("revision %d has %d keys, want %d", since, got, before)
			}
		}
		if round%5 == 4 {
			m.do(compact(m.app.meta.revision))
			m.idle(25 * secondUS)
		}
	}
}

// Replicas of different releases may differ in their fanout, so it must not affect where a page ends.
func TestTheFanoutDoesNotChangeResults(t *testing.T) {
	override(t, &runKeys, 150)
	override(t, &largeLease, 1000)
	usePagesOf(t, allowance{bytes: 1 << 20, work: 400})
	results := func(size int) (all []string) {
		override(t, &fanout, size)
		m := deletionModel{newLab(t).upgrade().as("north"), rand.New(rand.NewPCG(5, 6)), map[string]int64{}, nil}
		m.do(grant(1, 3600))
		m.do(grant(2, 3600))
		for range 200 {
			before := m.app.meta.revision
			m.step()
			past := op.Request{Kind: op.Range, Span: everything, Revision: before}
			for _, o := range []*op.Op{extended(get(everything)), extended(past), request(past), events(before)} {
				m.applyEncoded(1, o.Encode())
				all = append(all, string(m.results.Get(0)))
			}
		}
		return all
	}
	want := results(64)
	for _, size := range []int{4, 128} {
		if !slices.Equal(results(size), want) {
			t.Errorf("the results with a fanout of %d differ from those with 64", size)
		}
	}
}

// The deletion uses up the batch's budget, and then holds the executor for longer than the leases' TTL.
func TestAHugeDeletionCostsNobodyALease(t *testing.T) {
	const keys = 2500
	l := newLab(t).upgrade().as("north")
	l.fill("k", keys, 0)
	l.apply(1, grant(1, op.MinTTL), grant(2, op.MinTTL))
	renew := func(id int64) *op.Op { return &op.Op{Kind: op.KindKeepAlive, Lease: id} }
	deletion := extended(txn(slices.Repeat([]op.Request{del(prefix("k"))}, batchWork/keys+1)...))
	r := l.apply(secondUS/2, deletion, extended(del(prefix("other"))), renew(1))
	if r[0].Error != op.OK || r[1].Error != op.ErrAgain {
		t.Fatalf("the deletion ended with %q and the next with %q, want a full batch", r[0].Error, r[1].Error)
	}
	if r[2].TTL != op.MinTTL {
		t.Errorf("a keep-alive in the deletion's batch returned %+v", r[2])
	}
	if r := l.as("south").apply(10*secondUS, renew(2))[0]; r.TTL != op.MinTTL {
		t.Errorf("a keep-alive that had to wait for the deletion returned %+v", r)
	}
}

// No quota covers the places of keys that have left a lease, and nobody pays for passing over them.
func TestALeaseThatHasLostMostOfItsKeysShrinks(t *testing.T) {
	l, list := newLab(t).upgrade(), &op.Op{Kind: op.KindTimeToLive, Lease: 1, WithKeys: true}
	l.do(grant(1, 3600))
	l.fill("k", 1002, 1)
	l.do(request(del(prefix("k0000"))))
	if places, keys := len(l.app.leases.get(1).list), l.do(list).Keys; len(keys) != 2 || places > 17*2 {
		t.Errorf("the lease has the keys %q in %d places, want two keys in at most 34", keys, places)
	}
	l.do(request(txn(del(key("k0001000")), put("new", nil, 1))))
	if got := fmt.Sprintf("%s", l.do(list).Keys); got != "[k0001001 new]" {
		t.Errorf("the lease has the keys %s", got)
	}
}
