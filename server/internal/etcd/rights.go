package etcd

import "github.com/pbft-go/pbft/internal/etcd/op"

// permits reports whether the spaces allow the caller to execute o.
func (a *App) permits(o *op.Op) bool {
	if len(a.spaces) == 0 {
		return true
	}

	switch o.Kind {
	case op.KindRequest:
		return a.mayWrite(&o.Request)
	case op.KindCompact, op.KindRaise:
		return a.standing.compacts()
	case op.KindGrant:
		return a.standing.writes()
	case op.KindRevoke, op.KindKeepAlive:
		return a.standing.writes() && a.mayUse(a.leases.get(o.Lease), o.Kind)
	}
	return true
}

// mayWrite checks both branches of a transaction, as etcd does.
func (a *App) mayWrite(q *op.Request) bool {
	switch {
	case q.Kind == op.Put, q.Kind == op.Delete && q.Single():
		return a.spaces.Allows(a.caller, q.Key) && a.mayUse(a.leases.get(q.Lease), op.KindRequest)
	case q.Kind == op.Delete && q.Unbounded():
		return a.spaces.Covers(a.caller, q.Key, nil)
	case q.Kind == op.Delete:
		return a.spaces.Covers(a.caller, q.Key, q.End)
	}

	for _, branch := range [][]op.Request{q.Success, q.Failure} {
		for i := range branch {
			if !a.mayWrite(&branch[i]) {
				return false
			}
		}
	}
	return true
}

// mayUse reports whether the caller, a writer, may renew l, revoke it or attach keys to it. A lease from before the
// first space has no owner, and belongs to whoever may write all its keys. That right also suffices to revoke the lease
// of a former writer. Even an owner needs it in order to renew or revoke, because it may have lost a space. If l is
// nil, the operation fails later, with etcd's usual error.
func (a *App) mayUse(l *lease, kind op.Kind) bool {
	if l == nil {
		return true
	}
	if l.owner == a.caller {
		attaches := kind == op.KindRequest
		return attaches || a.mayWriteKeysOf(l, kind)
	}

	revokes := kind == op.KindRevoke
	ownerIsWriter := a.standingOf(l.owner).writes()
	switch {
	case l.owner != "" && (!revokes || ownerIsWriter):
		return false
	case revokes && l.keys == 0: // No key shows whose lease this is.
		return a.standing.compacts()
	case l.checkedIn == a.serial: // A transaction may name the lease thousands of times.
		return true
	}
	return a.mayWriteKeysOf(l, kind)
}

// mayWriteKeysOf reports whether the caller may write all keys of l. It counts the work for an operation of the given
// kind.
func (a *App) mayWriteKeysOf(l *lease, kind op.Kind) bool {
	a.work += len(l.spaces) * visitCost
	if kind == op.KindKeepAlive {
		a.keepAlives += len(l.spaces) // Only cheap keep-alives may be exempt from the budget.
	}

	for _, c := range l.spaces {
		if c.space == outsideSpaces || !a.spaces[c.space].Lists(a.caller) {
			return false
		}
	}
	l.checkedIn = a.serial
	return true
}
