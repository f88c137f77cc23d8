package etcd

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

func TestManyKeysAreDeletedInOneRevisionWithFewRecords(t *testing.T) {
	const keys = op.MaxDeletedKeys + 2000
	for name, remove := range map[string]func(*lab){
		"range":  func(l *lab) { l.do(request(txn(del(key("n/0000000")), del(prefix("n/0000")), del(prefix("n/"))))) },
		"revoke": func(l *lab) { l.do(&op.Op{Kind: op.KindRevoke, Lease: 1}) },
		"expire": func(l *lab) { l.idle(3 * secondUS) },
	} {
		t.Run(name, func(t *testing.T) {
			l := newLab(t).upgrade().divide(1 << 20).as("north")
			l.do(grant(1, 2))
			l.fill("n/", keys, 1)
			if l.do(&op.Op{Kind: op.KindKeepAlive, Lease: 1}); l.app.work > 100 {
				t.Errorf("a keep-alive took %d units of work", l.app.work)
			}
			before, size := l.app.meta.revision, l.store.Size()
			remove(l)
			if grown := l.store.Size() - size; grown > 1000 || l.app.usage[0].live != 0 {
				t.Errorf("the state grew by %d bytes, and the usage is %+v", grown, l.app.usage[0])
			}
			l.do(request(put("n/0000007", nil, 0)))
			l.restart()
			var got []op.Event
			for o, more := events(before+1), true; more; {
				r := l.read(o)
				got, o.At, more = append(got, r.Events...), r.Next, r.More
			}
			if len(got) != keys+1 {
				t.Fatalf("got %d events, want %d", len(got), keys+1)
			}
			for i, e := range got[:keys] {
				if !e.Deleted() || e.Pair.Mod != before+1 || string(e.Prev.Key) != fmt.Sprintf("n/%07d", i) {
					t.Fatalf("event %d is %+v", i, e)
				}
			}
			l.do(compact(before + 2))
			for l.app.meta.swept.Compare(op.Position{Revision: before + 1, Index: 5}) < 0 {
				l.apply(secondUS)
			}
			l.restart()
			if l.idle(secondUS); l.store.Size() > 200 || len(l.app.runs) > 0 || l.count("") != 1 {
				t.Errorf("the sweep left %d bytes, %d runs and %d keys", l.store.Size(), len(l.app.runs), l.count(""))
			}
		})
	}
}

func TestALeaseThatSpansSpacesIsCreditedToEach(t *testing.T) {
	override(t, &largeLease, 30)
	l := newLab(t)
	l.do(grant(1, 2))
	for _, name := range []string{"a", "n/", "o", "s/", "z"} {
		l.fill(name, 3, 1)
	}
	l.do(request(put("s/0000001", nil, 0)))
	l.divide(1000).idle(3 * secondUS)
	if u := l.app.usage; u[0].live != 0 || u[1].live != quotaOverhead+9 || l.count("") != 1 {
		t.Errorf("%d keys are left, with the usage %+v", l.count(""), u)
	}
}

func TestALeaseKeepsItsRemainingKeysAfterADeletionAcrossSpaces(t *testing.T) {
	l, north := newLab(t).as("north"), []string{"north"}
	l.store.SetSpaces(statemachine.Spaces{
		{Prefix: "a", Writers: north, Quota: 1 << 20}, {Prefix: "b", Writers: north, Quota: 1 << 20},
	}, 1)
	l.do(grant(1, 60))
	l.fill("a", 200, 1)
	l.fill("b", 3, 1)
	for i, s := range []op.Span{{Key: []byte("a"), End: []byte("b0000001")}, key("b0000001")} {
		l.do(&op.Op{Kind: op.KindKeepAlive, Lease: 1})
		l.do(request(del(s)))
		keys, u := l.do(&op.Op{Kind: op.KindTimeToLive, Lease: 1, WithKeys: true}).Keys, l.app.usage
		if len(keys) != 2-i || string(keys[1-i]) != "b0000002" || u[0].live != 0 || u[1].live != (2-i)*(quotaOverhead+8) {
			t.Fatalf("the lease has the keys %q, and the usage is %+v", keys, u)
		}
		if got := l.app.leases.get(1).spaces; len(got) != 1 || got[0] != (spaceCount{1, 2 - i}) {
			t.Fatalf("the lease counts its keys as %v", got)
		}
	}
}

