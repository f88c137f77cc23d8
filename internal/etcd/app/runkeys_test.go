package app

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func TestALargeDeletionAndOtherWatchesLeaveMostItemsUntouched(t *testing.T) {
	const keys = 20_000
	override(t, &runKeys, 1001) // Most runs then end inside a leaf.
	all, revoke := del(prefix("n/")), func(id int64) *op.Op { return &op.Op{Kind: op.KindRevoke, Lease: id} }
	for name, c := range map[string]struct {
		leases []int64 // The keys take turns among these.
		remove []*op.Op
	}{
		"range":              {[]int64{0}, []*op.Op{request(all)}},
		"leased range":       {[]int64{0, 1, 2}, []*op.Op{request(all)}},
		"transaction":        {[]int64{1}, []*op.Op{request(txn(del(key("n/0000500")), all, all))}},
		"revocation":         {[]int64{1}, []*op.Op{revoke(1)}},
		"alternating leases": {[]int64{1, 2}, []*op.Op{revoke(1), revoke(2)}},
	} {
		l := newLab(t).upgrade().divide(8 << 20).as("north")
		l.do(grant(1, 3600))
		l.do(grant(2, 3600))
		for i := range keys {
			l.do(request(put(fmt.Sprintf("n/%07d", i), nil, c.leases[i%len(c.leases)])))
		}
		for _, o := range c.remove {
			l.do(o)
		}
		o := events(l.app.meta.revision)
		o.Spans = []op.Span{key("a"), prefix("z")}
		if got := l.read(o).Events; len(got) > 0 || l.count("") > 0 {
			t.Fatalf("other keys have the events %v, and %d keys are left", got, l.count(""))
		}
		if n := l.updatedByRuns(0); n > keys/10 {
			t.Errorf("%s: %d of %d items were updated, want at most a tenth", name, n, keys)
		}
		// Planning a deletion settles some of the leaves that an earlier one has marked.
		if n := l.updatedByRuns(l.app.meta.revision); n > 2*fanout {
			t.Errorf("%s: the last deletion updated %d items, want only its first and last leaves", name, n)
		}
		marked := 0
		l.app.index.walk(everything, 0, func(it item) bool {
			if it.deletedIn != 0 {
				marked++
			}
			return true
		})
		if marked > keys/10 {
			t.Errorf("%s: planning marked %d of %d items, want at most a tenth", name, marked, keys)
		}
	}
}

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

// updatedByRuns returns the number of items that the runs from the given revision on have updated so far.
func (l *lab) updatedByRuns(revision int64) (items int) {
	for at, run := range l.app.runs {
		if at.Revision >= revision {
			items += len(run.keys)
			for _, p := range run.parts {
				items += len(p.keys)
			}
		}
	}
	return items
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

// The leaves of a run are updated by whatever comes first: a put, a read, a watch or the sweep.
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
	override(t, &fewHoldings, 1)
	override(t, &detachedPerBatch, 0)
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

// Skipping unchanged keys is not charged, so it must not keep visiting the leaves whose newest keys have been revoked.
func TestAComparisonForgetsTheRevisionsOfRevokedKeys(t *testing.T) {
	override(t, &largeLease, 30)
	l := newLab(t).upgrade()
	l.do(grant(1, 3600))
	l.fill("k", 1000, 0)
	next := l.app.meta.revision + 1
	for i := 0; i < 1000; i += 20 {
		l.do(request(put(fmt.Sprintf("k%07d", i), nil, 1)))
	}
	l.do(&op.Op{Kind: op.KindRevoke, Lease: 1})
	older := op.Compare{Span: everything, Target: op.TargetMod, Relation: op.Less, Number: next}
	holds := l.do(extended(op.Request{Kind: op.Txn, Compares: []op.Compare{older}})).Response.Succeeded
	if newest := l.app.index.root.summarize().put.position().Revision; !holds || newest >= next {
		t.Errorf("the comparison returned %t, and the index still reports a put at revision %d", holds, newest)
	}
}
