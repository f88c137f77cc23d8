package app

import (
	"slices"
	"strings"
)

// fanout is the maximum number of items or children in a node. The time for a large deletion, and for a garbage
// collection, grows with the number of leaves, while the time for an insertion grows with their size.
var fanout = 128

// An index is a B+tree of the keys that have records. The zero value is empty.
//
// It is a custom tree because each subtree has to record when its last key was deleted. A walk can thus skip the keys
// that were deleted before the position that it reads, however many of them await the sweep. This keeps the work of a
// range in proportion to what it finds, and independent of how far the sweep has progressed. Each subtree also
// counts its keys, so a walk can count those that have not changed instead of visiting them.
type index struct{ root node }

// A node is a leaf with items, or an inner node with children. Nodes are split when they are full, and are removed when
// they are empty. They are never merged, so the tree may keep memory that it needed when it was larger.
// Leases point to leaves, so the root, which moves, never has items.
type node struct {
	slots    []slot
	children []child

	// The remaining fields are used only in leaves.

	packed    strings.Builder // packed holds the keys, in no particular order; see leaf.go.
	overflows []overflow      // overflows is either nil or parallel to slots.

	holdings []holding
	// detached holds former holdings, all in the space detachedFrom, that their leases still count; see detach.go.
	detached     []holding
	detachedFrom int
	// pending holds the deletions, oldest first, that are reflected in the holdings and the summary, but not yet in the
	// items. Call settle before reading the versions of the items, or moving them.
	pending []*runKeyList
	// deletedIn is the serial number of the last operation that planned to delete all the keys at once, and touchedIn is
	// that of the last one that set the deletedIn of an item.
	deletedIn, touchedIn uint64
}

type child struct {
	*node
	// first separates the keys of this child from those of the previous one. It is unused in the first child.
	first string
	summary
}

// A tally holds the number of some existing keys, their total charge and their total length.
type tally struct{ live, charge, keyBytes int }

func (t *tally) add(u tally) {
	*t = tally{t.live + u.live, t.charge + u.charge, t.keyBytes + u.keyBytes}
}

func (t *tally) subtract(u tally) { t.add(tally{-u.live, -u.charge, -u.keyBytes}) }

// A summary describes the last versions of the keys in a subtree.
type summary struct {
	tally
	// No existing key has a later version than put. No key that is still deleted has a later version than deleted.
	put, deleted stamp
}

// include adds existing keys to s.
func (s *summary) include(keys tally, put stamp) {
	s.add(keys)
	s.put = max(s.put, put)
}

// search returns the index of the first item whose key is not below key, and reports whether they are equal.
func (n *node) search(key []byte) (int, bool) {
	n.settle()
	low, high := 0, len(n.slots)
	for low < high {
		if middle := (low + high) / 2; n.key(middle) < string(key) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low, low < len(n.slots) && n.key(low) == string(key)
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

func (n *node) size() int { return len(n.slots) + len(n.children) }

// summarize computes the summary of n, which must be settled.
func (n *node) summarize() (s summary) {
	for i := range n.slots {
		if it := n.item(i); it.last.exists() {
			s.include(it.tally(), it.last)
		} else {
			s.deleted = max(s.deleted, it.last)
		}
	}
	for i := range n.children {
		c := &n.children[i]
		if s.deleted = max(s.deleted, c.deleted); c.live > 0 {
			s.include(c.tally, c.put)
		}
	}
	return s
}

// find returns the item of key. If there is none, the result has a nil slot.
func (x *index) find(key []byte) item {
	n := &x.root
	for len(n.children) > 0 {
		n = n.children[n.route(key)].node
	}
	if i, found := n.search(key); found {
		return n.item(i)
	}
	return item{}
}

// add records a new version of key, and calls update with its item.
func (x *index) add(key []byte, s stamp, update func(item)) {
	if len(x.root.children) == 0 {
		x.root.children = []child{{node: &node{}}}
	}
	x.root.add(key, s, update)
	if x.root.size() == fanout {
		old := x.root
		x.root = node{children: []child{{node: &old}}}
		x.root.split(0)
	}
}

// add returns the previous version of key, and the growth of its charge.
func (n *node) add(key []byte, s stamp, update func(item)) (previous stamp, growth int) {
	if len(n.children) == 0 {
		i, found := n.search(key)
		if !found {
			n.insertItem(i, key)
		}
		it := n.item(i)
		if found {
			n.overflow(i).older = it.versions()
		}
		previous, it.last, it.ended = it.last, s, 0
		before := it.size
		update(it)
		return previous, it.size - before
	}
	i := n.route(key)
	c := &n.children[i]
	previous, growth = c.add(key, s, update)
	switch {
	case c.size() == fanout:
		n.split(i)
	case s.exists() && previous.exists():
		c.include(tally{charge: growth}, s)
	case s.exists():
		c.include(tally{live: 1, charge: growth, keyBytes: len(key)}, s)
	default:
		c.summary = c.summarize()
	}
	return previous, growth
}

// split replaces child i with two of half the size.
func (n *node) split(i int) {
	half := fanout / 2
	left, right := n.children[i], child{node: &node{}}
	if len(left.slots) > 0 {
		left.moveItems(half, right.node)
		right.first = strings.Clone(right.key(0)) // The separator outlives the buffer.
		for i := range right.slots {
			if it := right.item(i); it.lease != 0 {
				right.addHolding(holding{it.lease, left.reduceHolding(it.lease, it.tally()), it.tally()})
			}
		}
		left.holdings = slices.Clone(left.holdings)
	} else {
		left.children, right.children = slices.Clone(left.children[:half]), slices.Clone(left.children[half:])
		right.first = right.children[0].first
	}
	left.summary, right.summary = left.summarize(), right.summarize()
	n.children[i] = left
	n.children = slices.Insert(n.children, i+1, right)
}

// remove forgets key, which must be in the index and deleted.
func (x *index) remove(key []byte) {
	x.root.remove(key)
	for len(x.root.children) == 1 && len(x.root.children[0].children) > 0 {
		x.root = *x.root.children[0].node
	}
}

func (n *node) remove(key []byte) {
	if len(n.children) == 0 {
		i, _ := n.search(key)
		n.removeItem(i)
		return
	}
	i := n.route(key)
	c := &n.children[i]
	c.remove(key)
	if c.size() == 0 {
		c.finishDetaching()
		*c.node = node{} // A lease may still point to the node, and must not keep its arrays alive.
		n.children = slices.Delete(n.children, i, i+1)
	}
}
