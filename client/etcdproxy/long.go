package etcdproxy

import (
	"context"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// maxLongReads limits the long reads in progress, because the proxy's other bulk reads wait for one step of each.
	// Further calls take a round trip for each step.
	maxLongReads = 4
	// maxLongBytes limits the size of a long read, which uses no lane. It has room for the largest cursor.
	maxLongBytes = 128 << 10
)

// readLong has the replicas take many steps of o in one round trip. It returns nil if they do not, and the caller must
// then take the steps itself.
func (s *store) readLong(ctx context.Context, o op.Op) *op.Result {
	o.Extended = true
	o.Long = true
	encoded := o.Encode()
	possible := s.extended.Load() && !s.quorum.lost() && len(encoded) <= maxLongBytes
	if ctx.Err() != nil || !possible {
		return nil
	}
	if !s.long.take(1) {
		return nil
	}

	answer := make(chan *op.Result, 1)
	go func() { // The replicas go on working even if the caller gives up, so the read must keep its place.
		attempt, cancel := context.WithTimeout(s.life, request.LongReadTime)
		defer cancel()

		// After a failure, there is nothing to decode.
		value, _ := private.Of(s.key.Client()).ReadLong(attempt, encoded)
		s.long.release(1)
		r, _ := decode(value)
		answer <- r
	}()

	select {
	case r := <-answer:
		return r
	case <-ctx.Done():
		return nil
	}
}

// readPage reads a further page. It uses a long read if the page may examine many more keys than it returns.
func (j *joiner) readPage(ctx context.Context, page *op.Op) (*op.Result, error) {
	q := &page.Request
	filtered := q.MinMod != 0 || q.MaxMod != 0 || q.MinCreate != 0 || q.MaxCreate != 0 || q.Lease != 0
	sparse := filtered || q.Order.By != op.ByKey
	if sparse && !j.stepwise {
		if r := j.p.store.readLong(ctx, *page); r != nil {
			return r, statusOf(r.Error)
		}
		j.stepwise = true
	}
	return j.p.store.do(ctx, page)
}
