//go:build !quick

package etcdproxy

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/internal/testing/testport"
	"github.com/pbft-go/pbft/server/replica/replicatest"
)

func create(q *pb.WatchCreateRequest) *pb.WatchRequest {
	return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: q}}
}

var progress = &pb.WatchRequest{
	RequestUnion: &pb.WatchRequest_ProgressRequest{ProgressRequest: &pb.WatchProgressRequest{}},
}

// watch opens a stream, and waits until a watch has been created on it.
func (r *running) watch(ctx context.Context, q *pb.WatchCreateRequest) pb.Watch_WatchClient {
	r.t.Helper()
	stream := must(pb.NewWatchClient(r.conn).Watch(ctx))(r.t)
	must(0, stream.Send(create(q)))(r.t)
	if first := must(stream.Recv())(r.t); !first.Created || first.Canceled {
		r.t.Fatalf("the first response is %v, want a created watch", first)
	}
	return stream
}

// wantRevisions checks that the stream delivers exactly one event for each revision from first to last.
func wantRevisions(t *testing.T, stream pb.Watch_WatchClient, first, last int64) {
	t.Helper()
	for next := first; next <= last; {
		for _, e := range must(stream.Recv())(t).Events {
			if e.Kv.ModRevision != next {
				t.Fatalf("got an event of revision %d, want %d", e.Kv.ModRevision, next)
			}
			next++
		}
	}
}

func TestASlowWatcherDelaysNobodyAndMissesNothing(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, q := l.start(), &pb.WatchCreateRequest{Key: []byte("k")}
		slow, prompt, last := p.watch(t.Context(), q), p.watch(t.Context(), q), int64(0)
		for range 16 {
			last = p.put("k", strings.Repeat("x", maxQueuedBytes/8))
			wantRevisions(t, prompt, last, last)
		}
		wantRevisions(t, slow, 2, last)
		last = p.put("k", "again")
		wantRevisions(t, slow, last, last)
	})
}

func TestAFullStreamGetsNoMoreEvents(t *testing.T) {
	f := newFeed(nil, func(int64) *pb.ResponseHeader { return nil })
	s := &watchStream{p: new(proxy), feed: f, behind: make(map[*watch]struct{})}
	w := &watch{Span: op.Span{Key: []byte("k")}, stream: s, next: 2}
	f.attach(w)
	for revision := int64(2); revision < 100; revision++ {
		pair := op.Pair{Key: w.Key, Value: make([]byte, maxQueuedBytes/4), Mod: revision, Version: 1}
		p := &page{from: revision, revision: revision, next: revision + 1}
		p.add(op.Event{Pair: pair})
		p.index()
		joining, _ := f.prepare()
		f.publish(joining, p)
	}
	if _, behind := s.behind[w]; len(s.queue) != 4 || w.next != 6 || !behind {
		t.Errorf("got %d queued responses, next revision %d and behind %v, want 4, 6 and true", len(s.queue), w.next, behind)
	}
}

func TestProgressNeverOvertakesAnEvent(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, other := l.start(), l.start()
		for range 6 {
			p.put("old", strings.Repeat("x", 400<<10))
		}
		stream := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("quiet")})
		last := other.put("unwatched", "")
		must(0, stream.Send(create(&pb.WatchCreateRequest{Key: []byte("old"), StartRevision: 2})))(t)
		must(0, stream.Send(progress))(t)
		events := 0
		r := must(stream.Recv())(t)
		for ; r.WatchId != noWatch; r = must(stream.Recv())(t) {
			events += len(r.Events)
		}
		if events != 6 || r.Header.Revision != last {
			t.Errorf("progress to revision %d came after %d events, want %d after 6", r.Header.Revision, events, last)
		}
	})
}

func TestAWatchOfTheFutureGetsNothingEarlier(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p := l.start()
		stream := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k"), StartRevision: 4, ProgressNotify: true})
		must(0, stream.Send(progress))(t)
		p.put("k", "2")
		time.Sleep(3 * NotifyInterval)
		p.put("k", "3")
		p.put("k", "4")
		if r := must(stream.Recv())(t); len(r.Events) != 1 || r.Events[0].Kv.ModRevision != 4 {
			t.Fatalf("the first response is %v, want the event of revision 4", r)
		}
		last := p.put("unwatched", "")
		if r := must(stream.Recv())(t); len(r.Events) != 0 || r.WatchId != 0 || r.Header.Revision != last {
			t.Errorf("got %v, want a progress notification for the latest revision", r)
		}
	})
}

