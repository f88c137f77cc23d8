package etcdproxy

import (
	"cmp"
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
)

// rulesInterval is how often the proxy asks whether a cluster with older rules has raised them.
const rulesInterval = 5 * time.Second

// txnOps returns the limit on the length of each list in a transaction.
func (o *Options) txnOps() int { return min(cmp.Or(o.MaxTxnOps, op.MaxTxnOps), op.MaxExtendedEntries) }

// requestBytes returns the limit on a request. No cluster has batches of more than 64 MiB.
func (o *Options) requestBytes() int {
	return min(cmp.Or(o.MaxRequestBytes, DefaultRequestBytes), 64<<20)
}

// messageBytes returns the limit on a gRPC message. Like maxMessageBytes, it leaves a margin for etcd's error.
func (o *Options) messageBytes() int { return o.requestBytes() + maxMessageBytes - DefaultRequestBytes }

// bodyBytes returns the limit on a JSON body. It leaves room for the largest request in base64.
func (o *Options) bodyBytes() int64 { return 2 * int64(o.messageBytes()) }

// messages returns the limit on the messages inside a request.
func (o *Options) messages() int { return max(maxMessages, 4*min(3*o.txnOps(), op.MaxExtendedEntries)) }

// learnRules sets s.extended if the cluster accepts extended operations. Rules are never lowered, so it stays set.
func (s *store) learnRules(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, rulesInterval)
	defer cancel()

	probe := op.Op{Kind: op.KindStatus, Extended: true}
	_, ok, _ := s.key.Client().TryRead(ctx, probe.Encode()) // Errors mean "not yet".
	s.extended.Store(ok)
}

// awaitRules calls learnRules until it succeeds or ctx ends.
func (s *store) awaitRules(ctx context.Context) {
	for !s.extended.Load() && ctx.Err() == nil {
		wait.Sleep(ctx, rulesInterval)
		s.learnRules(ctx)
	}
}

// describeLease executes an operation of op.KindTimeToLive. It reads the keys of a large lease in pages.
func (p *proxy) describeLease(ctx context.Context, o *op.Op) (*op.Result, error) {
	r, err := p.store.do(ctx, o)
	if !failedWith(r, op.ErrLeaseFull) || !p.store.extended.Load() {
		return r, err
	}

	r, err = p.store.do(ctx, &op.Op{Kind: o.Kind, Lease: o.Lease})
	if err != nil {
		return nil, err
	}

	j := joiner{p: p}
	defer j.release()

	// Completing an empty response reads all pages, as of the revision at which the lease was described.
	keys := op.Response{Rest: &op.Rest{At: op.After(r.Revision)}}
	err = j.complete(ctx, &op.Request{Kind: op.Range, Span: allKeys(), Lease: o.Lease, KeysOnly: true}, &keys)
	for i := range keys.Pairs {
		r.Keys = append(r.Keys, keys.Pairs[i].Key)
	}
	return r, err
}
