package etcd

import (
	"slices"
	"strings"
)

// fanout is the maximum number of items or children in a node. The time for a garbage collection grows with the
// number of leaves, while the time for an insertion grows with their size.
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
// A leaf cannot be copied, because of its strings.Builder, so the root, which moves, never has items.
type node struct {
	slots    []slot
	children []child

	// The remaining fields are used only in leaves.

	packed    strings.Builder // packed holds the keys, in no particular order; see leaf.go.
	overflows []overflow      // overflows is either nil or parallel to slots.
}

type child struct {
	*node
	// first separates the keys of this child from those of the previous one. It is unused in the first child.
	first string
	summary
}

// A summary describes the last versions of the keys in a subtree.
type summary struct {
	live int // live is the number of keys that exist.
	// No existing key has a later version than put. No key that is still deleted has a later version than deleted.
	put, deleted ordinal
}

// include adds existing keys to s.
func (s *summary) include(keys int, put ordinal) {
	s.live += keys
	s.put = max(s.put, put)
}

// search returns the index of the first item whose key is not below key, and reports whether they are equal.
func (n *node) search(key []byte) (int, bool) {
	low := 0
	high := len(n.slots)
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
	low := 1
	high := len(n.children)
	for low < high {
		if middle := (low + high) / 2; n.children[middle].first <= string(key) {
			low = middle + 1
		} else {
			high = middle
		}
	}
	return low - 1
}

func (n *node) isLeaf() bool { return len(n.children) == 0 }

func (n *node) size() int { return len(n.slots) + len(n.children) }

func (n *node) summarize() (s summary) {
	for i := range n.slots {
		if it := n.item(i); it.last.exists() {
			s.include(1, it.last)
		} else {
			s.deleted = max(s.deleted, it.last)
		}
	}

	for i := range n.children {
		c := &n.children[i]
		s.deleted = max(s.deleted, c.deleted)
		if c.live > 0 {
			s.include(c.live, c.put)
		}
	}
	return s
}

// find returns the item of key. Unless the key is known to be in the index, the caller must check item.found.
func (x *index) find(key []byte) item {
	n := &x.root
	for !n.isLeaf() {
		n = n.children[n.route(key)].node
	}

	if i, found := n.search(key); found {
		return n.item(i)
	}
	return item{}
}

// add records a new version of key, and calls update with its item.
func (x *index) add(key []byte, s ordinal, update func(item)) {
	if len(x.root.children) == 0 {
		x.root.children = []child{{node: &node{}}}
	}
	x.root.add(key, s, update)

	// Only a parent can split a node, so a full root first moves down a level.
	if x.root.size() == fanout {
		old := x.root
		x.root = node{children: []child{{node: &old}}}
		x.root.split(0)
	}
}

// add returns the previous version of key.
func (n *node) add(key []byte, s ordinal, update func(item)) (previous ordinal) {
	if n.isLeaf() {
		return n.addToLeaf(key, s, update)
	}

	i := n.route(key)
	c := &n.children[i]
	previous = c.add(key, s, update)

	switch {
	case c.size() == fanout:
		n.split(i)
	case s.exists() && previous.exists():
		c.include(0, s)
	case s.exists():
		c.include(1, s)
	default:
		c.summary = c.summarize()
	}
	return previous
}

func (n *node) addToLeaf(key []byte, s ordinal, update func(item)) (previous ordinal) {
	i, found := n.search(key)
	if found {
		n.overflow(i).older = n.item(i).versions()
	} else {
		n.insertItem(i, key)
	}

	it := n.item(i)
	previous = it.last
	it.last = s
	it.ended = 0
	update(it)
	return previous
}

// split replaces child i with two of half the size.
func (n *node) split(i int) {
	half := fanout / 2
	left := n.children[i]
	right := child{node: &node{}}
	if len(left.slots) > 0 {
		left.moveItems(half, right.node)
		right.first = strings.Clone(right.key(0)) // The separator outlives the buffer.
	} else {
		right.children = slices.Clone(left.children[half:])
		left.children = slices.Clone(left.children[:half])
		right.first = right.children[0].first
	}

	left.summary = left.summarize()
	right.summary = right.summarize()
	n.children[i] = left
	n.children = slices.Insert(n.children, i+1, right)
}

// remove forgets key, which must be in the index and deleted.
func (x *index) remove(key []byte) {
	x.root.remove(key)

	// An only child replaces the root, unless it is a leaf, which cannot be copied.
	for len(x.root.children) == 1 && !x.root.children[0].isLeaf() {
		x.root = *x.root.children[0].node
	}
}

func (n *node) remove(key []byte) {
	if n.isLeaf() {
		i, _ := n.search(key)
		n.removeItem(i)
		return
	}

	i := n.route(key)
	c := &n.children[i]
	c.remove(key)
	if c.size() == 0 {
		n.children = slices.Delete(n.children, i, i+1)
	}
}
