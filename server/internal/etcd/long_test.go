package etcd

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// readLong takes the steps of a long read as a replica would, and calls between after each.
func (l *lab) readLong(o op.Op, between func()) (all []byte) {
	o.Extended, o.Long = true, true
	for n, step := l.n, o.Encode(); step != nil; between() {
		result, ok := l.app.ReadAt(n, step, l.store, nil)
		if !ok {
			l.Fatalf("a step of %+v was refused", o)
		}
		step, all = l.app.ContinueRead(step, all, result)
	}
	return all
}

func TestALongReadHasTheSameAnswerAtEveryBatchWhileWritesContinue(t *testing.T) {
	usePagesOf(t, allowance{bytes: 1 << 20, work: 30})
	override(t, &compareWork, 2*getCost)
	g, l := generator{rand.New(rand.NewPCG(7, 8)), newModel()}, newLab(t).upgrade()
	write := func() {
		o := request(op.Request{Kind: op.Put, Span: g.span(100), Value: []byte{byte(g.IntN(40))}})
		if g.chance(10) {
			o = request(del(g.span(100)))
		}
		g.m.execute(o)
		l.do(o)
	}
	twice := func(o op.Op) *op.Result {
		first := l.readLong(o, write)
		if second := l.readLong(o, write); !bytes.Equal(first, second) {
			t.Fatalf("%+v has two answers:\n%+v\n%+v", o, l.decode(first), l.decode(second))
		}
		return l.decode(first)
	}
	outcomes := map[bool]int{}
	for range 60 {
		q := get(everything)
		q.Order, q.Limit = op.Order{By: uint8(g.IntN(5)), Descending: g.chance(50)}, 1+g.Int64N(8)
		want := g.m.execute(extended(q)).Response
		got := twice(op.Op{Kind: op.KindPage, Request: q, At: op.After(want.Revision)}).Response
		if want.Revision = 0; !reflect.DeepEqual(got, want) {
			t.Fatalf("%+v\n got %+v\nwant %+v", q, got, want)
		}

		o := extended(txn())
		o.Request.Compares = []op.Compare{{Span: everything, Target: op.TargetValue, Relation: op.Greater, Value: []byte{0}}}
		if r := l.read(o); r.Error == op.ErrUnfinished {
			o.Resume(r)
			holds := g.m.execute(o).Response.Succeeded
			if c := twice(*o).Checked[0]; c.Revision != r.Revision || holds != (len(c.Below) == 0) {
				t.Fatalf("a comparison with the outcome %t at revision %d ended at %+v", holds, r.Revision, c)
			}
			outcomes[holds]++
		}
	}
	if len(outcomes) != 2 {
		t.Errorf("the test missed an outcome: %v", outcomes)
	}
}

func TestALongComparisonOfSweptKeysReportsNoProgress(t *testing.T) {
	l, o := newLab(t).upgrade(), extended(txn())
	l.fill("k", 500, 0)
	l.do(compact(l.app.meta.revision))
	l.idle(60 * secondUS)
	o.Long, o.Request.Compares = true, []op.Compare{{Span: everything, Checked: op.Checked{Revision: 2}}}
	if _, ok := l.app.Read(o.Encode(), l.store, nil); ok {
		t.Error("the read was answered")
	}
	l.expect(op.ErrCompacted, o)
}
