//go:build !quick

package etcdproxy

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/testport"
)

func TestWatchesThatComeAndGoGetExactlyTheirEvents(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func() (k []byte) {
		for range 1 + random.IntN(5) {
			k = append(k, "\x00a\xff"[random.IntN(3)])
		}
		return k
	}
	f := newFeed(nil, func(int64) *pb.ResponseHeader { return nil })
	var history []op.Event // The event of revision r has the index r.
	var watches []*watch
	finish := func(w *watch) {
		var got, want []int64
		w.sync()
		for _, e := range history {
			if e.Pair.Mod >= w.start && e.Pair.Mod < w.next && w.Contains(e.Pair.Key) {
				want = append(want, e.Pair.Mod)
			}
		}
		for _, r := range w.stream.queue {
			for _, e := range r.Events {
				got = append(got, e.Kv.ModRevision)
			}
		}
		if !slices.Equal(got, want) || w.next < int64(len(history))-50 {
			t.Fatalf("the watch of %q from %d to %d got %v, want %v", w.Span, w.start, w.next, got, want)
		}
		w.stream.remove(w)
	}
	for now := range int64(800) {
		history = append(history, op.Event{Pair: op.Pair{Key: key(), Mod: now, Version: 1}})
		joining, from := f.prepare()
		w := &watch{Span: op.Span{Key: key(), End: key()}, stream: &watchStream{p: new(proxy), feed: f}}
		if !w.Unbounded() && bytes.Compare(w.Key, w.End) >= 0 {
			w.End = nil
		}
		w.start = max(now-10+random.Int64N(20), 0)
		w.next, watches = w.start, append(watches, w)
		f.attach(w)
		if now == 0 {
			continue
		}
		if i := random.IntN(3 * len(watches)); i < len(watches)-1 {
			finish(watches[i])
			watches = slices.Delete(watches, i, i+1)
		}
		p := &page{from: from, next: max(from, min(from+1+random.Int64N(20), now+1)), revision: now}
		for r := from; r < p.next; r++ {
			if slices.ContainsFunc(f.filter.spans, func(s op.Span) bool { return s.Contains(history[r].Pair.Key) }) {
				p.add(history[r])
			}
		}
		p.index()
		f.publish(joining, p)
	}
	if len(f.joining) > 20 {
		t.Errorf("%d watches are outside the index", len(f.joining))
	}
	// The feed would fetch a large revision for ever if it could not find the watches behind a span of its filter.
	f.removed = len(f.attached)
	f.prepare()
	for _, s := range f.filter.spans {
		if !slices.ContainsFunc(watches, func(w *watch) bool { return reflect.DeepEqual(f.filter.widen(w.Span), s) }) {
			t.Errorf("the filter's span %q belongs to no watch", s)
		}
	}
	for _, w := range watches {
		finish(w)
	}
}

func TestAFilterForManyKeysCoversThemButNotTheWholeStore(t *testing.T) {
	var f filter
	covers := func(key []byte) bool {
		return slices.ContainsFunc(f.spans, func(s op.Span) bool { return s.Contains(key) })
	}
	watches := watchSet{}
	for i := range 5000 {
		watches[&watch{Span: op.Span{Key: fmt.Append(nil, "service/", i)}}] = struct{}{}
	}
	f.add(watches)
	for w := range watches {
		if !covers(w.Key) || covers([]byte("secrets/1")) || f.size > maxFilterBytes {
			t.Fatalf("the filter for %s and its neighbours is %q", w.Key, f.spans)
		}
	}
}

func TestWatchesShareRoundTripsButSeeTheProxysOwnChanges(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, q := l.start(), &pb.WatchCreateRequest{Key: []byte("quiet")}
		stream := p.watch(t.Context(), q)
		add := func() *pb.WatchResponse {
			must(0, stream.Send(create(q)))(t)
			return must(stream.Recv())(t)
		}
		const trip = 20 * time.Millisecond
		testport.Spread(t, l.Config.Nodes, trip/2)
		began := time.Now()
		for range 300 {
			add()
		}
		if trips := time.Since(began) / trip; trips > 50 {
			t.Errorf("300 watches took %d round trips", trips)
		}
		time.Sleep(time.Second)
		add()
		if last := p.put("k", "v"); add().Header.Revision != last {
			t.Error("a watch started before a write that the proxy had answered")
		}
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: 2}))(t)
		q.StartRevision = 1
		add()
		if r := must(stream.Recv())(t); r.CompactRevision != 2 {
			t.Errorf("got %v, want a compacted watch", r)
		}
	})
}

func TestThePastArrivesInFragmentsWithoutCompactedValues(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		for range 5 {
			p.put("k", strings.Repeat("x", 600<<10))
		}
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: 3}))(t)
		w := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 3, Fragment: true, PrevKv: true})
		for i := range 4 {
			if r := must(w.Recv())(t); r.Fragment != (i < 3) || (r.Events[0].PrevKv != nil) != (i > 0) {
				t.Errorf("response %d: fragment %v, previous pair %v", i, r.Fragment, r.Events[0].PrevKv != nil)
			}
		}
	})
}
