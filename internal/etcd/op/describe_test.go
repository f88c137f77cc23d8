package op_test

import (
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

func TestDescribeShowsKeysAsEscapedText(t *testing.T) {
	q := op.Request{Kind: op.Put, Span: op.Span{Key: []byte("a\n")}, Value: []byte("b")}
	put := op.Op{Kind: op.KindRequest, Request: q}
	done := op.Result{Kind: op.KindRequest, Revision: 2, Response: op.Response{Kind: op.Put, Revision: 2}}
	if a, b, ok := op.Describe(put.Encode(), done.Append(nil)); a != `put "a\n" "b"` || b != "OK, revision 2" || !ok {
		t.Errorf("Describe = %q, %q, %v; want the escaped put and its revision", a, b, ok)
	}
	if _, _, ok := op.Describe([]byte("put a b"), nil); ok {
		t.Error("another application's operation was described")
	}
}