func TestAWatchThatFallsBehindACompactionIsToldSo(t *testing.T) {
	withoutKeys(t, func(t *testing.T, l *lab) {
		p, last := l.start(), int64(0)
		slow := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("k")})
		for range 16 {
			last = p.put("k", strings.Repeat("x", maxQueuedBytes/8))
		}
		must(p.Compact(t.Context(), &pb.CompactionRequest{Revision: last}))(t)
		time.Sleep(30 * time.Second) // The history is removed with a delay.
		next := int64(2)
		r := must(slow.Recv())(t)
		for ; !r.Canceled; r = must(slow.Recv())(t) {
			for _, e := range r.Events {
				if e.Kv.ModRevision != next {
					t.Fatalf("got an event of revision %d, want %d", e.Kv.ModRevision, next)
				}
				next++
			}
		}
		if r.CompactRevision != last {
			t.Errorf("the watch ended with %v, want the revision of the compaction", r)
		}
	})
}

func TestARevisionIsDividedOnlyIntoFragments(t *testing.T) {
	var events []*mvccpb.Event
	for _, revision := range []int64{2, 3, 3, 3, 4, 5} {
		events = append(events, &mvccpb.Event{Kv: &mvccpb.KeyValue{ModRevision: revision, Value: make([]byte, 900<<10)}})
	}
	for fragment, want := range map[bool]string{false: "1 3 1 1 ", true: "1+ 1+ 1+ 1+ 1+ 1 "} {
		got := ""
		for rest := events; len(rest) > 0; {
			r, _ := firstResponse(&watch{fragment: fragment}, rest)
			got += fmt.Sprint(len(r.Events), map[bool]string{false: " ", true: "+ "}[r.Fragment])
			rest = rest[len(r.Events):]
		}
		if got != want {
			t.Errorf("with fragment %v, the responses have %q events, want %q", fragment, got, want)
		}
	}
}

func TestALargeRevisionDelaysOnlyItsOwnWatches(t *testing.T) {
	longtest.Slow(t)
	withKeys(t, 2, func(t *testing.T, l *lab) {
		const keys = 24
		p := l.start()
		for i := range keys {
			p.put(fmt.Sprint("dir/", i), strings.Repeat("x", 600<<10))
		}
		dir := &pb.WatchCreateRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0"), PrevKv: true}
		both, second := p.watch(t.Context(), dir), p.watch(t.Context(), dir)
		must(0, both.Send(create(&pb.WatchCreateRequest{Key: []byte("other")})))(t)
		must(both.Recv())(t)
		testport.Spread(t, l.Config.Nodes, 10*time.Millisecond)
		must(p.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: dir.Key, RangeEnd: dir.RangeEnd}))(t)
		other := p.put("other", "")
		must(0, both.Send(progress))(t)
		wantRevisions(t, both, other, other)
		for _, stream := range []pb.Watch_WatchClient{both, second} {
			if got := len(must(stream.Recv())(t).Events); got != keys {
				t.Fatalf("the deletion arrived with %d events, want %d", got, keys)
			}
		}
		if r := must(both.Recv())(t); r.WatchId != noWatch || r.Header.Revision != other {
			t.Errorf("got %v, want progress to revision %d", r, other)
		}
		last := p.put("dir/new", "")
		wantRevisions(t, both, last, last)
		wantRevisions(t, second, last, last)
	})
}

func TestALargeDeletionCostsOtherWatchesOneRoundTrip(t *testing.T) {
	longtest.Slow(t)
	for _, ranges := range []int{1, 8, 32} {
		t.Run(fmt.Sprint(ranges), func(t *testing.T) {
			withKeys(t, 1, func(t *testing.T, l *lab) { deleteWatchedRanges(t, l, ranges) })
		})
	}
}

