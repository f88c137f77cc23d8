package app

import (
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A lease does not list its keys. It lists the leaves of the index that hold them, and each leaf keeps totals for each
// of its leases. A run can therefore take a leaf's keys away from their leases without visiting the items, even if the
// keys of different leases alternate.

// A holding describes the keys of one leaf that are attached to one lease. It is never empty.
type holding struct {
	id int64
	// lease is nil while Restored passes through the history of a lease that has been revoked.
	lease *lease
	tally
}

// A spaceCount is the number of keys that a lease has in one space.
type spaceCount struct{ space, keys int }

// holdingOf returns the holding of the lease with the given id, or nil.
func (n *node) holdingOf(id int64) *holding {
	for i := range n.holdings {
		if n.holdings[i].id == id {
			return &n.holdings[i]
		}
	}
	return nil
}

// addHolding adds keys to the holding of their lease.
func (n *node) addHolding(added holding) {
	if s := n.holdingOf(added.id); s != nil {
		s.add(added.tally)
		return
	}
	n.holdings = append(n.holdings, added)
	if l := added.lease; l != nil {
		if len(l.leaves) == cap(l.leaves) { // Doubling the room spreads the cost of pruning over the additions.
			l.prune()
			l.leaves = slices.Grow(l.leaves, len(l.leaves))
		}
		l.leaves = append(l.leaves, n)
	}
}

// reduceHolding removes keys from the holding of the lease with the given id, and returns that lease.
func (n *node) reduceHolding(id int64, keys tally) *lease {
	s := n.holdingOf(id)
	l, last := s.lease, len(n.holdings)-1
	if s.subtract(keys); s.live == 0 {
		*s = n.holdings[last]
		n.holdings = slices.Delete(n.holdings, last, last+1)
	}
	return l
}

// attach adds keys of the leaf n, which are all in the given space, to their lease if they have one.
func (n *node) attach(keys holding, space int) {
	if keys.id != 0 {
		n.addHolding(keys)
		keys.lease.count(keys.live, keys.keyBytes, space)
	}
}

// detach undoes attach.
func (n *node) detach(id int64, keys tally, space int) {
	if id != 0 {
		n.reduceHolding(id, keys).count(-keys.live, -keys.keyBytes, space)
	}
}

// count adds to the totals of l, unless l is nil.
func (l *lease) count(keys, keyBytes, space int) {
	if l == nil {
		return
	}
	if l.keys, l.keyBytes = l.keys+keys, l.keyBytes+keyBytes; l.keys == 0 {
		l.leaves = nil
	}
	l.countInSpace(keys, space)
}

func (l *lease) countInSpace(keys, space int) {
	i, found := 0, len(l.spaces) > 0 && l.spaces[0].space == space
	if !found {
		i, found = slices.BinarySearchFunc(l.spaces, space, func(c spaceCount, s int) int { return c.space - s })
	}
	if !found {
		l.spaces = slices.Insert(l.spaces, i, spaceCount{space: space})
	}
	if l.spaces[i].keys += keys; l.spaces[i].keys == 0 {
		l.spaces = slices.Delete(l.spaces, i, i+1)
	}
}

// prune removes duplicates from l.leaves, as well as the leaves that no longer hold keys of l.
func (l *lease) prune() {
	l.finishDetaching()
	seen := make(map[*node]bool)
	l.leaves = slices.DeleteFunc(l.leaves, func(n *node) bool {
		if seen[n] || n.holdingOf(l.id) == nil {
			return true
		}
		seen[n] = true
		return false
	})
}

// recountLeases counts the keys that each lease has in each space, after the prefixes of the spaces have changed.
func (a *App) recountLeases() {
	a.leases.continueDetaching(len(a.leases.detaching))
	for _, l := range a.leases.byID.Ascend(btreemap.Min[uint64](), btreemap.Max[uint64]()) {
		l.spaces = l.spaces[:0]
	}
	w := walker{since: never}
	w.visit = func(it item) bool {
		if l := a.leases.get(it.lease); l != nil {
			l.countInSpace(1, w.space)
		}
		return true
	}
	w.whole = func(c *child) bool {
		for _, s := range c.holdings {
			if s.lease != nil {
				s.lease.countInSpace(s.live, w.space)
			}
		}
		return true
	}
	a.walkSpaces(&w, op.Span{End: []byte{0}})
}