func TestAComparisonThatTakesSeveralOperationsSeesTheWritesBetweenThem(t *testing.T) {
	override(t, &compareWork, 4*getCost)
	g, l := generator{rand.New(rand.NewPCG(5, 6)), newModel()}, newLab(t).upgrade()
	resumed := map[bool]int{}
	for range 400 {
		o := extended(txn([]op.Request{put("x", nil, 0), get(key("x"))}[g.IntN(2)]))
		for _, s := range []op.Span{g.span(10), {Key: []byte("a"), End: []byte("f")}} {
			o.Request.Compares = append(o.Request.Compares, op.Compare{Span: s, Target: op.TargetValue})
		}
		for attempt := 0; ; attempt++ {
			q := op.Request{Kind: op.Put, Span: g.span(100)}
			if g.chance(3) {
				q.Value = []byte("other")
			} else if g.chance(10) {
				q = del(g.span(80))
			}
			g.m.execute(request(q))
			got := l.apply(1, request(q), o)[1]
			if got.Error == op.ErrUnfinished && attempt < 100 {
				o.Resume(got)
				continue
			}
			if want := g.m.execute(o); !reflect.DeepEqual(got, want) {
				t.Fatalf("%+v\n got %+v\nwant %+v", o, got, want)
			}
			resumed[got.Response.Succeeded] += attempt
			break
		}
	}
	if resumed[true] == 0 || resumed[false] == 0 {
		t.Errorf("the test missed an outcome: %v", resumed)
	}
}

func TestALimitedRangeVisitsOnlyItsResultAndTheChangedKeys(t *testing.T) {
	l := newLab(t).upgrade()
	l.fill("k", 5000, 0)
	q := op.Request{Kind: op.Range, Span: everything, Limit: 1, Revision: l.app.meta.revision}
	l.do(request(txn(del(prefix("k000200")), put("k0003000x", nil, 0))))
	for want, order := range map[string]op.Order{"k0000000": {}, "k0004999": {Descending: true}} {
		q.Order = order
		if r := l.do(extended(q)).Response; r.Count != 5000 || string(r.Pairs[0].Key) != want || l.app.work > 100 {
			t.Errorf("got %+v for %d units of work", r, l.app.work)
		}
	}
}

func TestNumbersAreComparedAndSortedWithoutReadingRecords(t *testing.T) {
	const keys = 1000
	l := newLab(t).upgrade()
	l.fill("k", keys, 0)
	l.do(request(put("k0000007", []byte("again"), 0)))
	q := op.Request{Kind: op.Range, Span: everything, Limit: 1, Order: op.Order{By: op.ByVersion, Descending: true}}
	positive := []op.Compare{{Span: everything, Target: op.TargetCreate, Relation: op.Greater}}
	r := l.do(extended(op.Request{Kind: op.Txn, Compares: positive, Success: []op.Request{q}})).Response
	if !r.Succeeded || string(r.Responses[0].Pairs[0].Value) != "again" || l.app.work > keys*getCost {
		t.Errorf("got %+v for %d units of work", r, l.app.work)
	}
}

func TestASortedRangePaysForTheCandidatesThatItMoves(t *testing.T) {
	l := newLab(t).upgrade()
	for i := range 5 {
		l.fill(fmt.Sprint(i), 1000, 0)
	}
	work := func(descending bool) int {
		order := op.Order{By: op.ByMod, Descending: descending}
		l.do(extended(op.Request{Kind: op.Range, Span: everything, Limit: op.MaxRanked, Order: order}))
		return l.app.work
	}
	if atEnd, inFront := work(false), work(true); inFront <= atEnd {
		t.Errorf("inserting in front took %d units of work, and appending took %d", inFront, atEnd)
	}
}

