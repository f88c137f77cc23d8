package etcdproxy

import (
	"context"
	"time"
)

// This file warns of settings that were kept from etcd, and that seem to work although they have no effect.

// passwordInterval is the least time between two warnings about passwords.
const passwordInterval = 10 * time.Minute

// warnOfPassword reports that a caller relies on etcd's authentication. It logs nothing that the caller has sent, since
// even a user name may be a misplaced password.
func (p *proxy) warnOfPassword() {
	p.passwordWarning.Do(func() {
		p.o.Logger.Warn("a caller has offered a password or an auth token, but the proxy checks neither: every caller " +
			"that reaches it has the same access; add --users-file, as in docs/etcd.md#passwords")
	})
}

// checkRequestLimit warns if the operator has allowed larger requests than the cluster accepts.
func (p *proxy) checkRequestLimit(ctx context.Context) {
	if p.o.requestBytes() == DefaultRequestBytes {
		return
	}

	// The proxy's file may predate a change of the limit.
	ctx, cancel := context.WithTimeout(ctx, healthTimeout)
	defer cancel()
	settings := p.o.Config
	if m, err := p.store.key.Client().Membership(ctx); err == nil {
		settings = m.Config
	}

	if limit := settings.MaxOperationBytes(); limit > 0 && p.o.requestBytes() > limit {
		p.o.Logger.Warn("--max-request-bytes is above the cluster's limit, so larger requests will still fail; "+
			"raise max_batch_bytes as docs/reference/etcd.md describes", "max_request_bytes", p.o.requestBytes(), "limit", limit)
	}
}
