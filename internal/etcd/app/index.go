package app

import (
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// fanout is the maximum number of items or children in a node.
const fanout = 64

// An index is a B+tree of the keys that have records. The zero value is empty.
//
// It is a custom tree because each subtree has to record when its last key was deleted. A walk can thus skip the keys
// that were deleted before the position that it reads, however many of them await the sweep. This keeps the work of a
// range in proportion to what it finds, and independent of how far the sweep has progressed.
type index struct{ root node }

// A node is a leaf with items, or an inner node with children. Nodes are split when they are full, and are removed when
// they are empty. They are never merged, so the tree may keep memory that it needed when it was larger.
type node struct {
	items    []item
	children []child
}

type child struct {
	*node
	// first separates the keys of this child from those of the previous one. It is unused in the first child.
	first string
	// until is the greatest value of item.until in the subtree.
	until stamp
}

// search returns the index of the first item whose key is not below key, and reports whether they are equal.
func (n *node) search(key []byte) (int, bool) {
	low, high := 0, len(n.items)
	for low < high {
		if middle := (low + high) / 2; n.items[middle].key < string(key) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, low < len(n.items) && n.items[low].key == string(key)
}

// route returns the index of the child that is responsible for key.
func (n *node) route(key []byte) int {
	low, high := 1, len(n.children)
	for low < high {
		if middle := (low + high) / 2; n.children[middle].first <= string(key) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low - 1
}

func (n *node) size() int { return len(n.items) + len(n.children) }

func (n *node) latestUntil() (until stamp) {
	// Ranges are deleted in ascending order, so a key that still exists is most likely at the end.
	for i := len(n.items) - 1; i >= 0 && until != never; i-- {
		until = max(until, n.items[i].until())
	}
	for i := len(n.children) - 1; i >= 0 && until != never; i-- {
		until = max(until, n.children[i].until)
	}
	return until
}

// find returns the item of key, or nil. It is valid until the next call of add or remove.
func (x *index) find(key []byte) *item {
	n := &x.root
	for len(n.children) > 0 {
		n = n.children[n.route(key)].node
	}
	if i, found := n.search(key); found {
		return &n.items[i]
	}
	return nil
}

// add records a new version of key. It returns the index's own copy of the key, and the previous version.
func (x *index) add(key []byte, s stamp) (stored string, previous stamp) {
	stored, previous = x.root.add(key, s)
	if x.root.size() == fanout {
		old := x.root
		x.root = node{children: []child{{node: &old}}}
		x.root.split(0)
	}
	return stored, previous
}

func (n *node) add(key []byte, s stamp) (stored string, previous stamp) {
	if len(n.children) == 0 {
		i, found := n.search(key)
		if !found {
			n.items = slices.Insert(n.items, i, item{key: string(key), last: s})
			return n.items[i].key, 0
		}
		it := &n.items[i]
		previous = it.last
		it.older, it.last = append(it.older, previous), s
		return it.key, previous
	}
	i := n.route(key)
	c := &n.children[i]
	stored, previous = c.add(key, s)
	switch {
	case c.size() == fanout:
		n.split(i)
	case s.exists():
		c.until = never
	default:
		c.until = c.latestUntil()
	}
	return stored, previous
}

// split replaces child i with two of half the size.
func (n *node) split(i int) {
	const half = fanout / 2
	left, right := n.children[i], child{node: &node{}}
	if len(left.items) > 0 {
		left.items, right.items = slices.Clone(left.items[:half]), slices.Clone(left.items[half:])
		right.first = right.items[0].key
	} else {
		left.children, right.children = slices.Clone(left.children[:half]), slices.Clone(left.children[half:])
		right.first = right.children[0].first
	}
	left.until, right.until = left.latestUntil(), right.latestUntil()
	n.children[i] = left
	n.children = slices.Insert(n.children, i+1, right)
}

// remove forgets key, which must be in the index.
func (x *index) remove(key []byte) {
	x.root.remove(key)
	for len(x.root.children) == 1 {
		x.root = *x.root.children[0].node
	}
}

func (n *node) remove(key []byte) {
	if len(n.children) == 0 {
		i, _ := n.search(key)
		n.items = slices.Delete(n.items, i, i+1)
		return
	}
	i := n.route(key)
	c := &n.children[i]
	c.remove(key)
	c.until = c.latestUntil()
	if c.size() == 0 {
		n.children = slices.Delete(n.children, i, i+1)
	}
}

// walk calls visit, in ascending order, for the items in span. It skips the keys whose last version is a deletion
// before the stamp since. It stops when visit returns false. visit must not change the index.
func (x *index) walk(span op.Span, since stamp, visit func(*item) bool) {
	switch {
	case span.Single():
		if it := x.find(span.Key); it != nil && it.until() >= since {
			visit(it)
		}
	case span.Unbounded():
		x.root.walk(span.Key, nil, since, visit)
	default:
		x.root.walk(span.Key, span.End, since, visit)
	}
}

// walk visits the keys from start up to end. A nil bound means that there is none within this subtree.
func (n *node) walk(start, end []byte, since stamp, visit func(*item) bool) bool {
	if len(n.children) == 0 {
		from, to := 0, len(n.items)
		if start != nil {
			from, _ = n.search(start)
		}
		if end != nil {
			to, _ = n.search(end)
		}
		for i := from; i < to; i++ {
			if it := &n.items[i]; it.until() >= since && !visit(it) {
				return false
			}
		}
		return true
	}
	from, to := 0, len(n.children)-1
	if start != nil {
		from = n.route(start)
	}
	if end != nil {
		to = n.route(end)
	}
	for i := from; i <= to; i, start = i+1, nil {
		var childEnd []byte
		if i == to {
			childEnd = end
		}
		if c := &n.children[i]; c.until >= since && !c.walk(start, childEnd, since, visit) {
			return false
		}
	}
	return true
}
