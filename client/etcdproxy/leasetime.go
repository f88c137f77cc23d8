package etcdproxy

import (
	"context"
	"time"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// undatedPeriod is how long the proxy leaves out its time after the cluster's rules have proved too old for it.
const undatedPeriod = time.Minute

// changeLease executes a grant or a keep-alive. It adds the proxy's time, so that a primary that holds the agreed time
// back cannot shorten the lease.
func (p *proxy) changeLease(ctx context.Context, o *op.Op) (*op.Result, error) {
	now := time.Now()
	if until := p.store.undatedUntil.Load(); until != nil && !now.After(*until) {
		return p.change(ctx, o)
	}

	o.SentUS = now.UnixMicro()
	r, err := p.change(ctx, o)
	if !failedWith(r, op.ErrMalformed) {
		return r, err
	}

	// Rules below version 3 refuse the time. The operation has had no effect, so it can be sent again without it.
	o.SentUS = 0
	p.store.undatedUntil.Store(new(now.Add(undatedPeriod)))
	return p.change(ctx, o)
}