func deleteWatchedRanges(t *testing.T, l *lab, ranges int) {
	const txns, puts, delay = 128, 128, 50 * time.Millisecond
	l.upgradeAndRestart()
	p := l.start()
	for i := range txns {
		var load pb.TxnRequest
		for j := range puts {
			load.Success = append(load.Success, putOp(fmt.Sprintf("dir/%02d/%0200d", i%ranges, i*puts+j)))
		}
		must(p.Txn(t.Context(), &load))(t)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	rangeOf := func(i int) *pb.WatchCreateRequest {
		return &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "dir/%02d", i), RangeEnd: fmt.Appendf(nil, "dir/%02d", i+1)}
	}
	dirs := make([]pb.Watch_WatchClient, ranges)
	for i := range dirs {
		dirs[i] = p.watch(ctx, rangeOf(i))
	}
	other := p.watch(ctx, &pb.WatchCreateRequest{Key: []byte("other")})
	// A watch of only a few of the deleted keys need not wait for the rest.
	single := p.watch(ctx, &pb.WatchCreateRequest{Key: fmt.Appendf(nil, "dir/%02d/%0200d", ranges-1, txns*puts-1)})
	testport.Spread(t, l.Config.Nodes, delay)
	go func() { // New watches of the deleted range must not keep the feed at the deletion either.
		future := rangeOf(0)
		future.StartRevision = 999
		for ; ctx.Err() == nil; wait.Sleep(ctx, delay) {
			if stream, err := pb.NewWatchClient(p.conn).Watch(ctx); err != nil || stream.Send(create(future)) != nil {
				return
			}
		}
	}()
	timeToEvent := func(steps ...*pb.RequestOp) time.Duration {
		time.Sleep(time.Second)
		revision := must(p.Txn(ctx, &pb.TxnRequest{Success: steps}))(t).Header.Revision
		began := time.Now()
		wantRevisions(t, other, revision, revision)
		return time.Since(began)
	}
	usual := timeToEvent(putOp("other"))
	all := &pb.DeleteRangeRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0")}
	deletion := &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: all}}
	if got := timeToEvent(deletion, putOp("other")); got >= usual+3*delay {
		t.Errorf("the event took %v, want the usual %v and one round trip of %v", got, usual, 2*delay)
	}
	began := time.Now()
	if must(single.Recv())(t); time.Since(began) >= delay {
		t.Errorf("the watch of one deleted key waited another %v", time.Since(began))
	}
	for i, dir := range dirs {
		if got, want := len(must(dir.Recv())(t).Events), txns*puts/ranges; got != want {
			t.Errorf("the deletion of range %d arrived with %d events, want %d", i, got, want)
		}
	}
}

func TestAWatchCatchesUpAfterALargeRevisionWithoutDelayingOthers(t *testing.T) {
	longtest.Slow(t)
	withKeys(t, 2, func(t *testing.T, l *lab) {
		const keys, delay = 32, 10 * time.Millisecond
		p, value := l.start(), strings.Repeat("x", 600<<10)
		for i := range keys {
			p.put(fmt.Sprint("dir/", i), value)
		}
		all := &pb.DeleteRangeRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0")}
		dir := p.watch(t.Context(), &pb.WatchCreateRequest{Key: all.Key, RangeEnd: all.RangeEnd, PrevKv: true})
		other := p.watch(t.Context(), &pb.WatchCreateRequest{Key: []byte("other")})
		testport.Spread(t, l.Config.Nodes, delay)
		must(p.DeleteRange(t.Context(), all))(t)
		for i := range keys / 2 { // The deletion arrives during these puts, each of which fills a page.
			revision := p.put("other", value)
			began := time.Now()
			wantRevisions(t, other, revision, revision)
			if took := time.Since(began); took > 5*delay {
				t.Errorf("event %d took %v, want at most two round trips of %v", i, took, 2*delay)
			}
		}
		if got := len(must(dir.Recv())(t).Events); got != keys {
			t.Errorf("the deletion arrived with %d events, want %d", got, keys)
		}
		last := p.put("dir/new", "")
		wantRevisions(t, dir, last, last)
	})
}

const largeKeys, largeValue = 32, 600 << 10

