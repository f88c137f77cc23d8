package app

// Every key of a large range may have a lease of its own, and updating a million leases at once would delay all
// clients. A run therefore only sets the holdings of a leaf aside. They are subtracted from a lease's totals before
// that lease is next used, or else by a later batch, so no result depends on when this happens.

var (
	// A leaf with up to fewHoldings holdings is detached at once.
	fewHoldings = 2
	// detachedPerBatch is the number of leaves whose detached holdings each batch subtracts.
	detachedPerBatch = 32
)

// detachAll detaches all keys of the leaf n, which must be in the given space, from their leases.
func (ls *leases) detachAll(n *node, space int) {
	n.finishDetaching()
	n.holdings, n.detached, n.detachedFrom = nil, n.holdings, space
	if len(n.detached) <= fewHoldings {
		n.finishDetaching()
		return
	}
	ls.detaching, ls.detachments = append(ls.detaching, n), ls.detachments+1
}

func (n *node) finishDetaching() {
	for i := range n.detached {
		s := &n.detached[i]
		s.lease.count(-s.live, -s.keyBytes, n.detachedFrom)
	}
	n.detached = nil
}

func (l *lease) finishDetaching() {
	for _, n := range l.leaves {
		n.finishDetaching()
	}
}

// continueDetaching finishes at most the given number of leaves.
func (ls *leases) continueDetaching(leaves int) {
	rest := max(len(ls.detaching)-leaves, 0)
	for _, n := range ls.detaching[rest:] {
		n.finishDetaching()
	}
	clear(ls.detaching[rest:])
	ls.detaching = ls.detaching[:rest]
}

// refresh brings the totals of l up to date, unless l is nil, and returns l.
func (ls *leases) refresh(l *lease) *lease {
	if l != nil && len(ls.detaching) > 0 && l.refreshed != ls.detachments {
		ls.continueDetaching(len(l.leaves) / 8) // Nobody pays for the walk over l.leaves, so it must not recur for long.
		l.finishDetaching()
		l.refreshed = ls.detachments
	}
	return l
}
