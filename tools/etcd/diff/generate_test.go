//go:build linux

package diff

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

// A generator draws requests. They depend only on the seed, and on responses that both sides agreed on.
//
// It leaves out requests whose outcome in etcd 3.7 is an accident of the implementation:
//   - A transaction that writes a key twice unnoticed. session.overlaps covers those.
//   - A negative revision inside a transaction unless strict is set, and a compaction at revision 0.
type generator struct {
	*rand.Rand
	strict    bool // strict is set if the proxy runs with --strict.
	rev       int64
	compacted int64
	// known holds the pairs that a recent range returned. Comparisons are based on them, so that many succeed.
	known []*mvccpb.KeyValue
}

func newGenerator(seed uint64) generator {
	return generator{Rand: rand.New(rand.NewPCG(seed, 0)), rev: 1}
}

var (
	prefixes = []string{"a", "a/", "a/b/", "b", "b\x00", "c\xff", "\xff\xff", "\x00", "k \n\xc3\xa9"}
	suffixes = []string{"", "0", "1", "2", "10", "\x00", "\xff"}
)

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func pick[T any](g *generator, list ...T) T { return list[g.IntN(len(list))] }

func (g *generator) key() []byte { return []byte(pick(g, prefixes...) + pick(g, suffixes...)) }

func (g *generator) value() []byte {
	switch n := g.IntN(100); {
	case n < 8:
		return nil
	case n < 40:
		return []byte{byte(g.IntN(4))}
	case n < 92:
		return fmt.Appendf(nil, "v%d", g.Uint32())
	default:
		return bytes.Repeat([]byte{byte(g.Uint32())}, pick(g, 255, 256, 257, 4096, 5000, 70000))
	}
}

// span draws a single key with the given chance in percent. Otherwise it draws a prefix, an interval that may be
// empty, or all keys from some key onwards.
func (g *generator) span(single int) (key, end []byte) {
	if g.chance(single) {
		return g.key(), nil
	}
	switch n := g.IntN(10); {
	case n < 5:
		key = []byte(pick(g, prefixes...))
		for end = bytes.Clone(key); len(end) > 0; end = end[:len(end)-1] {
			if last := len(end) - 1; end[last] < 0xff {
				end[last]++
				return key, end
			}
		}
		return key, []byte{0}
	case n < 8:
		key, end = g.key(), g.key()
		if bytes.Compare(key, end) > 0 && g.chance(85) {
			key, end = end, key
		}
		return key, end
	case n < 9:
		return g.key(), []byte{0}
	default:
		return []byte{0}, []byte{0}
	}
}

func fromKey(end []byte) bool { return len(end) == 1 && end[0] == 0 }

func within(k, key, end []byte) bool {
	if len(end) == 0 {
		return bytes.Equal(k, key)
	}
	return bytes.Compare(k, key) >= 0 && (fromKey(end) || bytes.Compare(k, end) < 0)
}

// revision draws a revision that can usually be read, and that is often near either end of the history.
func (g *generator) revision() int64 {
	if g.chance(30) {
		return max(1, pick(g, g.compacted-1, g.compacted, g.compacted+1, g.rev-1, g.rev, g.rev+1))
	}
	return max(1, g.compacted+g.Int64N(g.rev-g.compacted+1))
}

func (g *generator) leaseID() int64 { return pick[int64](g, 1, 2, 3, 4, 5, 1<<62, -7) }

func (g *generator) put() *pb.PutRequest {
	q := &pb.PutRequest{Key: g.key(), Value: g.value(), PrevKv: g.chance(40)}
	q.IgnoreValue, q.IgnoreLease = g.chance(6), g.chance(6)
	if g.chance(20) {
		q.Lease = g.leaseID()
	}
	if q.IgnoreValue && g.chance(90) {
		q.Value = nil
	}
	if q.IgnoreLease && g.chance(70) {
		q.Lease = 0
	}
	return q
}

