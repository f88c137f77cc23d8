package etcdproxy

import (
	"context"
	"slices"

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
	q := &o.Request
	_, serializable := oldestRevision(ctx)
	if canGather(q) && !serializable { // A gathering needs a quorum.
		return p.reads.read(ctx, q)
	}

	if q.Kind == op.Range && q.Revision > 0 && !q.Single() {
		if r, revision, err := p.readPast(ctx, *q); r != nil || err != nil {
			return r, revision, err
		}
	}

	r, err := p.doUntilFinished(ctx, o)
	if err != nil {
		return nil, 0, err
	}
	return &r.Response, r.Revision, nil
}

// doUntilFinished is like store.do, but resumes a transaction for as long as its comparisons need more time.
func (p *proxy) doUntilFinished(ctx context.Context, o *op.Op) (*op.Result, error) {
	r, err := p.store.do(ctx, o)
	for first := true; failedWith(r, op.ErrUnfinished); first = false {
		o.Resume(r)

		if first { // If too many keys change during one long read, the same would happen during the next.
			comparisons := op.Op{Kind: o.Kind, Request: o.Request.Comparisons()}
			if advanced := p.store.readLong(ctx, comparisons); advanced != nil {
				o.Resume(advanced)
			}
		}

		r, err = p.store.do(notBefore(ctx, r.Revision), o) // What has been checked may not hold in an earlier state.
	}
	return r, err
}

// readPast reads a range that names its revision. It reads the store's revision separately, because that would make the
// replicas' answers differ while writes continue, so that several had to send the pairs. It returns neither a response
// nor an error if only an ordinary read can tell what is wrong.
func (p *proxy) readPast(ctx context.Context, q op.Request) (*op.Response, int64, error) {
	page := &op.Op{Kind: op.KindPage, Request: q, At: op.After(q.Revision)}
	page.Request.Revision = 0

	answer := make(chan *op.Result, 1)
	go func() {
		r, _ := p.store.do(ctx, page)
		answer <- r
	}()
	now, err := p.store.status(ctx)
	r := <-answer
	if err != nil {
		return nil, 0, err
	}

	// A page can be read until it is swept, whereas a range must fail as soon as its revision is compacted.
	if r == nil || r.Error != op.OK || q.Revision < now.Compacted {
		return nil, 0, nil
	}
	return &r.Response, max(now.Revision, q.Revision), nil
}

// change executes an operation that is not a key-value request, and that may change the store.
func (p *proxy) change(ctx context.Context, o *op.Op) (*op.Result, error) {
	if p.o.ReadOnly {
		return nil, errReadOnly
	}
	return p.store.do(ctx, o)
}

// Range implements pb.KVServer.
func (p *proxy) Range(ctx context.Context, in *pb.RangeRequest) (*pb.RangeResponse, error) {
	q, err := p.rangeRequest(in)
	if err != nil {
		return nil, err
	}

	r, h, err := p.execute(p.store.staleIf(ctx, in.GetSerializable()), q)
	if err != nil {
		return nil, err
	}

	p.omitLeases(in, r)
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
	q, err := p.txnRequest(in, new(int))
	if err != nil {
		return nil, err
	}
	if err := statusOf(q.CheckFields(p.o.txnOps())); err != nil {
		return nil, err
	}
	if !p.o.Strict {
		clearNegativeRevisions(&q)
	}

	r, h, err := p.execute(p.store.staleIf(ctx, p.isSerializable(in)), q)
	if err != nil {
		return nil, err
	}

	p.omitTxnLeases(in, r)
	return txnResponse(in, r, h), nil
}

// Compact implements pb.KVServer.
func (p *proxy) Compact(ctx context.Context, in *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	r, err := p.change(ctx, &op.Op{Kind: op.KindCompact, Revision: in.GetRevision()})
	if err != nil {
		return nil, err
	}

	if p.o.Strict && in.GetPhysical() && in.GetRevision() > 1 {
		if err := p.awaitSweep(ctx, in.GetRevision()); err != nil {
			return nil, err
		}
	}
	return &pb.CompactionResponse{Header: p.header(r.Revision)}, nil
}

// RangeStream implements pb.KVServer. It sends each page as it arrives. Only the last message has the header and the
// count.
func (p *proxy) RangeStream(in *pb.RangeRequest, stream pb.KV_RangeStreamServer) error {
	q, err := p.rangeRequest(in)
	switch {
	case err != nil:
		return err
	case len(q.Key) == 0:
		return statusOf(op.ErrEmptyKey)
	case !inKeyOrder(in) && in.GetSortOrder() != pb.RangeRequest_NONE: // Both messages are copied from etcd.
		return status.Error(codes.Unimplemented, "RangeStream does not support custom sort orders")
	case hasFilters(in):
		return status.Error(codes.Unimplemented, "RangeStream does not support revision filters")
	}
	q.KeysOnly = in.GetKeysOnly()

	const lastChunk = 10 // As in etcd, more pairs than this take at least two messages.
	last := new(pb.RangeResponse)
	sent := int64(0)
	page := &op.Op{Kind: op.KindRequest, Request: q}
	for page != nil {
		r, err := p.store.do(p.store.staleIf(stream.Context(), in.GetSerializable()), page)
		if err != nil {
			return err
		}
		if last.Header == nil {
			last.Header = p.header(r.Revision)
		}

		p.omitLeases(in, &r.Response)
		pairs := r.Response.Pairs
		slices.SortStableFunc(pairs, orderOf(in).Compare) // Like etcd, this sorts each page on its own.
		if limit := in.GetLimit(); limit > 0 && int64(len(pairs)) > limit-sent {
			pairs = pairs[:limit-sent]
			last.More = true
		}
		sent += int64(len(pairs))
		last.Count += r.Response.Count

		page = r.Response.NextPage(&page.Request)
		if page == nil {
			early := max(len(pairs)-lastChunk, 0)
			last.Kvs = keyValues(pairs[early:])
			pairs = pairs[:early]
		}

		if len(pairs) == 0 {
			continue
		}
		chunk := &pb.RangeResponse{Kvs: keyValues(pairs)}
		if err := stream.Send(&pb.RangeStreamResponse{RangeResponse: chunk}); err != nil {
			return err
		}
	}

	return stream.Send(&pb.RangeStreamResponse{RangeResponse: last})
}
