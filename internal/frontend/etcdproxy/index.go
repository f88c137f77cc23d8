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

func intervalOf(s op.Span) adt.Interval {
	switch {
	case s.Single():
		return adt.NewBytesAffinePoint(s.Key)
	case s.Unbounded():
		s.End = nil
	}
	return adt.NewBytesAffineInterval(s.Key, s.End)
}

func (x index) add(w *watch) {
	if same := x.tree.Find(intervalOf(w.Span)); same != nil {
		same.Val.(watchSet)[w] = struct{}{}
	} else {
		x.tree.Insert(intervalOf(w.Span), watchSet{w: {}})
	}
}

func (x index) remove(w *watch) {
	same := x.tree.Find(intervalOf(w.Span)).Val.(watchSet)
	delete(same, w)
	if len(same) == 0 {
		x.tree.Delete(intervalOf(w.Span))
	}
}

// match returns the watches that contain the key of any of the events.
func (x index) match(events []*mvccpb.Event) (watches []*watch) {
	seen := make(map[*adt.IntervalValue]bool)
	for i := range events {
		for _, node := range x.tree.Stab(adt.NewBytesAffinePoint(events[i].Kv.Key)) {
			if !seen[node] {
				seen[node], watches = true, slices.AppendSeq(watches, maps.Keys(node.Val.(watchSet)))
			}
		}
	}
	return watches
}

// A filter selects at least the events that some watches need. If their keys do not fit, it keeps only prefixes.
type filter struct {
	spans  []op.Span
	prevKV bool
	size   int
	cut    int // Keys are shortened to maxFilterBytes-cut bytes.
}

func (f *filter) add(watches watchSet) {
	for w := range watches {
		f.prevKV = f.prevKV || w.prevKV
		for f.cover(w.Span); f.size > maxFilterBytes; {
			narrow := f.spans
			f.spans = nil
			f.size = 0
			f.cut = f.cut + 1 + (maxFilterBytes-f.cut)/16
			for _, s := range narrow {
				f.cover(s)
			}
		}
	}
}

// widen returns the span by which the filter covers s.
func (f *filter) widen(s op.Span) op.Span {
	n := maxFilterBytes - f.cut
	if s.Single() && len(s.Key) > n {
		s.End = s.Key
	}
	if len(s.End) > n {
		s.End = []byte(clientv3.GetPrefixRangeEnd(string(s.End[:n])))
	}
	s.Key = s.Key[:min(n, len(s.Key))]
	if n == 0 {
		s.Key = []byte{0}
	}
	return s
}

func (f *filter) cover(s op.Span) {
	if s = f.widen(s); !hasSpan(f.spans, s) {
		f.spans = append(f.spans, s)
		f.size = f.size + spanOverhead + len(s.Key) + len(s.End)
	}
}

func hasSpan(spans []op.Span, s op.Span) bool {
	return slices.ContainsFunc(spans, func(t op.Span) bool {
		return bytes.Equal(s.Key, t.Key) && bytes.Equal(s.End, t.End)
	})
}
