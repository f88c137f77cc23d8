package etcd

import "github.com/pbft-go/pbft/internal/etcd/op"

// Leases keep no history. A look-up can still be answered as of an earlier batch if the leases that it describes have
// not changed since, so writes to keys and the renewals of other leases do not force it to be ordered.

// unchangedSince reports whether the cache still holds what the look-up o would have found at the end of batch n.
func (ls *leases) unchangedSince(n uint64, o *op.Op) bool {
	if o.Kind == op.KindLeases {
		return max(ls.renewedIn, ls.removedIn) <= n
	}

	l := ls.get(o.Lease)
	if l == nil {
		return ls.removedIn <= n
	}
	return l.renewedIn <= n && (!o.WithKeys || l.keysChangedIn <= n)
}

// lookUp answers a look-up of leases that was not ordered. The result is the one that the earliest possible next batch
// would give, so a new lease has less than its full TTL left, as in etcd.
func (a *App) lookUp(o *op.Op, at snapshot, byExpiry bool) op.Result {
	result := op.Result{Kind: o.Kind, Error: o.Validate(), Revision: at.revision}
	if result.Error != op.OK {
		return result
	}

	if o.Kind == op.KindLeases {
		a.listLeases(o.Lease, byExpiry, &result)
	} else {
		result.Error = a.describeLease(o.Lease, o.WithKeys, at.clockUS+1, &result)
	}
	return result
}
