// Package seals tells a replica's followers what the seals of its cluster have done to the history
// (docs/internals/mirror.md).
//
// A seal may execute batches again, with a server that gives other results. Such a batch keeps its number, epoch and
// time, so a follower that has seen the old results would not notice. The feeds therefore give every batch before a
// seal the era of that seal. A cursor with an earlier era then shows that its follower has read the batch before the
// seal, and it stays valid only if the seal has left the batch unchanged.
package seals

import (
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// A Seal is what a replica knows about one seal.
type Seal struct {
	Era  feed.Era
	Last uint64 // Last is the last batch that takes the seal's era.
	// Kept is the batch up to which the seal is known to have changed no result and no event. Only the hosts that have
	// sealed can tell, and they need not agree, so it is no part of the state.
	Kept uint64
}

// A Memory holds what a replica knows about the seals, apart from the list in its state. Its methods must be called on
// the engine's goroutine.
type Memory struct {
	Epoch uint64 // Epoch is the one that began with the last seal or restore, or 0.
	Own   []Seal // Own holds the seals that this host has carried out.
	// Builtin is set if the application is a built-in one, which executes a batch in the same way in every release.
	Builtin bool
}

// since returns the seals that came after batch n, oldest first.
func (m *Memory) since(e *execution.Engine, n uint64) []Seal {
	all := slices.Clone(m.Own)
	for era, last := range e.ListedSeals() {
		if slices.ContainsFunc(m.Own, func(s Seal) bool { return s.Era == era && s.Last == last }) {
			continue
		}

		missed := Seal{Era: era, Last: last}
		if m.Builtin {
			missed.Kept = last
		}
		all = append(all, missed)
	}

	slices.SortFunc(all, func(a, b Seal) int { return cmp.Compare(a.Last, b.Last) })
	return slices.DeleteFunc(all, func(s Seal) bool { return n == 0 || s.Last < n })
}

// latest returns the last seal, and reports whether it came after batch n.
func (m *Memory) latest(e *execution.Engine, n uint64) (Seal, bool) {
	later := m.since(e, n)
	if len(later) == 0 {
		return Seal{}, false
	}
	return later[len(later)-1], true
}

// CursorAfter is like Engine.CursorAfter, but allows for the seals.
func (m *Memory) CursorAfter(e *execution.Engine, n uint64) feed.Cursor {
	c := e.CursorAfter(n)
	if seal, ok := m.latest(e, n); ok && c.Stamped() {
		c.Stamp.Era = seal.Era
	}
	return c
}

// Locate is like Engine.Locate, but a cursor is also foreign if a seal may have changed what its follower has seen.
func (m *Memory) Locate(e *execution.Engine, c feed.Cursor) feed.Standing {
	n := c.Seen()
	if !c.Stamped() || n > e.LastExecuted() {
		return e.Locate(c)
	}

	// The seals that preceded the follower's reading have changed only the batch's era.
	later := m.since(e, n)
	if i := slices.IndexFunc(later, func(s Seal) bool { return s.Era == c.Stamp.Era }); i >= 0 {
		later = later[i+1:]
		c.Stamp.Era = e.CursorAfter(n).Stamp.Era
	}

	if slices.ContainsFunc(later, func(s Seal) bool { return s.Kept < n }) {
		return feed.Foreign
	}
	return e.Locate(c)
}

// Precedes reports whether batch n is known to precede the last seal.
func (m *Memory) Precedes(e *execution.Engine, n uint64) bool {
	if _, ok := m.latest(e, n); ok {
		return true
	}
	if m.Epoch == 0 {
		return false
	}

	// Earlier rules list no seals, but every seal ends with a null batch of the epoch before its own.
	c := e.CursorAfter(n)
	return c.Stamped() && feed.IsBefore(c.Stamp.Era, m.Epoch)
}

// PageUpTo is like execution.PageUpTo, but allows for the seals.
func (m *Memory) PageUpTo(e *execution.Engine, kind feed.Kind, from feed.Position, last uint64) (feed.Page, bool) {
	seal, sealed := m.latest(e, from.Batch)
	if sealed { // A page has only one era.
		last = min(last, seal.Last)
	}

	// A seal can change the state without changing any result, so no copy from before it may be continued.
	if kind == feed.Changes && from.Batch <= min(last, e.LastExecuted()) && m.Precedes(e, from.Batch) {
		return feed.Page{From: from, Next: feed.Position{Batch: max(from.Batch, seal.Last) + 1}, Gap: true}, true
	}

	page, ok := e.PageUpTo(kind, from, last)
	if ok && sealed && !page.Gap {
		page.Stamp.Era = seal.Era
		for i := range page.Entries {
			page.Entries[i].Era = seal.Era
		}
	}
	return page, ok
}
