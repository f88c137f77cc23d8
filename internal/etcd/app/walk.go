package app

import (
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A walker calls visit for the items in a span, in the order of their keys, until visit returns false.
type walker struct {
	visit func(item) bool
	space int // space is the space of the item that is being visited, or -1. See App.walkSpaces.
	// whole, if set, is offered the leaves that have existing keys, except at the bounds of the span. They may not be
	// settled. If it returns true, their keys count as skipped.
	whole func(*child) bool
	// The walker skips the keys whose last version is a deletion before since, or a put before known. It counts the
	// latter in skipped.
	since, known stamp
	skipped      int
	backward     bool
	deletes      bool // deletes allows visit and whole to delete their keys. No other change to the index is allowed.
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
	return !it.last.exists() && it.last < w.since || w.visit(it)
}

func (w *walker) takes(c *child) bool { return w.whole != nil && len(c.children) == 0 && w.whole(c) }

// subtree visits the keys from start up to end. A nil bound means that there is none within this subtree.
func (w *walker) subtree(n *node, start, end []byte) bool {
	n.settle()
	from, to, more := 0, n.size()-1, true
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
		c, start, end := &n.children[i], start, end
		if i > from {
			start = nil
		}
		if i < to {
			end = nil
		}
		inside := start == nil && end == nil
		if c.deleted < w.since && (c.live == 0 || inside && (c.put < w.known || w.takes(c))) {
			w.skipped += c.live
			continue
		}
		before := w.skipped
		more = w.subtree(c.node, start, end)
		// If all keys were known, a revocation may have left c.put too high. Nobody pays for such a visit, so correct it.
		if w.deletes || inside && w.known != 0 && w.skipped-before == c.live {
			c.summary = c.summarize()
		}
	}
	return more
}

// walkSpaces is like w.walk over the existing keys, but takes the spaces, and the gaps between them, one at a time. It
// keeps w.space up to date, so that the walker need not read a key, and suffer a cache miss, to learn its space.
func (a *App) walkSpaces(w *walker, span op.Span) {
	for {
		var end []byte
		if w.space = a.spaces.Find(span.Key); w.space >= 0 {
			end = statemachine.PrefixEnd([]byte(a.spaces[w.space].Prefix))
		} else if next, _ := slices.BinarySearchFunc(a.spaces, string(span.Key), comparePrefix); next < len(a.spaces) {
			end = []byte(a.spaces[next].Prefix)
		}
		if end == nil || !span.Contains(end) {
			w.walk(&a.index, span)
			return
		}
		if !w.subtree(&a.index.root, span.Key, end) {
			return
		}
		// Skip the empty spaces, because the work that is charged does not cover them.
		rest := op.Span{Key: end, End: span.End}
		span.Key = nil
		a.index.walk(rest, never, func(it item) bool {
			span.Key = []byte(it.key())
			return false
		})
		if span.Key == nil {
			return
		}
	}
}

func comparePrefix(s statemachine.Space, key string) int { return strings.Compare(s.Prefix, key) }
