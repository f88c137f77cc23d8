package etcd

import (
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A pageMemory holds one page of events or pairs. It is reused, because reading a large deletion would otherwise
// keep the garbage collector running on every replica, which delays all clients.
type pageMemory struct {
	events op.EventList
	pairs  []op.Pair
	key    []byte // key holds one of a run's keys while its event is being added.
}

// reset empties p, and drops its references to the state.
func (p *pageMemory) reset() {
	p.events.Reset()
	clear(p.pairs)
	p.pairs = p.pairs[:0]
}

// A spanCost holds the number and the total size of the spans by which a read filters events.
type spanCost struct{ spans, bytes int }

func newSpanCost(spans []op.Span) spanCost {
	c := spanCost{spans: len(spans)}
	for _, s := range spans {
		c.bytes += len(s.Key) + len(s.End)
	}
	return c
}

// match returns the work of matching a key of the given length against all spans. Comparing it with either end of a
// span reads no more than the shorter of the two.
func (c spanCost) match(keyLen int) int {
	return c.spans/4 + min(2*c.spans*keyLen, c.bytes)/(8*bytesPerUnit)
}

// events reads a page of events, which is valid until the next call.
func (r *reader) events(o *op.Op, result *op.Result) {
	if oldest := r.asOf.oldestEvent(); o.At.Compare(oldest) < 0 {
		firstWhole := oldest.Revision
		if oldest.Index > 0 { // A watch cannot start at a revision that has been swept in part.
			firstWhole++
		}
		result.Error = op.ErrCompacted
		result.Compacted = max(r.asOf.compacted, firstWhole)
		return
	}

	// The events still existed at the snapshot, so replicas that have not swept them yet would return them.
	if o.At.Compare(r.app.meta.swept) < 0 {
		r.unanswerable = true
		return
	}

	cost := newSpanCost(o.Spans)
	r.app.page.reset()
	at := o.At
	for at.Revision <= r.asOf.revision {
		rec, ok := r.app.record(r.st, at)
		if !ok || rec.kind == gapRecord {
			at = op.After(at.Revision)
			continue
		}

		// Other reads of the same name wait for this one, so leave the rest of a large deletion to bulk reads.
		inLargeDeletion := at.Index > 0 && rec.kind == runRecord && r.app.page.events.Len() >= int(runKeys)
		needsBulkRead := inLargeDeletion && !o.Extended
		if needsBulkRead || r.left.work <= 0 || !r.takeEvents(o, &rec, at, cost) {
			result.More = true
			break
		}

		r.spend(getCost + cost.match(len(rec.Key)))
		at.Index++
	}

	result.Compacted = r.asOf.compacted
	result.Encoded = r.app.page.events
	result.Next = at
	if o.LookAhead && result.More && at.Revision == o.At.Revision {
		result.Ahead = r.countAhead(o.Spans, at, getCost+2*cost.match(runBytes))
	}
}

// countAhead counts the events of each span from the given position to the end of its revision. It charges cost for
// each record, and stops early if the allowance runs out.
func (r *reader) countAhead(spans []op.Span, at op.Position, cost int) []int64 {
	counts := make([]int64, len(spans))
	for ; r.left.work > 0; at.Index++ {
		rec, ok := r.app.record(r.st, at)
		if !ok {
			break
		}
		r.spend(cost)

		run := r.app.runs[at]
		for i, s := range spans {
			if run != nil {
				counts[i] += int64(countWithin(run, s))
			} else if s.Contains(rec.Key) {
				counts[i]++
			}
		}
	}
	return counts
}

// takeEvents is like takeEvent, but also accepts a run. No cursor points into a run, so it may exceed the allowance.
func (r *reader) takeEvents(o *op.Op, rec *record, at op.Position, cost spanCost) bool {
	if rec.kind != runRecord {
		return r.takeEvent(o, rec, at)
	}

	r.spend(8 * cost.match(runBytes))
	if r.left.bytes <= 0 {
		return false
	}

	keys := r.app.runs[at]
	watched := slices.ContainsFunc(o.Spans, func(s op.Span) bool { return countWithin(keys, s) > 0 })
	if !watched {
		return true
	}

	page := &r.app.page
	for _, key := range keys {
		page.key = append(page.key[:0], key...)
		r.returned = false // Each event is treated as the first, which always fits.
		r.takeEvent(o, &record{Pair: op.Pair{Key: page.key, Mod: at.Revision}}, at)
		r.spend(visitCost + len(key)/bytesPerUnit + cost.match(len(key)))
	}
	r.returned = true
	return true
}

// takeEvent adds the event for rec, the record at the given position, to the page if its key is in one of o's spans. It
// reports false if there is no room.
func (r *reader) takeEvent(o *op.Op, rec *record, at op.Position) bool {
	if !slices.ContainsFunc(o.Spans, func(s op.Span) bool { return s.Contains(rec.Key) }) {
		return true
	}

	event := op.Event{Pair: rec.Pair}
	size := pairSize(&rec.Pair)
	createsKey := rec.Version == 1
	if o.PrevKV && !createsKey {
		r.spend(2 * getCost)
		// An imported history may lack the previous version.
		if previous := r.previous(r.app.index.find(rec.Key), at); previous.exists() {
			event.Prev = new(r.app.pair(r.st, previous))
			size += pairSize(event.Prev)
		}
	}

	if !r.fits(size) {
		return false
	}
	r.app.page.events.Add(&event)
	return true
}

// previous returns the version that an event reports as the previous one, or 0. As in etcd, it is from before the
// event's revision, even if that revision changes the key twice. In that case, the sweep may have removed it.
func (r *reader) previous(it item, at op.Position) ordinal {
	start := op.Position{Revision: at.Revision}
	version, _ := it.around(ordinalAt(at))
	if version < ordinalAt(start) {
		return version
	}

	// The key has changed before in this revision, and sweeping that change removes the version that is wanted.
	if r.asOf.swept.Compare(start) > 0 {
		return 0
	}
	if r.app.meta.swept.Compare(start) > 0 {
		r.unanswerable = true
	}

	version, _ = it.around(ordinalAt(start))
	return version
}

// oldestEvent returns the earliest cursor from which all events can be read.
func (m *readMeta) oldestEvent() op.Position {
	if m.raised > m.swept.Revision {
		return op.Position{Revision: m.raised}
	}
	return m.swept
}
