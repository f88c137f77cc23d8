package apps

import (
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/internal/etcd"
)

// From version 3 of the rules on, the proxy sends every write in the extended encoding.
func TestOnlySimpleWritesOvertakeInBothEncodings(t *testing.T) {
	key, all := op.Span{Key: []byte("key")}, op.Span{Key: []byte{0}, End: []byte{0}}
	put, remove := op.Request{Kind: op.Put, Span: key}, op.Request{Kind: op.Delete, Span: key}
	txn := func(compared op.Span, success, failure op.Request) op.Request {
		return op.Request{
			Kind: op.Txn, Compares: []op.Compare{{Span: compared}},
			Success: []op.Request{success}, Failure: []op.Request{failure},
		}
	}
	waiting := []op.Request{
		{Kind: op.Put, Span: key, IgnoreValue: true},
		{Kind: op.Delete, Span: all},
		{Kind: op.Range, Span: all},
		{Kind: op.Range, Span: key, Revision: 1},
		{Kind: op.Txn, Success: []op.Request{put, put}},
		txn(all, put, put),
	}
	for _, q := range slices.Clone(waiting) {
		waiting = append(waiting, txn(key, q, put), txn(key, put, q))
	}
	get := op.Request{Kind: op.Range, Span: key}
	waiting = append(waiting, get, txn(key, get, get), op.Request{Kind: op.Txn, Failure: []op.Request{get}})
	simple := []op.Request{
		put, remove, txn(key, put, remove), txn(key, put, get), txn(key, get, remove),
		{Kind: op.Put, Span: key, PrevKV: true},
		{Kind: op.Delete, Span: key, PrevKV: true},
	}
	overtakes := Overtakes(etcd.New())
	for want, requests := range map[bool][]op.Request{true: simple, false: waiting} {
		for _, q := range requests {
			for _, extended := range []bool{false, true} {
				o := op.Op{Kind: op.KindRequest, Extended: extended, Request: q}
				b := o.Encode()
				if got := overtakes(b); got != want {
					t.Errorf("%+v overtakes: %t, want %t", o, got, want)
				}
				for n := range b {
					if overtakes(b[:n]) {
						t.Errorf("the first %d bytes of %+v overtake", n, o)
					}
				}
			}
		}
	}
}

// The primary examines every waiting request of a paused name on each tick.
func TestLargeTransactionsAreRuledOutWithoutBeingDecoded(t *testing.T) {
	inner := op.Request{Kind: op.Txn, Success: []op.Request{{Kind: op.Put}}}
	q := op.Request{Kind: op.Txn, Success: slices.Repeat([]op.Request{inner}, 100)}
	overtakes, b := Overtakes(etcd.New()), (&op.Op{Kind: op.KindRequest, Request: q}).Encode()
	if n := testing.AllocsPerRun(10, func() { overtakes(b) }); n > 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
