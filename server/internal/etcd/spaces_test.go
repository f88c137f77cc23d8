package etcd

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// divide gives the prefixes n/ and s/ to north and south, and lets north compact.
func (l *lab) divide(quota int) *lab {
	_, generation := l.store.Spaces()
	l.store.SetSpaces(statemachine.Spaces{
		{Prefix: "n/", Writers: []string{"north"}, Quota: quota, Compact: true},
		{Prefix: "s/", Writers: []string{"south"}, Quota: quota},
	}, generation+1)
	return l
}

func (l *lab) as(name string) *lab {
	l.client = name + "/1"
	return l
}

func TestATenantCannotTouchAnothersKeysLeasesOrHistory(t *testing.T) {
	l := newLab(t)
	l.do(grant(1, 60)) // This lease has no owner.
	l.do(request(put("n/old", nil, 1)))
	l.divide(1000).as("north").do(grant(2, 60))
	l.restart()
	for _, o := range []*op.Op{
		request(put("n/a", nil, 1)), request(del(key("n/a"))), compact(2), {Kind: op.KindRaise, Revision: 5},
		request(op.Request{Kind: op.Txn, Failure: []op.Request{txn(put("n/a", nil, 0))}}),
		{Kind: op.KindKeepAlive, Lease: 1}, {Kind: op.KindRevoke, Lease: 1},
		{Kind: op.KindKeepAlive, Lease: 2}, {Kind: op.KindRevoke, Lease: 2}, request(del(prefix("n/"))),
	} {
		l.as("admin").expect(op.ErrPermissionDenied, o)
		l.as("south").expect(op.ErrPermissionDenied, o)
		if o.Lease != 0 {
			l.expect(op.ErrPermissionDenied, request(put("s/a", nil, o.Lease)))
		}
		l.as("north").do(o)
	}
	for _, q := range []op.Request{del(everything), del(prefix("n")), put("outside", nil, 0)} {
		l.expect(op.ErrPermissionDenied, request(q))
	}
	l.as("stranger").expect(op.ErrPermissionDenied, grant(3, 60))
}

func TestRevokingALeaseWithoutOwnerOrKeysNeedsTheRightToCompact(t *testing.T) {
	l, revoke := newLab(t), &op.Op{Kind: op.KindRevoke, Lease: 1}
	l.do(grant(1, 60))
	l.divide(1000).as("south").do(&op.Op{Kind: op.KindKeepAlive, Lease: 1})
	l.expect(op.ErrPermissionDenied, revoke)
	l.as("north").do(revoke)
}

func TestAFormerWriterCannotKeepItsLeases(t *testing.T) {
	l := newLab(t).divide(1000).as("south")
	l.do(grant(1, 60))
	l.do(grant(2, 60))
	l.do(request(put("s/lock", nil, 1)))
	renew := &op.Op{Kind: op.KindKeepAlive, Lease: 1}
	revoke := func(id int64) *op.Op { return &op.Op{Kind: op.KindRevoke, Lease: id} }
	setWriter := func(space int, name string) {
		spaces, generation := l.store.Spaces()
		spaces = slices.Clone(spaces)
		spaces[space].Writers = []string{name}
		l.store.SetSpaces(spaces, generation+1)
	}
	l.do(renew)
	l.as("north").expect(op.ErrPermissionDenied, revoke(2))
	setWriter(0, "south")
	setWriter(1, "heir")
	l.as("south").expect(op.ErrPermissionDenied, renew)
	setWriter(0, "north")
	l.as("north").expect(op.ErrPermissionDenied, revoke(1))
	l.as("heir").expect(op.ErrPermissionDenied, revoke(2))
	l.expect(op.ErrPermissionDenied, renew)
	l.do(revoke(1))
	l.as("north").do(revoke(2))
}

func TestAQuotaRefusesOnlyGrowth(t *testing.T) {
	l, value := newLab(t).divide(1000).as("north"), make([]byte, 1000-quotaOverhead-3)
	l.do(request(put("n/a", value, 0)))
	l.expect(op.ErrNoSpace, request(put("n/a", append(value, 0), 0)))
	l.divide(100).do(request(put("n/a", value, 0)))
	l.do(request(txn(put("n/b", value, 0), del(key("n/a")))))
	l.expect(op.ErrNoSpace, request(put("n/a", nil, 0)))
	l.do(request(del(key("n/b"))))
	l.do(request(put("n/a", nil, 0)))
}

func TestATenantCannotFillTheStore(t *testing.T) {
	const limit = 64 << 10
	l, value := newLab(t).divide(limit/16*3), make([]byte, 1000)
	l.store.SetLimit(limit)
	for i := range int64(3000) {
		long := fmt.Sprintf("s/%0500d", i)
		l.as("south").apply(20_000, request(put("s/a", value, 0)), request(put(long, nil, 0)), grant(i+1, 999))
		if i%30 == 0 {
			l.do(request(del(prefix("s/"))))
			l.as("north").do(request(put("n/a", nil, 0)))
		}
		if l.read(&op.Op{Kind: op.KindStatus}).Full {
			t.Fatalf("the alarm is raised after %d batches", i)
		}
	}
	l.as("north").do(grant(-1, 2))
	l.idle(25 * secondUS)
	l.as("south").do(request(put("s/a", value, 0)))
}