// withLargeValues stores large values, and passes test a request to watch their deletion.
func withLargeValues(t *testing.T, test func(*testing.T, *lab, *running, *pb.WatchCreateRequest)) {
	testport.Simulate(t, func(t *testing.T) {
		l := &lab{Cluster: replicatest.Start(t, 4, "state_machine: etcd\nrules_version: 3\nview_change_timeout: 2"), t: t}
		p := l.start()
		q := &pb.WatchCreateRequest{Key: []byte("dir/"), RangeEnd: []byte("dir0"), PrevKv: true}
		for i := range largeKeys {
			q.StartRevision = p.put(fmt.Sprint("dir/", i), strings.Repeat("x", largeValue)) + 1
		}
		test(t, l, p, q)
	})
}

func TestALargeRevisionIsFetchedOnlyWhileAWatchNeedsIt(t *testing.T) {
	longtest.Slow(t)
	for _, c := range []struct {
		name          string
		late, another bool
	}{
		{name: "up to date"},
		{name: "from the past", late: true},
		{name: "beside another watch", another: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withLargeValues(t, func(t *testing.T, l *lab, p *running, q *pb.WatchCreateRequest) {
				const delay = 10 * time.Millisecond
				var stream, another pb.Watch_WatchClient
				if !c.late {
					stream = p.watch(t.Context(), q)
				}
				if c.another {
					another = p.watch(t.Context(), q)
				}
				testport.Spread(t, l.Config.Nodes, delay)
				must(p.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: q.Key, RangeEnd: q.RangeEnd}))(t)
				if c.late {
					stream = p.watch(t.Context(), q)
				}
				time.Sleep(10 * delay)
				cancel := &pb.WatchRequest_CancelRequest{CancelRequest: &pb.WatchCancelRequest{}}
				must(0, stream.Send(&pb.WatchRequest{RequestUnion: cancel}))(t)
				if r := must(stream.Recv())(t); !r.Canceled {
					t.Fatalf("got %d events, want the cancellation to come first", len(r.Events))
				}
				time.Sleep(3 * delay) // The answers that are under way still arrive.
				before := l.clientBytes()
				time.Sleep(5 * time.Second)
				if c.another {
					if got := len(must(another.Recv())(t).Events); got != largeKeys {
						t.Errorf("the other watch got %d events, want %d", got, largeKeys)
					}
				} else if got := (l.clientBytes() - before) / largeValue; got > 0 {
					t.Errorf("the proxy fetched %d more values after the cancellation", got)
				}
				last := p.put("other", "") // The stream must remain usable.
				must(0, stream.Send(create(&pb.WatchCreateRequest{Key: []byte("other"), StartRevision: last})))(t)
				wantRevisions(t, stream, last, last)
			})
		})
	}
}

func TestAWatchFromThePastFetchesFurtherPagesOnceOverASlowLink(t *testing.T) {
	longtest.Slow(t)
	for name, deletion := range map[string]bool{"one revision": true, "many revisions": false} {
		t.Run(name, func(t *testing.T) {
			withLargeValues(t, func(t *testing.T, l *lab, p *running, q *pb.WatchCreateRequest) {
				if deletion {
					must(p.DeleteRange(t.Context(), &pb.DeleteRangeRequest{Key: q.Key, RangeEnd: q.RangeEnd}))(t)
				} else {
					q.StartRevision -= largeKeys
				}
				for i := range l.Config.Nodes {
					testport.Shape(t, l.Addr(i), testport.Link{Delay: 10 * time.Millisecond, BytesPerSecond: 2 << 20})
				}
				before := l.clientBytes()
				for stream, events := p.watch(t.Context(), q), 0; events < largeKeys; {
					events += len(must(stream.Recv())(t).Events)
				}
				// The first page has up to two values, and is not known to be large. It may therefore arrive twice.
				const limit = largeKeys + 2
				if got := (l.clientBytes() - before) / largeValue; got > limit {
					t.Errorf("the proxy fetched %d values for %d events, want at most %d", got, largeKeys, limit)
				}
			})
		})
	}
}

func TestSpansWithFewEventsDoNotWaitForALargeRevision(t *testing.T) {
	spans, counts := make([]op.Span, 64), make([]int64, 64)
	for i := range spans {
		spans[i].Key = fmt.Append(nil, i)
	}
	copy(counts, []int64{1e6, 16, 600, 500})
	if got := denseSpans(spans, counts); len(got) != 2 || !hasSpan(got, spans[0]) || !hasSpan(got, spans[2]) {
		t.Errorf("the dense spans are %q, want only 0 and 2", got)
	}
}
