package etcd

import (
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

func TestOnlyAnExtendedTransactionCanReplaceAllKeys(t *testing.T) {
	l, replace := newLab(t), txn(del(everything), put("a", make([]byte, 700), 0))
	l.do(grant(1, 60))
	l.do(request(txn(put("a", make([]byte, 600), 1), put("b", nil, 1))))
	l.expect(op.ErrDuplicateKey, request(replace))
	l.store.SetSpaces(statemachine.Spaces{{Writers: []string{"north"}, Quota: 1000, Compact: true}}, 1)
	l.as("north").expect(op.ErrDuplicateKey, request(replace))
	keep := op.Request{Kind: op.Put, Span: key("a"), IgnoreValue: true}
	l.expect(op.ErrKeyNotFound, extended(txn(del(everything), keep)))
	l.expect(op.ErrNoSpace, extended(txn(del(everything), put("a", make([]byte, 1000), 0))))
	revision := l.do(extended(replace)).Revision
	l.do(&op.Op{Kind: op.KindRevoke, Lease: 1})
	pairs := l.read(request(get(everything))).Response.Pairs
	if len(pairs) != 1 || pairs[0].Create != revision || pairs[0].Version != 1 {
		t.Fatalf("got %+v, want one key that was created at revision %d", pairs, revision)
	}
	before := l.app.usage[0]
	if l.restart(); l.app.usage[0] != before {
		t.Errorf("the space's usage is %+v after a restart, want %+v", l.app.usage[0], before)
	}
}

func TestKeysThatArePutAndThenDeletedLeaveTheirSpacesAndLeases(t *testing.T) {
	keep := op.Request{Kind: op.Put, Span: key("a1"), IgnoreValue: true}
	puts := txn(put("b2", make([]byte, 70), 1), keep, put("a0", nil, 1), put("b1", make([]byte, 9), 1))
	q := txn(puts, txn(del(key("b1")), del(op.Span{Key: []byte("a"), End: []byte("c")})))
	l := newLab(t)
	l.do(grant(1, 60))
	l.do(request(txn(put("a1", make([]byte, 600), 1), put("a2", nil, 1), put("b1", nil, 0))))
	l.expect(op.ErrDuplicateKey, request(q))
	l.store.SetSpaces(statemachine.Spaces{
		{Prefix: "a", Writers: []string{"north"}, Quota: 1000}, {Prefix: "b", Writers: []string{"north"}, Quota: 1000},
	}, 1)
	l.as("north").expect(op.ErrDuplicateKey, request(q))
	l.do(extended(q))
	if n := l.app.leases.get(1).keys; n != 0 || l.count("") != 0 {
		t.Errorf("the lease has %d keys and the store %d, want none", n, l.count(""))
	}
	before := [2]usage(l.app.usage)
	if l.restart(); [2]usage(l.app.usage) != before {
		t.Errorf("the usage is %+v, but %+v after a restart", before, l.app.usage)
	}
}

func TestASweepWithinARevisionChangesNoEarlierAnswer(t *testing.T) {
	l := newLab(t).upgrade()
	l.do(request(put("a", []byte("old"), 0)))
	deletion := op.Position{Revision: l.do(extended(txn(put("a", nil, 0), del(everything)))).Revision, Index: 1}
	o := &op.Op{Kind: op.KindEvents, At: deletion, Spans: []op.Span{everything}, PrevKV: true}
	if e := l.read(o).Events[0]; e.Prev == nil || string(e.Prev.Value) != "old" {
		t.Fatalf("the previous pair is %+v, want the one from before the transaction", e.Prev)
	}
	for l.app.meta.swept != deletion {
		l.app.sweepRecord(l.store)
	}
	if b, ok := l.app.ReadAt(l.n, o.Encode(), l.store, nil); ok {
		t.Errorf("got %+v, want no answer once the previous pair is gone", l.decode(b))
	}
}
