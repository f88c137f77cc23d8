package etcdproxy

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// pairOverhead is roughly the memory that a pair takes in a response, besides its key and value.
const pairOverhead = 256

// A joiner completes the responses to one call, by reading the pages that did not fit into the operation's result.
type joiner struct {
	p     *proxy
	wrote bool // wrote is set if the operation may have changed the store.
	taken int  // taken is the number of bytes that the call has reserved from proxy.joined.

	stepwise bool // stepwise is set once a long read has failed.
}

func (j *joiner) release() { j.p.joined.release(j.taken) }

// complete adds the missing pairs to r, which answers q, and to the responses inside it.
func (j *joiner) complete(ctx context.Context, q *op.Request, r *op.Response) error {
	for i := range r.Responses {
		if err := j.complete(ctx, &q.Branch(r.Succeeded)[i], &r.Responses[i]); err != nil {
			return err
		}
	}

	for page := r.NextPage(q); page != nil; {
		result, err := j.readPage(ctx, page)
		if err != nil && j.wrote { // Any other error would tell the caller that nothing has changed.
			return rpctypes.ErrGRPCTimeout
		}
		if err != nil {
			return err
		}

		more := &result.Response
		if err := j.reserve(more.Pairs); err != nil {
			return err
		}

		r.Pairs = append(r.Pairs, more.Pairs...)
		r.Count += more.Count
		r.Rest = more.Rest
		page = more.NextPage(&page.Request)
	}
	return nil
}

// reserve counts the pairs towards maxJoinedBytes until release is called.
func (j *joiner) reserve(pairs []op.Pair) error {
	size := 0
	for i := range pairs {
		size += pairOverhead + len(pairs[i].Key) + len(pairs[i].Value)
	}

	switch {
	case j.p.joined.take(size):
		j.taken += size
		return nil
	case j.wrote:
		return errExecutedTooLarge
	}
	return errResponseTooLarge
}

// The following functions convert a complete response. Inside a transaction, etcd's headers hold only the revision.

func putResponse(r *op.Response, h *pb.ResponseHeader) *pb.PutResponse {
	out := &pb.PutResponse{Header: h}
	if len(r.Pairs) > 0 {
		out.PrevKv = keyValues(r.Pairs)[0]
	}
	return out
}

func deleteResponse(r *op.Response, h *pb.ResponseHeader) *pb.DeleteRangeResponse {
	return &pb.DeleteRangeResponse{Header: h, Deleted: r.Deleted, PrevKvs: keyValues(r.Pairs)}
}

func rangeResponse(q *pb.RangeRequest, r *op.Response, h *pb.ResponseHeader) *pb.RangeResponse {
	out := &pb.RangeResponse{Header: h, Count: r.Count}

	pairs := r.Pairs
	if !inKeyOrder(q) {
		slices.SortStableFunc(pairs, orderOf(q).Compare)
	}
	if limit := q.GetLimit(); limit > 0 && int64(len(pairs)) > limit {
		pairs = pairs[:limit]
		out.More = true
	}

	out.Kvs = keyValues(pairs)
	if q.GetKeysOnly() { // The values are present if the pairs were sorted by them.
		for _, kv := range out.Kvs {
			kv.Value = nil
		}
	}
	return out
}

// executedSteps returns the branch of q that r answers.
func executedSteps(q *pb.TxnRequest, r *op.Response) []*pb.RequestOp {
	if r.Succeeded {
		return q.GetSuccess()
	}
	return q.GetFailure()
}

func txnResponse(q *pb.TxnRequest, r *op.Response, h *pb.ResponseHeader) *pb.TxnResponse {
	steps := executedSteps(q, r)
	out := &pb.TxnResponse{Header: h, Succeeded: r.Succeeded, Responses: make([]*pb.ResponseOp, len(r.Responses))}
	for i := range r.Responses {
		inner := &r.Responses[i]
		step := new(pb.ResponseOp)
		h := &pb.ResponseHeader{Revision: inner.Revision}

		switch inner.Kind {
		case op.Range:
			step.Response = &pb.ResponseOp_ResponseRange{ResponseRange: rangeResponse(steps[i].GetRequestRange(), inner, h)}
		case op.Put:
			step.Response = &pb.ResponseOp_ResponsePut{ResponsePut: putResponse(inner, h)}
		case op.Delete:
			step.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleteResponse(inner, h)}
		case op.Txn:
			h.Revision = 0 // etcd leaves this header empty.
			step.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: txnResponse(steps[i].GetRequestTxn(), inner, h)}
		}
		out.Responses[i] = step
	}
	return out
}

// keyValues converts pairs. The result shares their keys and values.
func keyValues(pairs []op.Pair) []*mvccpb.KeyValue {
	messages := make([]mvccpb.KeyValue, len(pairs))
	out := make([]*mvccpb.KeyValue, len(pairs))
	for i := range pairs {
		from := &pairs[i]
		to := &messages[i]
		to.Key = from.Key
		to.Value = from.Value
		to.Lease = from.Lease
		to.CreateRevision = from.Create
		to.ModRevision = from.Mod
		to.Version = from.Version
		out[i] = to
	}
	return out
}
