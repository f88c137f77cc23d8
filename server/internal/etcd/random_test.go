package etcd

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
)

// A generator draws operations that suit the current state of a model.
type generator struct {
	*rand.Rand
	m *model
}

func (g generator) chance(percent int) bool { return g.IntN(100) < percent }

func (g generator) span(percentSingle int) op.Span {
	draw := func() []byte { return fmt.Appendf(nil, "%c%d", 'a'+g.IntN(5), g.IntN(6)) }
	switch {
	case g.chance(percentSingle):
		return op.Span{Key: draw()}
	case g.chance(50):
		return prefix(string(draw()[:1]))
	case g.chance(30):
		return op.Span{Key: draw(), End: []byte{0}}
	}
	return op.Span{Key: draw(), End: draw()}
}

// revision returns a revision that is usually readable, and sometimes just outside the readable range.
func (g generator) revision() int64 {
	return max(1, g.m.compacted-1+g.Int64N(g.m.revision-g.m.compacted+3))
}

func (g generator) lease() int64 { return []int64{1, 2, 3, -4}[g.IntN(4)] }

func (g generator) value() []byte {
	if g.chance(10) {
		return nil
	}
	return bytes.Repeat([]byte{byte(g.IntN(3))}, []int{1, 1, 1, 40, 300}[g.IntN(5)])
}

func (g generator) request(depth int) op.Request {
	switch n := g.IntN(100); {
	case n < 40:
		q := op.Request{Kind: op.Put, Span: g.span(100), PrevKV: g.chance(50)}
		q.IgnoreValue, q.IgnoreLease = g.chance(5), g.chance(5)
		if !q.IgnoreValue {
			q.Value = g.value()
		}
		if !q.IgnoreLease && g.chance(25) {
			q.Lease = g.lease()
		}
		return q
	case n < 50:
		return op.Request{Kind: op.Delete, Span: g.span(60), PrevKV: g.chance(50)}
	case n < 75 || depth == 3:
		q := op.Request{Kind: op.Range, Span: g.span(20), Limit: g.Int64N(12) - 5}
		q.KeysOnly, q.CountOnly = g.chance(15), g.chance(10)
		if g.m.upgraded && g.chance(50) {
			q.Order, q.Limit = op.Order{By: uint8(g.IntN(5)), Descending: g.chance(50)}, 1+g.Int64N(8)
		}
		if g.m.upgraded && g.chance(10) {
			q.Lease = g.lease()
		}
		for _, field := range []*int64{&q.Revision, &q.Revision, &q.MinMod, &q.MaxMod, &q.MinCreate, &q.MaxCreate} {
			if g.chance(12) {
				*field = g.revision()
			}
		}
		return q
	}
	q := op.Request{Kind: op.Txn}
	for range g.IntN(3) {
		c := op.Compare{Span: g.span(80), Target: op.Target(g.IntN(5)), Relation: op.Relation(g.IntN(4))}
		c.Number, c.Value = []int64{0, 1, g.revision()}[g.IntN(3)], g.value()
		q.Compares = append(q.Compares, c)
	}
	for range g.IntN(4) {
		q.Success, q.Failure = append(q.Success, g.request(depth+1)), append(q.Failure, g.request(depth+1))
	}
	return q
}

func (g generator) op() *op.Op {
	switch n := g.IntN(1000); {
	case n < 3:
		return &op.Op{Kind: op.KindRaise, Revision: []int64{1, 2, 1e9}[g.IntN(3)]}
	case n < 30:
		return compact(g.revision())
	case n < 100:
		return grant(g.lease(), g.Int64N(12))
	case n < 160:
		kinds := []op.Kind{op.KindRevoke, op.KindKeepAlive, op.KindTimeToLive}
		return &op.Op{Kind: kinds[g.IntN(3)], Lease: g.lease(), WithKeys: true}
	case n < 170:
		return &op.Op{Kind: op.KindLeases}
	case n < 200:
		rest := del(op.Span{Key: g.span(100).Key, End: []byte{0}})
		return g.wrap(txn(g.request(2), rest, g.request(2), g.request(2)))
	case n < 240:
		return g.wrap(txn(txn(g.request(2), g.request(2)), txn(del(g.span(30)), del(g.span(0))), get(everything)))
	}
	return g.wrap(g.request(1))
}

func (g generator) wrap(q op.Request) *op.Op {
	return &op.Op{Kind: op.KindRequest, Request: q, Extended: g.m.upgraded}
}

// override changes a variable for one test.
func override[T any](t *testing.T, variable *T, value T) {
	old := *variable
	t.Cleanup(func() { *variable = old })
	*variable = value
}

// usePagesOf shrinks the pages for one test, so that most responses span several pages.
func usePagesOf(t *testing.T, a allowance) {
	page, write := pageAllowance, writeAllowance
	t.Cleanup(func() { pageAllowance, writeAllowance = page, write })
	pageAllowance, writeAllowance = a, a
}

// An answer is what a read returned at the end of batch n.
type answer struct {
	n          uint64
	op, result []byte
}

