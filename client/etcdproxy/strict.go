package etcdproxy

import (
	"context"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// omitLeases removes the leases from r if the proxy is strict, and etcd would answer q from its index, which has none.
func (p *proxy) omitLeases(q *pb.RangeRequest, r *op.Response) {
	if p.o.Strict && !needsValues(q) {
		for i := range r.Pairs {
			r.Pairs[i].Lease = 0
		}
	}
}

func (p *proxy) omitTxnLeases(q *pb.TxnRequest, r *op.Response) {
	steps := executedSteps(q, r)
	for i := range r.Responses {
		p.omitLeases(steps[i].GetRequestRange(), &r.Responses[i])
		p.omitTxnLeases(steps[i].GetRequestTxn(), &r.Responses[i])
	}
}

// clearNegativeRevisions makes the ranges in q read the latest revision instead of failing on a negative one.
func clearNegativeRevisions(q *op.Request) {
	q.Revision = max(q.Revision, 0)
	for _, branch := range [][]op.Request{q.Success, q.Failure} {
		for i := range branch {
			clearNegativeRevisions(&branch[i])
		}
	}
}

// awaitSweep waits until the history before the given revision has been freed, which is when its pages start to fail.
func (p *proxy) awaitSweep(ctx context.Context, revision int64) error {
	q := op.Request{Kind: op.Range, Span: op.Span{Key: []byte{0}}, CountOnly: true}
	justBefore := op.Position{Revision: revision - 1, Index: math.MaxUint16}
	page := &op.Op{Kind: op.KindPage, Request: q, At: justBefore}

	for wait.Sleep(ctx, retryPause) {
		if r, err := p.store.try(ctx, page); err != nil || r.Error == op.ErrCompacted {
			return err
		}
	}
	return endedBy(ctx)
}
