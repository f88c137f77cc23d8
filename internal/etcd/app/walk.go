package app

import "github.com/pbft-go/pbft/internal/etcd/op"

// A walker calls visit for the items in a span, in the order of their keys, until visit returns false.
type walker struct {
	visit func(item) bool
	// The walker skips the keys whose last version is a deletion before since, or a put before known. It counts the
	// latter in skipped.
	since, known stamp
	skipped      int
	backward     bool
	deletes      bool // deletes allows visit to delete its key. No other change to the index is allowed.
}

func (x *index) walk(span op.Span, since stamp, visit func(item) bool) {
	(&walker{since: since, visit: visit}).walk(x, span)
}

func (w *walker) walk(x *index, span op.Span) {
	switch {
	case span.Single():
		if it := x.find(span.Key); it.slot != nil {
			w.item(it)
		}
	case span.Unbounded():
		w.subtree(&x.root, span.Key, nil)
	default:
		w.subtree(&x.root, span.Key, span.End)
	}
}

func (w *walker) item(it item) bool {
	if it.last.exists() && it.last < w.known {
		w.skipped++
		return true
	}
	return (!it.last.exists() && it.last < w.since) || w.visit(it)
}

// subtree visits the keys from start up to end. A nil bound means that there is none within this subtree.
func (w *walker) subtree(n *node, start, end []byte) bool {
	from := 0
	to := n.size() - 1
	more := true
	if start != nil {
		from, _ = n.search(start)
		from += n.route(start) // A node has either items or children, so one of the two terms is 0.
	}
	if end != nil && len(n.children) > 0 {
		to = n.route(end)
	} else if end != nil {
		to, _ = n.search(end)
		to--
	}
	for k := from; k <= to && more; k++ {
		i := k
		if w.backward {
			i = from + to - k
		}
		if len(n.children) == 0 {
			more = w.item(n.item(i))
			continue
		}
		c := &n.children[i]
		start := start
		end := end
		if i > from {
			start = nil
		}
		if i < to {
			end = nil
		}
		inside := start == nil && end == nil
		if c.deleted < w.since && (c.live == 0 || (inside && c.put < w.known)) {
			w.skipped += c.live
			continue
		}
		more = w.subtree(c.node, start, end)
		if w.deletes {
			c.summary = c.summarize()
		}
	}
	return more
}