// BenchmarkNewest reports the longest page of a sorted range in which each key displaces all candidates, while the
// garbage collector runs. Run it with -benchtime 1x.
func BenchmarkNewest(b *testing.B) {
	s, keys := &scale{lab: newLab(b).upgrade(), b: b}, 0
	for keys < 200_000 {
		s.batch(s.puts(fullBatch/2, 0, func() int { keys++; return keys })...)
	}
	go wait.Every(b.Context(), time.Millisecond, runtime.GC)
	q := get(everything)
	q.Limit, q.Order, s.longest = op.MaxRanked, op.Order{By: op.ByMod, Descending: true}, 0
	for page := request(q); page != nil; {
		page.Extended = true
		s.timed(func() { page = s.read(page).Response.NextPage(&page.Request) })
	}
	s.report("page")
}

func TestOlderRulesTreatAnExtendedOperationAsAnUnknownKind(t *testing.T) {
	l, o := newLab(t), extended(txn(slices.Repeat([]op.Request{get(key("a"))}, op.MaxTxnEntries+1)...))
	_, ok := l.app.Read(o.Encode(), l.store, nil)
	if r := l.expect(op.ErrMalformed, o); ok || r.Kind != 0x81 {
		t.Errorf("got %+v, and Read reported %t", r, ok)
	}
	l.upgrade().do(o)
}

func TestAPageWithInventedCandidatesIsRefused(t *testing.T) {
	l := newLab(t).upgrade()
	l.do(request(put("a", nil, 0)))
	for _, best := range [][]byte{{1}, {0x80}, slices.Repeat([]byte{0x80, 0x80, 0x10}, op.MaxRanked+1)} {
		l.expect(op.ErrMalformed, &op.Op{
			Kind: op.KindPage, Extended: true, At: op.After(2), Request: get(everything), Best: best,
		})
	}
}

// A replica collects its whole heap after a few dozen MiB of garbage, and that delays all clients.
func TestTheEventsOfALargeDeletionLeaveLittleGarbage(t *testing.T) {
	keys := int(runKeys) + 3000
	l := newLab(t).upgrade().as("north")
	l.fill("n/", keys, 0)
	l.do(request(del(prefix("n/"))))
	for _, prevKV := range []bool{false, true} {
		o := events(l.app.meta.revision)
		o.PrevKV = prevKV
		first := l.read(o)
		if op.IsBulkRead(o.Encode()) || len(first.Events) != int(runKeys) {
			t.Fatalf("the first page has %d events, want an ordinary read of one run", len(first.Events))
		}
		o.At, o.Extended = first.Next, true
		if got := len(l.read(o).Events); !op.IsBulkRead(o.Encode()) || got != 3000 {
			t.Fatalf("the second page has %d events, want a bulk read of 3000", got)
		}
		data := o.Encode()
		if n := testing.AllocsPerRun(10, func() { l.app.Read(data, l.store, nil) }); n > 10 {
			t.Errorf("with PrevKV %v, a page took %v allocations, want at most 10", prevKV, n)
		}
	}
}

func TestDeletingARangeDetachesItsKeysFromEachOfTheirLeases(t *testing.T) {
	l := newLab(t).upgrade().divide(1 << 20).as("north")
	l.do(grant(1, 3600))
	l.do(grant(2, 3600))
	l.fill("n/", 3000, 1)
	for i := 1000; i < 1030; i++ {
		l.do(request(put(fmt.Sprintf("n/%07d", i), nil, int64(i/2%3))))
	}
	l.do(request(put("n/one", nil, 1)))
	l.do(request(put("n/two", nil, 2)))
	l.do(request(del(prefix("n/0"))))
	for id, want := range map[int64]string{1: "n/one", 2: "n/two"} {
		held := l.app.leases.get(id)
		got := l.app.sortedKeys(held)
		if !slices.Equal(got, []string{want}) || held.keys != 1 || held.keyBytes != len(want) {
			t.Errorf("lease %d counts %d keys of %d bytes and lists %q, want only %q", id, held.keys, held.keyBytes, got, want)
		}
	}
}

func TestALargeEventDoesNotKeepItsMemory(t *testing.T) {
	l := newLab(t).upgrade().as("north")
	l.do(request(put("n/large", make([]byte, 5<<20), 0)))
	if got := l.read(events(l.app.meta.revision)).Events; len(got) != 1 || len(got[0].Pair.Value) != 5<<20 {
		t.Fatalf("got %d events, want one with the whole value", len(got))
	}
	if !reflect.DeepEqual(l.app.page.events, op.EventList{}) {
		t.Error("the application still holds the buffer of the event")
	}
}