func (g *generator) delete() *pb.DeleteRangeRequest {
	key, end := g.span(80)
	return &pb.DeleteRangeRequest{Key: key, RangeEnd: end, PrevKv: g.chance(50)}
}

func (g *generator) get() *pb.RangeRequest {
	q := &pb.RangeRequest{KeysOnly: g.chance(15), CountOnly: g.chance(8), Serializable: g.chance(10)}
	q.Key, q.RangeEnd = g.span(25)
	if g.chance(40) {
		q.Limit = pick[int64](g, 1, 1, 2, 3, 5, 20, -1)
	}
	if g.chance(35) && !q.Serializable { // A serializable read may not know the revision yet.
		q.Revision = g.revision()
	}
	if g.chance(35) {
		q.SortTarget, q.SortOrder = pb.RangeRequest_SortTarget(g.IntN(5)), pb.RangeRequest_SortOrder(g.IntN(3))
	}
	if q.SortTarget == pb.RangeRequest_VALUE {
		q.KeysOnly = false // Without the values, normalize could not recognise ties.
	}
	for _, f := range []*int64{&q.MinModRevision, &q.MaxModRevision, &q.MinCreateRevision, &q.MaxCreateRevision} {
		if g.chance(8) {
			*f = max(1, g.rev-g.Int64N(60))
		}
	}
	return q
}

func (g *generator) compare() *pb.Compare {
	kv := &mvccpb.KeyValue{Key: g.key()}
	if len(g.known) > 0 && g.chance(70) {
		kv = pick(g, g.known...)
	}
	c := &pb.Compare{Key: kv.Key}
	c.Result, c.Target = pb.Compare_CompareResult(g.IntN(4)), pb.Compare_CompareTarget(g.IntN(5))
	if g.chance(15) {
		c.Key, c.RangeEnd = g.span(0)
	}
	switch c.Target {
	case pb.Compare_VERSION:
		c.TargetUnion = &pb.Compare_Version{Version: kv.Version}
	case pb.Compare_CREATE:
		c.TargetUnion = &pb.Compare_CreateRevision{CreateRevision: kv.CreateRevision}
	case pb.Compare_MOD:
		c.TargetUnion = &pb.Compare_ModRevision{ModRevision: kv.ModRevision}
	case pb.Compare_VALUE:
		c.TargetUnion = &pb.Compare_Value{Value: kv.Value}
	case pb.Compare_LEASE:
		c.TargetUnion = &pb.Compare_Lease{Lease: kv.Lease}
	}
	if g.chance(3) {
		c.TargetUnion = nil
	}
	return c
}

// writes lists what a branch of a transaction may write.
type writes struct {
	puts    [][]byte
	deletes []*pb.DeleteRangeRequest
}

func (w *writes) clone() *writes { return &writes{slices.Clone(w.puts), slices.Clone(w.deletes)} }

// txn draws a transaction that writes no key twice. Its two branches may write the same keys.
func (g *generator) txn(depth int, w *writes) *pb.TxnRequest {
	q := &pb.TxnRequest{}
	for range pick(g, 0, 1, 1, 1, 2, 3) {
		q.Compare = append(q.Compare, g.compare())
	}
	other := w.clone()
	q.Success, q.Failure = g.branch(depth, w), g.branch(depth, other)
	w.puts, w.deletes = append(w.puts, other.puts...), append(w.deletes, other.deletes...)
	return q
}

