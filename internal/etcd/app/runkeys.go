package app

import (
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// runs maps the position of each run that has not been swept to its keys.
type runs map[op.Position]*runKeyList

// A runKeyList lists the keys that a run has deleted. It is put together when a watch or the sweep first needs it,
// because visiting a million items within one batch would delay all clients.
type runKeyList struct {
	first, last string // first is the lowest key, and no key is above last.
	parts       []*runPart
	keys        []string // keys replaces parts once the list has been put together.
}

// A runPart holds consecutive keys of a run.
type runPart struct {
	keys     []string
	deletion stamp
	// If leaf is not nil, the part is pending there. It then stands for size keys: those that have the given lease, or
	// all that exist if lease is 0.
	leaf  *node
	lease int64
	size  int
}

// deleteItem deletes an existing key, and appends it to the list. left is the number of keys still to come, including
// this one.
func (l *runKeyList) deleteItem(it *item, deletion stamp, left int) {
	if n := len(l.parts); n == 0 || len(l.parts[n-1].keys) == cap(l.parts[n-1].keys) {
		l.parts = append(l.parts, &runPart{keys: make([]string, 0, min(left, fanout)), deletion: deletion})
	}
	l.parts[len(l.parts)-1].delete(it)
	l.last = it.key
}

// deleteLeaf is like deleteItem for the keys in c.selected(lease), but only marks the leaf.
func (l *runKeyList) deleteLeaf(c *child, lease int64, keys tally, deletion stamp, left int) {
	p := &runPart{deletion: deletion, leaf: c.node, lease: lease, size: keys.live}
	c.subtract(keys)
	c.pending, c.deleted = append(c.pending, p), deletion
	l.parts = append(l.parts, p)
	if keys.live == left { // Reading an item costs a cache miss, so do that only in the run's last leaf.
		l.last = c.items[len(c.items)-1].key
	}
}

func (p *runPart) delete(it *item) {
	it.ended, it.last, it.size, it.lease = it.last, p.deletion, 0, 0
	p.keys = append(p.keys, it.key)
}

// settle brings the items of n up to date.
func (n *node) settle() {
	for n.pending != nil {
		n.settleOldest()
	}
}

func (n *node) settleOldest() {
	p := n.pending[0]
	p.keys = slices.Grow(p.keys, p.size)
	for i := range n.items {
		if it := &n.items[i]; it.last.exists() && (p.lease == 0 || it.lease == p.lease) {
			p.delete(it)
		}
	}
	p.leaf, p.size = nil, 0
	if n.pending = n.pending[1:]; len(n.pending) == 0 {
		n.pending = nil
	}
}

// all returns the keys in ascending order.
func (l *runKeyList) all() []string {
	size := 0
	for _, p := range l.parts {
		size += len(p.keys) + p.size
	}
	l.keys = slices.Grow(l.keys, size)
	for _, p := range l.parts {
		p.keys = append(l.keys, p.keys...) // The part then appends its unsettled keys in place.
		for p.leaf != nil {
			p.leaf.settleOldest()
		}
		l.keys, p.keys = p.keys, nil
	}
	l.parts = nil
	return l.keys
}

// intersects reports whether any of the keys is in s. Only a span that starts within the run needs the list.
func (l *runKeyList) intersects(s op.Span) bool {
	if string(s.Key) <= l.first {
		return s.Contains([]byte(l.first))
	}
	if string(s.Key) > l.last {
		return false
	}
	keys := l.all()
	i, _ := slices.BinarySearch(keys, string(s.Key))
	return i < len(keys) && s.Contains([]byte(keys[i]))
}
