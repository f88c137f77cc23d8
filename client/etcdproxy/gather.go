package etcdproxy

import (
	"context"
	"runtime"
	"sync"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// maxGatheredKey is the length of the longest key whose read is combined with others. It keeps the transaction small.
const maxGatheredKey = 1 << 10

// A gatherer combines reads of single keys that arrive together into one transaction, so that the replicas look up,
// hash and send one result instead of many. It is safe for concurrent use.
//
// It never waits for more reads or for an earlier answer, so it adds no latency, even over slow links: reads accumulate
// only while the proxy is too busy to send them. They stay linearizable, because a transaction is sent only after all
// of its reads have begun.
type gatherer struct {
	store *store

	mu   sync.Mutex
	open *gathering // open is the gathering that new reads join, or nil.
}

// A gathering is a set of reads that are sent together. The gatherer's mutex guards reads and waiting.
type gathering struct {
	reads   []op.Request
	waiting int                // waiting counts the callers that have not given up.
	cancel  context.CancelFunc // cancel ends the transaction.

	done   chan struct{} // done is closed once result and err are set.
	result *op.Result
	err    error
}

// canGather reports whether q is a read that cannot make a transaction fail or take long.
func canGather(q *op.Request) bool {
	return q.Kind == op.Range && q.Single() && q.Revision == 0 && len(q.Key) > 0 && len(q.Key) <= maxGatheredKey
}

// read executes a read for which canGather is true. It returns the response and the store's revision.
func (r *gatherer) read(ctx context.Context, q *op.Request) (*op.Response, int64, error) {
	g, i := r.join(q)
	select {
	case <-g.done:
	case <-ctx.Done():
		r.leave(g)
		return nil, 0, endedBy(ctx)
	}

	if g.err != nil {
		return nil, 0, g.err
	}
	return &g.result.Response.Responses[i], g.result.Revision, nil
}

// join adds q to the open gathering, or to a new one. It returns the gathering, and the index of q in it.
func (r *gatherer) join(q *op.Request) (g *gathering, index int) {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.open == nil || len(r.open.reads) == op.MaxTxnOps {
		// The gathering has a context of its own, so that one caller who gives up does not fail the others.
		ctx, cancel := context.WithTimeoutCause(context.Background(), r.store.timeout, rpctypes.ErrGRPCTimeout)
		r.open = &gathering{cancel: cancel, done: make(chan struct{})}
		go r.send(ctx, r.open)
	}

	g = r.open
	g.reads = append(g.reads, *q)
	g.waiting++
	return g, len(g.reads) - 1
}

// leave records that a caller has given up, and cancels the gathering if it was the last one.
func (r *gatherer) leave(g *gathering) {
	r.mu.Lock()
	defer r.mu.Unlock()

	g.waiting--
	if g.waiting == 0 {
		r.seal(g)
		g.cancel()
	}
}

// seal makes sure that no further reads join g. r.mu must be held.
func (r *gatherer) seal(g *gathering) {
	if r.open == g {
		r.open = nil
	}
}

func (r *gatherer) send(ctx context.Context, g *gathering) {
	defer close(g.done)
	defer g.cancel()

	// The scheduler runs a new goroutine next, so without this, most gatherings would be sealed with a single read.
	runtime.Gosched()
	r.mu.Lock()
	r.seal(g)
	r.mu.Unlock()

	g.result, g.err = r.store.do(ctx, &op.Op{Kind: op.KindRequest, Request: op.Request{Kind: op.Txn, Success: g.reads}})
}