func (g *generator) branch(depth int, w *writes) (ops []*pb.RequestOp) {
	for range g.IntN(5) {
		switch n := g.IntN(100); {
		case n < 40:
			q := g.put()
			again := slices.ContainsFunc(w.puts, func(k []byte) bool { return bytes.Equal(k, q.Key) })
			deletes := func(d *pb.DeleteRangeRequest) bool { return within(q.Key, d.Key, d.RangeEnd) }
			if !again && !slices.ContainsFunc(w.deletes, deletes) {
				w.puts, ops = append(w.puts, q.Key), append(ops, op(q))
			}
		case n < 52:
			q := g.delete()
			if !slices.ContainsFunc(w.puts, func(k []byte) bool { return within(k, q.Key, q.RangeEnd) }) {
				w.deletes, ops = append(w.deletes, q), append(ops, op(q))
			}
		case n < 85 || depth == 3:
			q := g.get()
			q.Serializable = false
			if g.strict && g.chance(8) {
				q.Revision = pick[int64](g, -1, -2)
			}
			ops = append(ops, op(q))
		default:
			ops = append(ops, op(g.txn(depth+1, w)))
		}
	}
	return ops
}

func op(request any) *pb.RequestOp {
	switch q := request.(type) {
	case *pb.PutRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: q}}
	case *pb.RangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: q}}
	case *pb.DeleteRangeRequest:
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: q}}
	}
	return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: request.(*pb.TxnRequest)}}
}

// edge draws a request that is invalid, or only just valid.
func (g *generator) edge() any {
	k := g.key()
	put, del := op(&pb.PutRequest{Key: k}), op(&pb.DeleteRangeRequest{Key: k})
	gets := func(n int) []*pb.RequestOp {
		return slices.Repeat([]*pb.RequestOp{op(&pb.RangeRequest{Key: k, CountOnly: true})}, n)
	}
	then := func(ops ...*pb.RequestOp) *pb.TxnRequest { return &pb.TxnRequest{Success: ops} }
	absent := []byte("absent")
	return pick[any](g,
		&pb.PutRequest{}, &pb.RangeRequest{}, &pb.DeleteRangeRequest{}, &pb.TxnRequest{},
		&pb.RangeRequest{Key: k, SortOrder: 7}, &pb.RangeRequest{Key: k, SortTarget: 9},
		&pb.RangeRequest{Key: k, Revision: -3}, &pb.RangeRequest{Key: k, Revision: math.MaxInt64},
		&pb.RangeRequest{Key: k, RangeEnd: []byte{0}, Limit: math.MaxInt64},
		&pb.RangeRequest{Key: k, RangeEnd: []byte{0}, MinModRevision: -1, MaxCreateRevision: pick[int64](g, -1, 0)},
		&pb.TxnRequest{Compare: []*pb.Compare{{}}}, &pb.TxnRequest{Failure: []*pb.RequestOp{put, put}},
		then(put, put), then(put, del), then(del, put), then(del, del), then(put, op(then(put))), then(&pb.RequestOp{}),
		then(gets(128)...), then(gets(129)...),
		then(append(gets(99), op(then(gets(28)...)))...), then(append(gets(99), op(then(gets(29)...)))...),
		&pb.CompactionRequest{Revision: pick[int64](g, -1, math.MaxInt64)},
		&pb.LeaseRevokeRequest{}, &pb.LeaseTimeToLiveRequest{Keys: true}, &pb.LeaseKeepAliveRequest{},
		// In these transactions the second request fails, so the first must have no effect.
		then(put, op(&pb.PutRequest{Key: absent, Lease: 99})),
		then(put, op(&pb.PutRequest{Key: absent, IgnoreValue: true})),
		then(put, op(&pb.RangeRequest{Key: absent, Revision: g.rev + 1})),
	)
}

func (g *generator) watch() *pb.WatchCreateRequest {
	q := &pb.WatchCreateRequest{PrevKv: g.chance(50), Fragment: g.chance(20)}
	q.Key, q.RangeEnd = g.span(20)
	if g.chance(75) {
		q.StartRevision = g.revision() + pick[int64](g, 0, 0, 0, 0, 5)
	}
	for _, f := range []pb.WatchCreateRequest_FilterType{pb.WatchCreateRequest_NOPUT, pb.WatchCreateRequest_NODELETE} {
		if g.chance(15) {
			q.Filters = append(q.Filters, f)
		}
	}
	return q
}
