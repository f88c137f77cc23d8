package etcdproxy

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// execute executes a key-value request, and returns its complete response and the response header.
func (p *proxy) execute(ctx context.Context, q op.Request) (*op.Response, *pb.ResponseHeader, error) {
	o := op.Op{Kind: op.KindRequest, Request: q}
	j := joiner{p: p, wrote: !o.ReadOnly()}
	defer j.release()
	if j.wrote && p.o.ReadOnly {
		return nil, nil, errReadOnly
	}
	r, revision, err := p.firstPage(ctx, &o)
	if err != nil {
		return nil, nil, err
	}
	if err := j.complete(ctx, &o.Request, r); err != nil {
		return nil, nil, err
	}
	return r, p.header(revision), nil
}

// firstPage executes a key-value request. It returns the response, which may be incomplete, and the store's revision.
func (p *proxy) firstPage(ctx context.Context, o *op.Op) (*op.Response, int64, error) {
	if canGather(&o.Request) {
		return p.reads.read(ctx, &o.Request)
	}
	r, err := p.store.do(ctx, o)
	if err != nil {
		return nil, 0, err
	}
	return &r.Response, r.Revision, nil
}

// change executes an operation that is not a key-value request, and that may change the store.
func (p *proxy) change(ctx context.Context, o *op.Op) (*op.Result, error) {
	if p.o.ReadOnly {
		return nil, errReadOnly
	}
	return p.store.do(ctx, o)
}

// Range implements pb.KVServer. Even a serializable read is served as a linearizable one, since no single replica can
// be trusted.
func (p *proxy) Range(ctx context.Context, in *pb.RangeRequest) (*pb.RangeResponse, error) {
	q, err := rangeRequest(in)
	if err != nil {
		return nil, err
	}
	r, h, err := p.execute(ctx, q)
	if err != nil {
		return nil, err
	}
	return rangeResponse(in, r, h), nil
}

// Put implements pb.KVServer.
func (p *proxy) Put(ctx context.Context, in *pb.PutRequest) (*pb.PutResponse, error) {
	r, h, err := p.execute(ctx, putRequest(in))
	if err != nil {
		return nil, err
	}
	return putResponse(r, h), nil
}

// DeleteRange implements pb.KVServer.
func (p *proxy) DeleteRange(ctx context.Context, in *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	r, h, err := p.execute(ctx, deleteRequest(in))
	if err != nil {
		return nil, err
	}
	return deleteResponse(r, h), nil
}

// Txn implements pb.KVServer.
func (p *proxy) Txn(ctx context.Context, in *pb.TxnRequest) (*pb.TxnResponse, error) {
	q, err := txnRequest(in, new(int))
	if err != nil {
		return nil, err
	}
	r, h, err := p.execute(ctx, q)
	if err != nil {
		return nil, err
	}
	return txnResponse(in, r, h), nil
}

// Compact implements pb.KVServer. It does not wait for the space to be freed, even if the request asks for that.
func (p *proxy) Compact(ctx context.Context, in *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	r, err := p.change(ctx, &op.Op{Kind: op.KindCompact, Revision: in.GetRevision()})
	if err != nil {
		return nil, err
	}
	return &pb.CompactionResponse{Header: p.header(r.Revision)}, nil
}

// RangeStream implements pb.KVServer. It sends each page as it arrives. Only the last message has the header and the
// count.
func (p *proxy) RangeStream(in *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	q, err := rangeRequest(in)
	switch {
	case err != nil:
		return err
	case len(q.Key) == 0:
		return statusOf(op.ErrEmptyKey)
	case !inKeyOrder(in): // This error message and the next one are copied from etcd.
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case hasFilters(in):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	last, sent := new(pb.RangeResponse), int64(0)
	for page := (&op.Op{Kind: op.KindRequest, Request: q}); ; {
		r, err := p.store.do(stream.Context(), page)
		if err != nil {
			return err
		}
		if last.Header == nil {
			last.Header = p.header(r.Revision)
		}
		pairs := r.Response.Pairs
		if limit := in.GetLimit(); limit > 0 && int64(len(pairs)) > limit-sent {
			pairs, last.More = pairs[:limit-sent], true
		}
		sent, last.Count = sent+int64(len(pairs)), last.Count+r.Response.Count
		page = r.Response.NextPage(&page.Request)
		if page == nil {
			last.Kvs = keyValues(pairs)
			return stream.Send(&pb.RangeStreamResponse{RangeResponse: last})
		}
		if len(pairs) == 0 {
			continue
		}
		err = stream.Send(&pb.RangeStreamResponse{RangeResponse: &pb.RangeResponse{Kvs: keyValues(pairs)}})
		if err != nil {
			return err
		}
	}
}
