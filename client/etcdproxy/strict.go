package etcdproxy

import (
	"context"
	"math"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// The flag --strict removes these differences from etcd. Patroni 3.0 relies on the last three.
//
//   - Progress notifications come every 5 seconds, unless an interval is given, instead of every 10 minutes.
//   - A progress request on a watch stream that lags is answered later, instead of being ignored.
//   - A keys_only range includes the lease ids. etcd omits them, unless it sorts by value.
//   - A negative revision in a transaction means the latest, instead of normally failing as compacted.
//   - A transaction that only compares is linearizable, instead of serializable.
//   - A physical compaction does not wait. With the flag, it often waits for 20 seconds.
//   - Watches see a put whose key is deleted in the same, compacted revision.
//   - With passwords, the member list needs no auth token.
//   - A keep-alive with an expired auth token is accepted.
//   - JSON errors about passwords and auth tokens repeat their message in the field "error".
//
// These differences remain with the flag:
//
//   - Errors that etcd does not have begin with "pbft:".
//   - Status reports term 1, and the values of Hash and HashKV agree only among proxies.
//   - Clients cannot raise alarms, because one faulty client could then block all the others.
//   - A proxy that has just started needs a quorum even for serializable reads, to confirm who the replicas are.
//   - A user's name is never taken from a certificate.
//   - Keys that tie in a sorted range stay in key order.
//   - If a client creates many watches at once, they may report a slightly earlier write through another proxy.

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