// The same batches go to the model and to two replicas, one of which restarts after each batch. The rules are
// raised on the way.
func TestRandomOperationsAgreeWithAModelAndSurviveRestarts(t *testing.T) {
	usePagesOf(t, allowance{bytes: 200, work: 30})
	override(t, &runKeys, 3)
	override(t, &largeLease, 30)
	var pages, answered, forgotten int
	for seed := range uint64(longtest.Pick(3, 60)) {
		override(t, &fanout, []int{4, 128}[seed%2]) // With small nodes, a few keys make a deep tree.
		g := generator{rand.New(rand.NewPCG(seed, 41)), newModel()}
		steady, restarted := newLab(t), newLab(t)
		var answers []answer
		for batch := range 300 {
			if batch == int(seed%3)*120 {
				g.m.upgraded, steady, restarted = true, steady.upgrade(), restarted.upgrade()
			}
			pages += checkBatch(g, steady, restarted)
			watch := checkEvents(g, steady)
			for _, o := range []*op.Op{g.wrap(g.request(1)), g.wrap(get(g.span(0))), watch, {Kind: op.KindStatus}} {
				if result, ok := steady.app.Read(o.Encode(), steady.store, nil); ok {
					answers = append(answers, answer{steady.n, o.Encode(), result})
				}
			}
			for range 10 {
				a := answers[len(answers)-1-g.IntN(min(len(answers), 400))]
				again, ok := steady.app.ReadAt(a.n, a.op, steady.store, nil)
				switch {
				case ok && !bytes.Equal(again, a.result):
					t.Fatalf("seed %d: the answer for batch %d has changed by batch %d:\n%+v\n%+v",
						seed, a.n, steady.n, steady.decode(a.result), steady.decode(again))
				case ok:
					answered++
				case steady.n-a.n < 5:
					if o := (op.Op{}); o.Decode(a.op) == op.OK && o.Kind == op.KindRequest && latestOnly(&o.Request) {
						t.Fatalf("seed %d: batch %d cannot be read at batch %d", seed, a.n, steady.n)
					}
				default:
					forgotten++
				}
			}
		}
		if steady.store.Root() != restarted.store.Root() {
			t.Fatalf("seed %d: the restarts changed the state", seed)
		}
		checkSweptClean(g.m, steady)
	}
	if pages == 0 || answered == 0 || forgotten == 0 {
		t.Errorf("the test missed cases: %d further pages, %d past reads, %d forgotten", pages, answered, forgotten)
	}
}

func latestOnly(q *op.Request) bool { return q.Kind == op.Range && q.Revision == 0 }

// checkBatch executes a random batch, and returns the number of further pages that its results needed.
func checkBatch(g generator, steady, restarted *lab) (pages int) {
	afterUS := []int64{1, 1000, 400_000, 900_000, 60 * secondUS}[g.IntN(5)]
	g.m.pass(afterUS)
	var ops []*op.Op
	var want []*op.Result
	for i := range g.IntN(8) {
		ops = append(ops, g.op())
		want = append(want, g.m.execute(ops[i]))
	}
	got := steady.apply(afterUS, ops...)
	if other := restarted.apply(afterUS, ops...); !reflect.DeepEqual(got, other) {
		steady.Fatalf("batch %d has different results after a restart", steady.n)
	}
	if steady.store.Size() != restarted.store.Size() {
		steady.Fatalf("the state after batch %d has a different size after a restart", steady.n)
	}
	restarted.restart()
	for i, o := range ops {
		if got[i].Error == op.OK && o.Kind == op.KindRequest {
			if swept(&o.Request, &got[i].Response, steady.app.meta.swept) {
				continue // The same batch compacted an old revision that this request had begun to read.
			}
			pages += steady.complete(&o.Request, &got[i].Response)
		}
		if !reflect.DeepEqual(got[i], want[i]) {
			steady.Fatalf("batch %d: %+v\n got %+v\nwant %+v", steady.n, o, got[i], want[i])
		}
	}
	return pages
}

func swept(q *op.Request, r *op.Response, to op.Position) bool {
	for i := range r.Responses {
		if swept(&q.Branch(r.Succeeded)[i], &r.Responses[i], to) {
			return true
		}
	}
	return q.Revision > 0 && r.Rest != nil && r.Rest.At.Compare(to) < 0
}

// checkEvents reads all events since a random revision, and returns the read of the first page.
func checkEvents(g generator, l *lab) *op.Op {
	first := op.Op{Kind: op.KindEvents, At: op.Position{Revision: g.revision()}, PrevKV: g.chance(70)}
	first.Spans = []op.Span{g.span(30), g.span(30)}
	var got, want []op.Event
	for o, more := first, true; more; {
		r := l.read(&o)
		if r.Error == op.ErrCompacted && first.At.Revision < g.m.compacted {
			return &first
		}
		got, o.At, more = append(got, r.Events...), r.Next, r.More
		if r.Error != op.OK || !more && r.Next != op.After(max(g.m.revision, first.At.Revision-1)) {
			l.Fatalf("the events from %v end at %v with %q, at revision %d", first.At, r.Next, r.Error, g.m.revision)
		}
	}
	for _, e := range g.m.events {
		matches := slices.ContainsFunc(first.Spans, func(s op.Span) bool { return s.Contains(e.Pair.Key) })
		if !first.PrevKV {
			e.Prev = nil
		}
		if matches && e.Pair.Mod >= first.At.Revision {
			want = append(want, e)
		}
	}
	if !reflect.DeepEqual(got, want) {
		l.Fatalf("batch %d: %+v\n got %+v\nwant %+v", l.n, first, got, want)
	}
	return &first
}

// checkSweptClean checks that after a full compaction, the state holds nothing but the current keys.
func checkSweptClean(m *model, l *lab) {
	l.idle(60 * secondUS) // All leases expire.
	l.do(compact(l.do(request(put("last", nil, 0))).Revision))
	l.idle(60 * secondUS)
	entries, live := 0, int64(1)
	for range l.store.Scan(nil) {
		entries++
	}
	for _, p := range m.keys[m.revision] {
		if p.Lease == 0 {
			live++
		}
	}
	if int64(entries) != live+1 || l.count("") != live {
		l.Fatalf("the state has %d entries and %d keys, want %d keys and the metadata", entries, l.count(""), live)
	}
	if _, set := l.store.TimerAt(timerKey); set {
		l.Fatal("the timer is still set, although nothing is left to do")
	}
}
