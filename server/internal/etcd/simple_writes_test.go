package etcd

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// afterFullBatch uses up the budget of a batch and the share of each name, and then has each name submit o 200 times.
// It returns how many of those operations were admitted.
func (l *lab) afterFullBatch(o *op.Op, names ...string) (admitted int) {
	l.restart()
	b := statemachine.Batch{N: 1, TimeUS: 1}
	add := func(n int, o *op.Op) {
		for _, name := range names {
			b.Ops = append(b.Ops, slices.Repeat([]statemachine.Op{{Client: name + "/1", Data: o.Encode()}}, n)...)
		}
	}
	add(100, request(put("n/large", make([]byte, 100<<10), 0)))
	first := len(b.Ops)
	add(200, o)
	l.app.Apply(&b, l.store, &l.results)
	for i := first; i < len(b.Ops); i++ {
		if l.decode(l.results.Get(i)).Error != op.ErrAgain {
			admitted++
		}
	}
	return admitted
}

func TestAFullBatchStillExecutesALimitedNumberOfSimpleWrites(t *testing.T) {
	small, north := put("n/a", nil, 0), []string{"north"}
	sorted := txn(small)
	sorted.Failure = []op.Request{{Kind: op.Range, Span: small.Span, Limit: 1, Order: op.Order{By: op.ByValue}}}
	var many []string
	for i := range 10 {
		many = append(many, fmt.Sprint("name", i))
	}
	for _, c := range []struct {
		name  string
		lab   *lab
		op    *op.Op
		names []string
		want  int
	}{
		{"a put", newLab(t).upgrade(), extended(small), north, 128},
		{"a transaction", newLab(t).upgrade(), extended(txn(small)), north, 128},
		{"two names", newLab(t).upgrade(), extended(small), many[:2], 256},
		{"many names", newLab(t).upgrade(), extended(small), many, 1024},
		{"one writer among many names", newLab(t).divide(1 << 30), extended(small), slices.Concat(many, north), 128},
		{"a range", newLab(t).upgrade(), extended(del(prefix("n/"))), north, 0},
		{"a sorted read", newLab(t).upgrade(), extended(sorted), north, 0},
		{"a large value", newLab(t).upgrade(), extended(put("n/a", make([]byte, 1024), 0)), north, 0},
		{"the old encoding", newLab(t).upgrade(), request(small), north, 0},
		{"the old rules", newLab(t), extended(small), north, 0},
	} {
		if got := c.lab.afterFullBatch(c.op, c.names...); got != c.want {
			t.Errorf("%s: the batch admitted %d operations, want %d", c.name, got, c.want)
		}
	}
}

// Simple writes are exempt from some limits, so their cost must stay small, however large the stored values are.
func TestSimpleWritesLeaveLargeValuesToALaterPage(t *testing.T) {
	overwrite := put("large", nil, 0)
	remove := del(overwrite.Span)
	overwrite.PrevKV, remove.PrevKV = true, true
	read := op.Request{Kind: op.Txn, Success: []op.Request{get(overwrite.Span)}, Failure: []op.Request{overwrite}}
	for _, q := range []op.Request{overwrite, remove, read} {
		l, o := newLab(t).upgrade(), extended(q)
		l.do(extended(put("large", make([]byte, 100<<10), 0)))
		if size := len(l.do(o).Append(nil)); size > 100 {
			t.Errorf("the result of %+v has %d bytes, want at most 100", q, size)
		}
		if got := l.afterFullBatch(o, "north"); got != 128 {
			t.Errorf("a full batch admitted %+v %d times, want 128", q, got)
		}
	}
}
