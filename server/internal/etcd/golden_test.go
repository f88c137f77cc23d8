package etcd

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

var create = flag.Bool("create", false, "write the golden vectors if their file does not exist")

var goldenOps = []*op.Op{
	grant(-2, 300),
	request(put("a", []byte("one"), 0)),
	request(op.Request{Kind: op.Put, Span: key("a"), Lease: -2, IgnoreValue: true, PrevKV: true}),
	request(op.Request{
		Kind: op.Txn,
		Compares: []op.Compare{
			{Span: key("a"), Target: op.TargetValue, Relation: op.Equal, Value: []byte("one")},
			{Span: prefix("b"), Target: op.TargetMod, Relation: op.Less, Number: 1},
		},
		Success: []op.Request{put("b", []byte("two"), 0), txn(put("c", nil, 0), get(everything))},
		Failure: []op.Request{del(key("b"))},
	}),
	request(op.Request{
		Kind: op.Range, Span: everything, Revision: 4, Limit: 1, MinMod: 2, MaxMod: 5, MinCreate: 3, MaxCreate: 6,
		KeysOnly: true,
	}),
	{Kind: op.KindPage, At: op.Position{Revision: 4, Index: 1}, Request: get(prefix("b"))},
	request(op.Request{Kind: op.Delete, Span: key("c"), PrevKV: true}),
	events(4),
	{Kind: op.KindKeepAlive, Lease: -2},
	{Kind: op.KindTimeToLive, Lease: -2, WithKeys: true},
	{Kind: op.KindLeases},
	{Kind: op.KindRevoke, Lease: 9},
	compact(3),
	compact(2),
	{Kind: op.KindRaise, Revision: 1000},
	{Kind: op.KindStatus},
}

// Operations, results and entries are in the logs and states of running clusters. If this test fails, do not change the
// vectors: keep the old behaviour, and give the new one a new version of the application.
func TestTheEncodingAndTheRulesNeverChange(t *testing.T) {
	var got strings.Builder
	l := newLab(t)
	l.store.SetLimit(1 << 30)
	for _, o := range goldenOps {
		l.apply(1000, o)
		fmt.Fprintf(&got, "op     %x\nresult %x\n", o.Encode(), l.results.Get(0))
	}
	for name, value := range l.store.Scan(nil) {
		fmt.Fprintf(&got, "entry  %x %x\n", name, value)
	}

	// The rest pins the limits on work: where a page ends, which operations must wait, and how fast the sweep goes.
	l.fill("k", 12_000, 0)
	page := l.read(request(get(everything))).Response
	fmt.Fprintf(&got, "page   %d pairs, up to %s\n", len(page.Pairs), page.Rest.From)
	var ops []*op.Op
	for i := range 12 {
		ops = append(ops, request(del(prefix(fmt.Sprintf("k%04d", i)))))
	}
	for _, r := range l.apply(1, ops...) {
		fmt.Fprintf(&got, "delete error %d, revision %d\n", r.Error, r.Revision)
	}
	l.do(compact(l.app.meta.revision))
	batches := l.idle(30 * secondUS)
	fmt.Fprintf(&got, "sweep  %d batches, %d bytes, root %s\n", batches, l.store.Size(), l.store.Root().Hex())

	const path = "testdata/vectors.txt"
	want, err := os.ReadFile(path)
	if os.IsNotExist(err) && *create {
		want, err = []byte(got.String()), os.WriteFile(path, []byte(got.String()), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	if got.String() != string(want) {
		t.Errorf("got:\n%s\nwant:\n%s", &got, want)
	}
}
