package app

import (
	"slices"
	"sort"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// runs maps the position of each run that has not been swept to its keys.
type runs map[op.Position]*runKeyList

// A runKeyList lists the keys that a run has deleted. It is put together when a watch or the sweep first needs it,
// because visiting a million items within one batch would delay all clients.
type runKeyList struct {
	first, last string // first is the lowest key, and no key is above last.
	size        int
	deletion    stamp
	lease       int64 // The run deletes the keys that have this lease, or all that exist if lease is 0.
	parts       []runPart
	tail        int      // tail is the number of keys that the run deletes in its last part, if that is a leaf.
	keys        []string // keys replaces parts once the list has been put together.
	// alone holds the list itself. The leaves in which no other run is pending share it, which saves an allocation each.
	alone [1]*runKeyList
}

// A runPart holds consecutive keys of a run or, while the run is pending in a leaf, stands for its keys there.
type runPart struct {
	keys []string
	leaf *node
}

func newRunKeyList(first string, size int, lease int64, deletion stamp) *runKeyList {
	l := &runKeyList{first: first, size: size, lease: lease, deletion: deletion}
	l.parts, l.alone[0] = make([]runPart, 0, size/(fanout/2)+2), l // Most leaves are at least half full.
	return l
}

// A runChain distributes the keys that are being deleted, in ascending order, among consecutive runs.
type runChain struct {
	lists  []*runKeyList // lists holds the runs that still lack keys.
	filled int           // filled is the number of keys that the first of them already has.
	left   int           // left is the number of keys that they lack in total.
}

// take assigns up to n keys to the first run that lacks any. It returns that run, and the number of keys assigned.
func (r *runChain) take(n int) (l *runKeyList, taken int) {
	l = r.lists[0]
	taken = min(n, l.size-r.filled)
	if r.filled, r.left = r.filled+taken, r.left-taken; r.filled == l.size {
		r.lists, r.filled = r.lists[1:], 0
	}
	return l, taken
}

// deleteItem deletes an existing key, and appends it to the list of its run.
func (r *runChain) deleteItem(it item) {
	l, _ := r.take(1)
	if n := len(l.parts); n == 0 || len(l.parts[n-1].keys) == cap(l.parts[n-1].keys) {
		l.parts = append(l.parts, runPart{keys: make([]string, 0, min(l.size, fanout/2))})
	}
	l.parts[len(l.parts)-1].delete(it, l.deletion)
	l.last = it.key()
}

// deleteLeaf is like deleteItem for all keys of a leaf that the runs select, but only marks the leaf.
func (r *runChain) deleteLeaf(c *child, keys tally) {
	c.subtract(keys)
	for n := keys.live; n > 0; {
		l, taken := r.take(n)
		n -= taken
		c.deleted, l.parts, l.tail = l.deletion, append(l.parts, runPart{leaf: c.node}), taken
		if c.pending == nil {
			c.pending = l.alone[:]
		} else {
			c.pending = append(c.pending, l)
		}
		if r.filled == 0 { // Reading an item costs a cache miss, so do that only in the run's last leaf.
			l.last = c.key(len(c.slots) - 1)
		}
	}
}

func (p *runPart) delete(it item, deletion stamp) {
	it.ended, it.last, it.size, it.lease = it.last, deletion, 0, 0
	p.keys = append(p.keys, it.key())
}

// settle brings the items of n up to date.
func (n *node) settle() {
	for n.pending != nil {
		n.settleOldest()
	}
}

func (n *node) settleOldest() {
	l := n.pending[0]
	p := &l.parts[slices.IndexFunc(l.parts, func(p runPart) bool { return p.leaf == n })]
	if p.keys == nil {
		p.keys = make([]string, 0, l.size/len(l.parts)+1)
	}
	limit := len(n.slots)
	if p == &l.parts[len(l.parts)-1] {
		limit = l.tail
	}
	for i := 0; i < len(n.slots) && limit > 0; i++ {
		if it := n.item(i); it.last.exists() && (l.lease == 0 || it.lease == l.lease) {
			p.delete(it, l.deletion)
			limit--
		}
	}
	p.leaf = nil
	if n.pending = n.pending[1:]; len(n.pending) == 0 {
		n.pending = nil
	}
}

// all returns the keys in ascending order.
func (l *runKeyList) all() []string {
	l.keys = slices.Grow(l.keys, l.size-len(l.keys))
	for ; len(l.parts) > 0; l.parts = l.parts[1:] {
		p := &l.parts[0]
		p.keys = append(l.keys, p.keys...) // The part then appends its unsettled keys in place.
		for p.leaf != nil {
			p.leaf.settleOldest()
		}
		l.keys = p.keys
	}
	l.parts = nil
	return l.keys
}

// count returns how many of the keys are in s. Only a span that starts or ends within the run needs the list.
func (l *runKeyList) count(s op.Span) int {
	beyond := func(key string) bool {
		if s.Single() {
			return key > string(s.Key)
		}
		return !s.Unbounded() && key >= string(s.End)
	}
	switch {
	case string(s.Key) > l.last || beyond(l.first):
		return 0
	case string(s.Key) <= l.first && !beyond(l.last):
		return l.size
	}
	keys := l.all()
	start, _ := slices.BinarySearch(keys, string(s.Key))
	return sort.Search(len(keys)-start, func(i int) bool { return beyond(keys[start+i]) })
}
