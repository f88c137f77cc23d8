package app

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
	l.expect(op.ErrDuplicateKey, extended(txn(put("c", nil, 0), del(everything))))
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
