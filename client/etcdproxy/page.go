package etcdproxy

import (
	"bytes"
	"cmp"
	"context"
	"math"
	"slices"
	"sort"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

const (
	// fragmentedBytes is how much of the past a watch that accepts fragments gets as one response.
	fragmentedBytes = 16 << 20
	// responseBytes is the size above which the events of several revisions are split across several responses. It is far
	// below the 4 MiB that many gRPC clients accept by default.
	responseBytes = 1 << 20
	// eventOverhead is an upper bound on the encoded size of an event, not counting its keys and values.
	eventOverhead = 128
)

// A page holds all events that pass a filter, for a run of whole revisions.
type page struct {
	from, next int64 // The page covers the revisions in the half-open range [from, next).
	revision   int64 // revision is the store's revision.
	more       bool  // more is set if the store may have later revisions.
	partial    bool  // partial is set if the page holds only the first events of one revision. It must not be delivered.
	// compacted is non-zero if the events of the first requested revision no longer exist. It is then the first revision
	// that can be watched, and the page is empty.
	compacted int64
	rest      op.Position // rest is the position at which a partial page ends.
	dense     []op.Span   // dense holds the spans that have many events in the rest of a partial page's revision.

	events []*mvccpb.Event // All watches share the events.
	bare   []*mvccpb.Event // bare caches the events without their previous pairs.
	byKey  []int           // byKey lists the indexes of the events in the order of their keys, oldest first.
}

// fetchOptions say how store.fetch reads a page.
type fetchOptions struct {
	// bulk makes the first read a bulk read. Further reads always are, unless allowPartial is set.
	bulk bool
	// minBytes is the size that the page reaches if there are enough events.
	minBytes int
	// allowPartial makes fetch return a partial page if the first revision is large. All attached watches wait for such a
	// page, so it must not queue behind the bulk reads of other callers.
	allowPartial bool
}

// fetch reads the page of events that starts at the given position. See store.readAt for the meaning of batch. The
// position may lie inside a revision only if the caller's watches have no earlier events in that revision.
func (s *store) fetch(ctx context.Context, batch uint64, at op.Position, f filter, o fetchOptions) (*page, error) {
	read := op.Op{Kind: op.KindEvents, At: at, Spans: f.spans, PrevKV: f.prevKV}
	read.LookAhead = o.allowPartial && s.extended.Load()
	bulk := o.bulk

	p := &page{from: at.Revision}
	size := 0
	for {
		read.Extended = bulk && s.extended.Load()
		r, err := s.readAt(ctx, &batch, &read)
		switch {
		case err != nil:
			return nil, err
		case r.Error == op.ErrCompacted:
			return &page{from: p.from, compacted: r.Compacted, revision: r.Revision}, nil
		case r.Error != op.OK:
			return nil, statusOf(r.Error)
		}

		size += p.add(r.Events...)
		p.partial = r.More && r.Next.Revision == p.from

		isLarge := size >= responseBytes || len(p.events) >= op.RunKeys
		mayEndHere := !p.partial || (o.allowPartial && isLarge)
		tooSmall := r.More && size < o.minBytes
		if mayEndHere && !tooSmall {
			p.finish(r, f.spans)
			return p, nil
		}

		// Reads at a fixed batch miss the revisions that are added meanwhile. Setting more keeps the watches from being
		// attached before they have caught up, which would make all others wait while the feed read those again.
		p.more = batch != 0

		read.At = r.Next
		bulk = !o.allowPartial
	}
}

// finish completes a page. last is the result of its last read, which asked for the given spans.
func (p *page) finish(last *op.Result, spans []op.Span) {
	p.next = last.Next.Revision
	p.rest = last.Next
	p.more = p.more || last.More
	p.revision = last.Revision
	p.dense = denseSpans(spans, last.Ahead)

	if !p.partial { // If the last revision is incomplete, the next page reads it again.
		whole := sort.Search(len(p.events), func(i int) bool { return p.events[i].Kv.ModRevision >= p.next })
		p.events = slices.Delete(p.events, whole, len(p.events))
	}
	p.index()
}

// denseSpans returns the spans with the highest counts of events, so that the others have fewer than op.RunKeys in
// total.
func denseSpans(spans []op.Span, counts []int64) (dense []op.Span) {
	order := make([]int, min(len(spans), len(counts)))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Compare(counts[a], counts[b]) })

	total := int64(0)
	for _, i := range order {
		total += counts[i]
		if total >= op.RunKeys {
			dense = append(dense, spans[i])
		}
	}
	return dense
}

// concerns reports whether a span of the filter has events in a partial page, or many in the rest of its revision.
func (p *page) concerns(s op.Span) bool { return len(p.within(s)) > 0 || hasSpan(p.dense, s) }

// noneNeeded is what firstNeeded returns if there are no watches.
const noneNeeded int64 = math.MaxInt64

// firstNeeded returns the earliest revision that any of the watches still needs.
func firstNeeded(watches watchSet) int64 {
	first := noneNeeded
	for w := range watches {
		first = min(first, w.next)
	}
	return first
}