func TestTheUsageIsWhatARestoredInstanceMeasures(t *testing.T) {
	l, rnd := newLab(t).as("north"), rand.New(rand.NewPCG(3, 4))
	override(t, &largeLease, 30)
	l.store.SetLimit(32 << 10)
	for i := range 3000 {
		if i%500 == 50 {
			l.divide(1000 + i)
		}
		name, id := fmt.Sprint("n/", rnd.IntN(20)), rnd.Int64N(3)
		write := put(name, make([]byte, rnd.IntN(400)), id)
		choices := []*op.Op{
			request(write), request(write), request(txn(write, del(prefix("n/1")))), request(del(key(name))),
			request(op.Request{Kind: op.Put, Span: key(name), IgnoreValue: true}), grant(id, 2), grant(id, 9),
			{Kind: op.KindRevoke, Lease: id}, compact(l.app.meta.revision), {Kind: op.KindRaise, Revision: id},
		}
		l.apply(rnd.Int64N(secondUS/2), choices[rnd.IntN(len(choices))])
		if running := l.app; i%20 == 0 {
			l.restart()
			if !slices.Equal(running.usage, l.app.usage) || running.leases.owned["north"] != l.app.leases.owned["north"] {
				t.Fatalf("after step %d, the usage is %v, but %v after a restart", i, running.usage, l.app.usage)
			}
			l.app = running
		}
	}
}

func TestOneClientDoesNotUseUpTheBudgetOfAnother(t *testing.T) {
	for generation, want := range []op.Error{op.ErrAgain, op.OK} {
		l, b := newLab(t), statemachine.Batch{N: 1, TimeUS: 1}
		l.store.SetSpaces(nil, uint64(generation))
		data := request(put("a", nil, 0)).Encode()
		for i := range 5000 {
			b.Ops = append(b.Ops, statemachine.Op{Client: fmt.Sprint("south/", i), Data: data})
		}
		b.Ops = append(b.Ops, statemachine.Op{Client: "north", Data: data}, b.Ops[0])
		l.app.Apply(&b, l.store, &l.results)
		north, south := l.decode(l.results.Get(5000)).Error, l.decode(l.results.Get(5001)).Error
		if north != want || south != op.ErrAgain {
			t.Errorf("generation %d: the light client got %q, and the heavy one %q", generation, north, south)
		}
	}
}

func TestAFullBucketCostsOnlyOneRevision(t *testing.T) {
	l, write := newLab(t).divide(1<<20).as("north"), request(put("n/a", make([]byte, 100<<10), 0))
	ballast := l.app.key.at(op.After(1))
	for target, i := merkle.BucketOf(ballast), 0; i == 0 || merkle.BucketOf(ballast) != target; i++ {
		ballast = fmt.Append(nil, i)
	}
	l.store.Put(ballast, make([]byte, 32<<20-100))
	l.expect(op.ErrAgain, write)
	l.do(write)
	if got := l.read(events(1)).Events; len(got) != 1 || got[0].Pair.Mod != 3 {
		t.Errorf("got %d events, want one at revision 3", len(got))
	}
}

func TestAPrimaryThatHoldsTheTimeBackDoesNotShortenALease(t *testing.T) {
	for _, kind := range []op.Kind{op.KindGrant, op.KindKeepAlive} {
		l := newLab(t)
		l.expect(op.ErrMalformed, &op.Op{Kind: kind, Lease: 1, TTL: 5, SentUS: 1}) // The rules are too old.
		l.store.SetSpaces(nil, 1)
		for _, c := range []struct{ lagUS, lifeUS int64 }{
			{7 * secondUS, 12 * secondUS}, {math.MinInt64, 5 * secondUS}, {1 << 62, 5*secondUS + maxLagUS},
		} {
			if kind == op.KindKeepAlive {
				l.do(grant(1, 5))
			}
			l.do(&op.Op{Kind: kind, Lease: 1, TTL: 5, SentUS: l.timeUS + c.lagUS})
			var got []int64
			for _, waitUS := range []int64{0, c.lifeUS - 1000, 2000} {
				l.idle(waitUS)
				got = append(got, l.do(&op.Op{Kind: op.KindTimeToLive, Lease: 1}).TTL)
			}
			if got[0] > 5 || got[1] != 0 || got[2] != -1 {
				t.Errorf("kind %d, %+v: the TTLs at first, just before the end and just after it are %v", kind, c, got)
			}
		}
	}
}
