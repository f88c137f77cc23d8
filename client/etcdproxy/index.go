package etcdproxy

import (
	"bytes"
	"maps"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/adt"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

const (
	// maxFilterBytes limits the size of a filter, since the filter is sent to the replicas with every read. Each span
	// counts as its keys plus spanOverhead.
	maxFilterBytes = 2 << 10
	spanOverhead   = 16
)

type watchSet = map[*watch]struct{}

// An index finds the watches of a key. Each interval in the tree has a watchSet as its value.
type index struct{ tree adt.IntervalTree }

// intervalOf converts a span to the notation of the tree, in which an empty end is greater than every key.
func intervalOf(s op.Span) adt.Interval {
	switch {
	case s.Single():
		return adt.NewBytesAffinePoint(s.Key)
	case s.Unbounded():
		s.End = nil
	}
	return adt.NewBytesAffineInterval(s.Key, s.End)
}

// add adds a watch. Watches with equal spans share one interval.
func (x index) add(w *watch) {
	if same := x.tree.Find(intervalOf(w.Span)); same != nil {
		same.Val.(watchSet)[w] = struct{}{}
	} else {
		x.tree.Insert(intervalOf(w.Span), watchSet{w: {}})
	}
}

// remove removes a watch, which must be in the index.
func (x index) remove(w *watch) {
	same := x.tree.Find(intervalOf(w.Span)).Val.(watchSet)
	delete(same, w)
	if len(same) == 0 {
		x.tree.Delete(intervalOf(w.Span))
	}
}

// match returns the watches that contain the key of any of the events.
func (x index) match(events []*mvccpb.Event) (watches []*watch) {
	// Several events may fall into one interval. Each watch is in only one, so taking every interval once is enough to
	// avoid duplicates.
	seen := make(map[*adt.IntervalValue]bool)
	for i := range events {
		for _, node := range x.tree.Stab(adt.NewBytesAffinePoint(events[i].Kv.Key)) {
			if !seen[node] {
				seen[node] = true
				watches = slices.AppendSeq(watches, maps.Keys(node.Val.(watchSet)))
			}
		}
	}
	return watches
}

// A filter selects at least the events that some watches need. If their keys do not fit, it keeps only prefixes.
type filter struct {
	spans  []op.Span
	prevKV bool // prevKV is set if any of the watches wants the previous values.
	size   int  // size is what the spans count towards maxFilterBytes.
	cut    int  // Keys are shortened to maxFilterBytes-cut bytes, so that the zero filter keeps the most.
}

// add extends the filter to the watches, and keeps it within maxFilterBytes.
func (f *filter) add(watches watchSet) {
	for w := range watches {
		f.prevKV = f.prevKV || w.prevKV
		f.cover(w.Span)
		for f.size > maxFilterBytes {
			f.coarsen()
		}
	}
}

// coarsen rebuilds the filter with shorter keys. Those take less room, and spans that become equal are merged. The
// price is that the filter may select more events that no watch needs.
func (f *filter) coarsen() {
	// Small steps keep the filter nearly as precise as will fit. Each takes off at least one byte, so repeating them
	// leads at worst to a single span of all keys, which always fits.
	keyBytes := maxFilterBytes - f.cut
	f.cut += 1 + keyBytes/16

	narrow := f.spans
	f.spans = nil
	f.size = 0
	for _, s := range narrow {
		f.cover(s)
	}
}

// widen returns the span by which the filter covers s.
func (f *filter) widen(s op.Span) op.Span {
	keyBytes := maxFilterBytes - f.cut

	// A single key cannot simply be shortened, because it would name another key. It is given an end, which the steps
	// below turn into the range of all keys with its prefix.
	if s.Single() && len(s.Key) > keyBytes {
		s.End = s.Key
	}

	// Shortening the end would move it down, and lose keys. It moves up instead, past every key with the same prefix.
	if len(s.End) > keyBytes {
		s.End = []byte(clientv3.GetPrefixRangeEnd(string(s.End[:keyBytes])))
	}

	// The start may move down, but must not be empty: etcd writes the lowest key as a zero byte.
	s.Key = s.Key[:min(keyBytes, len(s.Key))]
	if keyBytes == 0 {
		s.Key = []byte{0}
	}
	return s
}

// cover adds the widened form of s, unless the filter already has it. The filter may then exceed maxFilterBytes.
func (f *filter) cover(s op.Span) {
	wide := f.widen(s)
	if hasSpan(f.spans, wide) {
		return
	}

	f.spans = append(f.spans, wide)
	f.size += spanOverhead + len(wide.Key) + len(wide.End)
}

func hasSpan(spans []op.Span, s op.Span) bool {
	return slices.ContainsFunc(spans, func(t op.Span) bool {
		return bytes.Equal(s.Key, t.Key) && bytes.Equal(s.End, t.End)
	})
}
