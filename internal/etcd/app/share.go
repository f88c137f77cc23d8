package app

import (
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A lease does not list its keys. It lists the leaves of the index that hold them, and each leaf keeps totals for each
// of its leases. A run can therefore take a leaf's keys away from their leases without visiting the items, even if the
// keys of different leases alternate.

// A share describes the keys of one leaf that are attached to one lease. It is never empty.
type share struct {
	id int64
	// lease is nil while Restored passes through the history of a lease that has been revoked.
	lease *lease
	tally
}

// A spaceCount is the number of keys that a lease has in one space.
type spaceCount struct{ space, keys int }

// shareOf returns the share of the lease with the given id, or nil.
func (n *node) shareOf(id int64) *share {
	for i := range n.shares {
		if n.shares[i].id == id {
			return &n.shares[i]
		}
	}
	return nil
}

// addShare adds keys to the share of their lease.
func (n *node) addShare(added share) {
	if s := n.shareOf(added.id); s != nil {
		s.add(added.tally)
		return
	}
	n.shares = append(n.shares, added)
	if l := added.lease; l != nil {
		if len(l.leaves) == cap(l.leaves) { // Doubling the room spreads the cost of pruning over the additions.
			l.prune()
			l.leaves = slices.Grow(l.leaves, len(l.leaves))
		}
		l.leaves = append(l.leaves, n)
	}
}

// reduceShare removes keys from the share of the lease with the given id, and returns that lease.
func (n *node) reduceShare(id int64, keys tally) *lease {
	s := n.shareOf(id)
	l, last := s.lease, len(n.shares)-1
	if s.subtract(keys); s.live == 0 {
		*s = n.shares[last]
		n.shares = slices.Delete(n.shares, last, last+1)
	}
	return l
}

// attach adds keys of the leaf n, which are all in the given space, to their lease if they have one.
func (n *node) attach(keys share, space int) {
	if keys.id != 0 {
		n.addShare(keys)
		keys.lease.count(keys.live, keys.keyBytes, space)
	}
}

// detach undoes attach.
func (n *node) detach(id int64, keys tally, space int) {
	if id != 0 {
		n.reduceShare(id, keys).count(-keys.live, -keys.keyBytes, space)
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
		if seen[n] || n.shareOf(l.id) == nil {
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
		l.spaces = l.firstSpace[:0]
	}
	w := walker{since: never}
	w.visit = func(it *item) bool {
		if l := a.leases.get(it.lease); l != nil {
			l.countInSpace(1, w.space)
		}
		return true
	}
	w.whole = func(c *child) bool {
		for _, s := range c.shares {
			if s.lease != nil {
				s.lease.countInSpace(s.live, w.space)
			}
		}
		return true
	}
	a.walkSpaces(&w, op.Span{End: []byte{0}})
}
