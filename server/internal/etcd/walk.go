package etcd

import "github.com/pbft-go/pbft/internal/etcd/op"

// A walker calls visit for the items in a span, in the order of their keys, until visit returns false.
type walker struct {
	visit func(item) bool
	// The walker skips the keys whose last version is a deletion before since, or a put before known. It counts the
	// latter in skipped.
	since, known ordinal
	skipped      int
	backward     bool
	deletes      bool // deletes allows visit to delete its key. No other change to the index is allowed.
}

// keysFrom returns the span of key and all greater keys. If key is nil, that is every key.
func keysFrom(key []byte) op.Span { return op.Span{Key: key, End: []byte{0}} }

// walk visits the keys in span that exist, or were deleted at or after since.
func (x *index) walk(span op.Span, since ordinal, visit func(item) bool) {
	w := walker{since: since, visit: visit}
	w.walk(x, span)
}

func (w *walker) walk(x *index, span op.Span) {
	switch {
	case span.Single():
		if it := x.find(span.Key); it.found() {
			w.item(it)
		}
	case span.Unbounded():
		w.subtree(&x.root, span.Key, nil)
	default:
		w.subtree(&x.root, span.Key, span.End)
	}
}

// item visits or skips one item, and reports whether the walk goes on.
func (w *walker) item(it item) bool {
	if it.last.exists() && it.last < w.known {
		w.skipped++
		return true
	}
	if !it.last.exists() && it.last < w.since {
		return true
	}
	return w.visit(it)
}

// subtree visits the keys from start up to end. A nil bound means that there is none within this subtree.
func (w *walker) subtree(n *node, start, end []byte) bool {
	first, last := n.between(start, end)
	more := true
	for k := first; k <= last && more; k++ {
		i := k
		if w.backward {
			i = first + last - k
		}

		if n.isLeaf() {
			more = w.item(n.item(i))
			continue
		}

		// Only the outermost children can have keys beyond the bounds.
		var childStart, childEnd []byte
		if i == first {
			childStart = start
		}
		if i == last {
			childEnd = end
		}
		more = w.child(&n.children[i], childStart, childEnd)
	}
	return more
}

// child is like subtree, but skips c if its summary shows that none of its keys would be visited.
func (w *walker) child(c *child, start, end []byte) bool {
	// The summary counts all keys of the child, so it is no help in counting only some of them.
	whollyInside := start == nil && end == nil
	skipsLive := c.live == 0 || (whollyInside && c.put < w.known)
	skipsDeleted := c.deleted < w.since
	if skipsLive && skipsDeleted {
		w.skipped += c.live
		return true
	}

	more := w.subtree(c.node, start, end)
	if w.deletes {
		c.summary = c.summarize()
	}
	return more
}

// between returns the indexes of the first and the last item or child that may have keys from start up to end. Either
// bound may be nil.
func (n *node) between(start, end []byte) (first, last int) {
	switch {
	case start == nil:
		first = 0
	case n.isLeaf():
		first, _ = n.search(start)
	default:
		first = n.route(start)
	}

	switch {
	case end == nil:
		last = n.size() - 1
	case n.isLeaf():
		beyond, _ := n.search(end)
		last = beyond - 1
	default:
		last = n.route(end)
	}
	return first, last
}