// index prepares the page for look-ups by key, so that no watch has to examine all its events.
func (p *page) index() {
	p.byKey = make([]int, len(p.events))
	p.bare = make([]*mvccpb.Event, len(p.events))
	for i := range p.byKey {
		p.byKey[i] = i
	}
	slices.SortFunc(p.byKey, func(a, b int) int {
		return cmp.Or(bytes.Compare(p.events[a].Kv.Key, p.events[b].Kv.Key), a-b)
	})
}

// within returns the part of p.byKey whose keys lie in s.
func (p *page) within(s op.Span) []int {
	start, _ := slices.BinarySearchFunc(p.byKey, s.Key, func(i int, key []byte) int {
		return bytes.Compare(p.events[i].Kv.Key, key)
	})
	rest := p.byKey[start:]
	end := sort.Search(len(rest), func(i int) bool { return !s.Contains(p.events[rest[i]].Kv.Key) })
	return rest[:end]
}

// eventsFor returns the events that have not yet been sent to w, in the order in which they happened.
func (p *page) eventsFor(w *watch) []*mvccpb.Event {
	chosen := slices.Clone(p.within(w.Span))
	slices.Sort(chosen)

	events := make([]*mvccpb.Event, 0, len(chosen))
	for _, i := range chosen {
		e := p.events[i]
		if !w.wants(e) {
			continue
		}
		if e.Kv.ModRevision == w.compacted && w.stream.p.o.Strict && p.superseded(i) {
			continue
		}

		wantsPrev := w.prevKV && e.Kv.ModRevision > w.compacted
		if e.PrevKv != nil && !wantsPrev {
			e = p.bareEvent(i)
		}
		events = append(events, e)
	}
	return events
}

// bareEvent returns event i without its previous pair. It is a copy, because other watches share the original.
func (p *page) bareEvent(i int) *mvccpb.Event {
	if p.bare[i] == nil {
		p.bare[i] = &mvccpb.Event{Type: p.events[i].Type, Kv: p.events[i].Kv}
	}
	return p.bare[i]
}

// superseded reports whether event i is a put whose revision changes the key again. etcd's compaction removes those.
func (p *page) superseded(i int) bool {
	e := p.events[i]
	same := p.within(op.Span{Key: e.Kv.Key})
	next := sort.SearchInts(same, i+1)
	return e.Type == mvccpb.Event_PUT && next < len(same) && p.events[same[next]].Kv.ModRevision == e.Kv.ModRevision
}

// add appends events in etcd's form, and returns their size.
func (p *page) add(events ...op.Event) (size int) {
	for i := range events {
		e := &events[i]
		m := &mvccpb.Event{Kv: copyOf(&e.Pair)}
		if e.Deleted() {
			m.Type = mvccpb.Event_DELETE
		}
		if e.Prev != nil {
			m.PrevKv = copyOf(e.Prev)
		}

		p.events = append(p.events, m)
		size += eventSize(m)
	}
	return size
}

// copyOf converts a pair. It copies the key and the value, so that a queued event does not keep its page in memory.
func copyOf(p *op.Pair) *mvccpb.KeyValue {
	return &mvccpb.KeyValue{
		Key: bytes.Clone(p.Key), Value: bytes.Clone(p.Value), Lease: p.Lease,
		CreateRevision: p.Create, ModRevision: p.Mod, Version: p.Version,
	}
}

func eventSize(e *mvccpb.Event) int {
	return eventOverhead + len(e.GetKv().GetKey()) + len(e.GetKv().GetValue()) +
		len(e.GetPrevKv().GetKey()) + len(e.GetPrevKv().GetValue())
}

// A sizedResponse is a response with events, and the size at which a stream's queue counts it.
type sizedResponse struct {
	*pb.WatchResponse
	size int
}

// responsesFor divides the events that have not yet been sent to w among responses, which still lack their headers.
func (p *page) responsesFor(w *watch) (responses []sizedResponse) {
	for events := p.eventsFor(w); len(events) > 0; {
		r, size := firstResponse(w, events)
		responses = append(responses, sizedResponse{WatchResponse: r, size: size})
		events = events[len(r.Events):]
	}
	return responses
}

// firstResponse returns a response with as many of the leading events as fit into it, and the response's size. It
// splits the events of a single revision only if the watch accepts fragments.
func firstResponse(w *watch, events []*mvccpb.Event) (r *pb.WatchResponse, size int) {
	count := 0
	for count < len(events) {
		end := count + 1
		more := eventSize(events[count])
		for !w.fragment && end < len(events) && events[end].Kv.ModRevision == events[count].Kv.ModRevision {
			more += eventSize(events[end])
			end++
		}

		if count > 0 && size+more > responseBytes {
			break
		}
		count = end
		size += more
	}

	return &pb.WatchResponse{WatchId: w.id, Events: events[:count], Fragment: w.fragment && count < len(events)}, size
}
