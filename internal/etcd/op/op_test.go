package op

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

// The golden vectors of this encoding are in server/internal/etcd, together with those of the state.

func put(key string) Request { return Request{Kind: Put, Span: Span{Key: []byte(key)}} }

func txn(requests ...Request) Request { return Request{Kind: Txn, Success: requests} }

func randomTxn(r *rand.Rand, depth int) Request {
	key := func() []byte { return []byte{byte('a' + r.IntN(20))} }
	q := Request{Kind: Txn}
	for _, branch := range []*[]Request{&q.Success, &q.Failure} {
		for range r.IntN(4) {
			switch n := r.IntN(10); {
			case n < 4 && depth < 3:
				*branch = append(*branch, randomTxn(r, depth+1))
			case n < 7:
				*branch = append(*branch, put(string(key())))
			default:
				end := [][]byte{nil, nil, key(), key(), {0}}[r.IntN(5)]
				*branch = append(*branch, Request{Kind: Delete, Span: Span{Key: key(), End: end}})
			}
		}
	}
	return q
}

// executions lists the writes of every path through q.
func executions(q Request) (all [][]Request) {
	if q.Kind != Txn {
		return [][]Request{{q}}
	}
	for _, branch := range [][]Request{q.Success, q.Failure} {
		paths := [][]Request{nil}
		for _, step := range branch {
			var longer [][]Request
			for _, tail := range executions(step) {
				for _, head := range paths {
					longer = append(longer, slices.Concat(head, tail))
				}
			}
			paths = longer
		}
		all = append(all, paths...)
	}
	return all
}

func writesAKeyTwice(writes []Request) bool {
	for i, a := range writes {
		for j, b := range writes {
			if i != j && a.Kind == Put && b.Contains(a.Key) {
				return true
			}
		}
	}
	return false
}

func TestATransactionIsRefusedExactlyIfSomePathWritesAKeyTwice(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	seen := map[bool]int{}
	for range 5000 {
		o := Op{Kind: KindRequest, Request: randomTxn(r, 1)}
		want := slices.ContainsFunc(executions(o.Request), writesAKeyTwice)
		if got := o.Validate(); got == ErrDuplicateKey != want {
			t.Fatalf("Validate returned the wrong verdict %q for %+v", got, o.Request)
		}
		seen[want]++
	}
	if seen[true] < 500 || seen[false] < 500 {
		t.Errorf("want at least 500 transactions with (true) and without (false) a duplicate key, got %v", seen)
	}
}

func TestTheLimitsOfATransaction(t *testing.T) {
	nested := func(levels int) Request {
		q := put("k")
		for range levels {
			q = txn(q)
		}
		return q
	}
	wide := func(n int, q Request) Request { return txn(slices.Repeat([]Request{q}, n)...) }
	read := Request{Kind: Range, Span: Span{Key: []byte("k")}}
	for _, c := range []struct {
		q    Request
		want Error
	}{
		{nested(MaxTxnDepth), OK},
		{nested(MaxTxnDepth + 1), ErrTxnTooLarge},
		{wide(128, read), OK},
		{wide(129, read), ErrTooManyOps},
		{wide(64, wide(64, read)), OK},
		{wide(64, wide(65, read)), ErrTooManyOps},
		{wide(30, wide(30, wide(30, read))), ErrTxnTooLarge},
	} {
		o := Op{Kind: KindRequest, Request: c.q}
		if got := o.Validate(); got != c.want {
			t.Errorf("got %q, want %q", got, c.want)
		}
		if got := new(Op).Decode(o.Encode()); got != OK && got != c.want {
			t.Errorf("the decoder returned %q, want %q", got, c.want)
		}
	}
}

// Every value has exactly one encoding, and nothing else is accepted.
func FuzzDecode(f *testing.F) {
	pair := Pair{Key: []byte("k"), Value: []byte("v"), Create: 2, Mod: 300, Version: 2, Lease: -1}
	q := randomTxn(rand.New(rand.NewPCG(2, 2)), 1)
	q.Compares = []Compare{{Span: Span{Key: pair.Key}, Target: TargetValue, Value: pair.Value}, {Number: 5}}
	inner := Response{Kind: Range, Count: 1, Pairs: []Pair{pair}, Rest: &Rest{At: After(3), From: pair.Key}}
	for kind := KindRequest; kind <= KindLeases; kind++ {
		f.Add((&Op{Kind: kind, Request: q, At: After(7), Spans: []Span{{Key: pair.Key}}, Lease: 1, TTL: 2}).Encode())
		f.Add((&Result{
			Kind: kind, Response: Response{Kind: Txn, Responses: []Response{inner}},
			Events: []Event{{Pair: pair, Prev: &pair}}, Keys: [][]byte{pair.Key}, Leases: []int64{1, 2},
		}).Append(nil))
	}
	f.Add([]byte{Version, byte(KindCompact), 0x82, 0x00}) // This number has a superfluous byte.
	f.Fuzz(func(t *testing.T, b []byte) {
		var o Op
		if o.Decode(b) == OK {
			if !bytes.Equal(o.Encode(), b) {
				t.Errorf("the operation %x is encoded again as %x", b, o.Encode())
			}
			var same Op
			_, _ = same.Decode(b), o.Validate()
			if !reflect.DeepEqual(o, same) {
				t.Error("Validate changed the operation")
			}
		}
		if r, err := DecodeResult(b); err == nil && !bytes.Equal(r.Append(nil), b) {
			t.Errorf("the result %x is encoded again as %x", b, r.Append(nil))
		}
	})
}
