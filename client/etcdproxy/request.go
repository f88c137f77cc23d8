package etcdproxy

import (
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// This file converts etcd's requests to the application's. Any checks that are not made here are left to
// op.Op.Validate.

// allKeys returns the span of every key, in etcd's notation.
func allKeys() op.Span { return op.Span{Key: []byte{0}, End: []byte{0}} }

func putRequest(q *pb.PutRequest) op.Request {
	return op.Request{
		Kind:        op.Put,
		Span:        op.Span{Key: q.GetKey()},
		Value:       q.GetValue(),
		Lease:       q.GetLease(),
		IgnoreValue: q.GetIgnoreValue(),
		IgnoreLease: q.GetIgnoreLease(),
		PrevKV:      q.GetPrevKv(),
	}
}

func deleteRequest(q *pb.DeleteRangeRequest) op.Request {
	return op.Request{Kind: op.Delete, Span: op.Span{Key: q.GetKey(), End: q.GetRangeEnd()}, PrevKV: q.GetPrevKv()}
}

// rangeRequest converts a range request. If the application cannot sort it, the proxy has to fetch all pairs, sort
// them, and apply the limit itself.
func (p *proxy) rangeRequest(q *pb.RangeRequest) (op.Request, error) {
	_, knownOrder := pb.RangeRequest_SortOrder_name[int32(q.GetSortOrder())]
	_, knownTarget := pb.RangeRequest_SortTarget_name[int32(q.GetSortTarget())]
	if len(q.GetKey()) > 0 && (!knownOrder || !knownTarget) { // etcd complains about a missing key first.
		return op.Request{}, rpctypes.ErrGRPCInvalidSortOption
	}

	r := op.Request{
		Kind:      op.Range,
		Span:      op.Span{Key: q.GetKey(), End: q.GetRangeEnd()},
		Revision:  q.GetRevision(),
		MinMod:    q.GetMinModRevision(),
		MaxMod:    q.GetMaxModRevision(),
		MinCreate: q.GetMinCreateRevision(),
		MaxCreate: q.GetMaxCreateRevision(),
		KeysOnly:  !needsValues(q),
		CountOnly: q.GetCountOnly(),
	}

	limit := q.GetLimit()
	if limit <= 0 || limit == math.MaxInt64 {
		return r, nil
	}

	// If a request has a sort target but no order and no filter, etcd applies the limit before it sorts.
	limitsBeforeSorting := q.GetSortOrder() == pb.RangeRequest_NONE && !hasFilters(q)
	// The replicas can walk the keys backwards for any limit, but they rank only so many by another field.
	replicasCanSort := p.store.extended.Load() && (q.GetSortTarget() == pb.RangeRequest_KEY || limit < op.MaxRanked)

	switch {
	case inKeyOrder(q), limitsBeforeSorting:
		r.Limit = limit + 1 // The extra pair shows whether there are more.
	case replicasCanSort:
		r.Limit = limit + 1
		r.Order = orderOf(q)
		r.KeysOnly = q.GetKeysOnly()
	}
	return r, nil
}

// needsValues reports whether q returns the values, or sorts by them.
func needsValues(q *pb.RangeRequest) bool {
	return !q.GetKeysOnly() || q.GetSortTarget() == pb.RangeRequest_VALUE
}

func orderOf(q *pb.RangeRequest) op.Order {
	return op.Order{By: uint8(q.GetSortTarget()), Descending: q.GetSortOrder() == pb.RangeRequest_DESCEND}
}

func inKeyOrder(q *pb.RangeRequest) bool { return orderOf(q) == op.Order{} }

func hasFilters(q *pb.RangeRequest) bool {
	return q.GetMinModRevision() != 0 || q.GetMaxModRevision() != 0 ||
		q.GetMinCreateRevision() != 0 || q.GetMaxCreateRevision() != 0
}

// txnRequest converts a transaction. entries counts its comparisons and requests, so that the conversion of an
// oversized transaction stops before it has used much memory.
func (p *proxy) txnRequest(q *pb.TxnRequest, entries *int) (r op.Request, err error) {
	if max(len(q.GetCompare()), len(q.GetSuccess()), len(q.GetFailure())) > p.o.txnOps() {
		return r, rpctypes.ErrGRPCTooManyOps
	}
	*entries += len(q.GetCompare()) + len(q.GetSuccess()) + len(q.GetFailure())
	if *entries > op.MaxExtendedEntries {
		return r, statusOf(op.ErrTxnTooLarge)
	}

	r = op.Request{Kind: op.Txn, Compares: make([]op.Compare, len(q.GetCompare()))}
	for i, c := range q.GetCompare() {
		r.Compares[i] = comparison(c)
	}

	r.Success, err = p.branch(q.GetSuccess(), entries)
	if err != nil {
		return r, err
	}
	r.Failure, err = p.branch(q.GetFailure(), entries)
	return r, err
}

func (p *proxy) branch(steps []*pb.RequestOp, entries *int) (requests []op.Request, err error) {
	requests = make([]op.Request, len(steps))
	for i, step := range steps {
		switch q := step.GetRequest().(type) {
		case *pb.RequestOp_RequestRange:
			requests[i], err = p.rangeRequest(q.RequestRange)
		case *pb.RequestOp_RequestPut:
			requests[i] = putRequest(q.RequestPut)
		case *pb.RequestOp_RequestDeleteRange:
			requests[i] = deleteRequest(q.RequestDeleteRange)
		case *pb.RequestOp_RequestTxn:
			requests[i], err = p.txnRequest(q.RequestTxn, entries)
		}
		if err != nil {
			return nil, err
		}
	}
	return requests, nil
}

// comparison converts a comparison. If its result or target is undefined, a comparison of versions takes its place, and
// has the outcome that etcd gives.
func comparison(c *pb.Compare) op.Compare {
	out := op.Compare{
		Span:   op.Span{Key: c.GetKey(), End: c.GetRangeEnd()},
		Target: op.Target(c.GetTarget()), Relation: op.Relation(c.GetResult()),
	}

	if _, known := pb.Compare_CompareResult_name[int32(c.GetResult())]; !known {
		out.Target = op.TargetVersion
		out.Relation = op.Greater
		if c.GetTarget() != pb.Compare_VALUE { // Only a comparison of values needs a key to exist.
			out.Number = -1
		}
		return out
	}

	switch c.GetTarget() {
	case pb.Compare_VERSION:
		out.Number = c.GetVersion()
	case pb.Compare_CREATE:
		out.Number = c.GetCreateRevision()
	case pb.Compare_MOD:
		out.Number = c.GetModRevision()
	case pb.Compare_LEASE:
		out.Number = c.GetLease()
	case pb.Compare_VALUE:
		out.Value = c.GetValue()
	default: // An undefined target equals every operand.
		out.Target = op.TargetVersion
		out.Relation = op.Less
		out.Number = -1
		if c.GetResult() == pb.Compare_EQUAL {
			out.Relation = op.Greater
		}
	}
	return out
}
