package etcd

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testing/longtest"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The limits in this file decide replicated results, so the tests spell out their values instead of using the
// constants.

// puts returns a transaction that puts n keys with the given prefix.
func puts(name string, n, size int) op.Request {
	q := txn()
	for i := range n {
		q.Success = append(q.Success, put(fmt.Sprintf("%s%05d", name, i), make([]byte, size), 0))
	}
	return q
}

func comparisons(n int, c op.Compare) *op.Op {
	return extended(op.Request{Kind: op.Txn, Compares: slices.Repeat([]op.Compare{c}, n)})
}

func (l *lab) status() *op.Result { return l.read(&op.Op{Kind: op.KindStatus}) }

// growTo adds keys until the state is slightly larger than size.
func (l *lab) growTo(size int) {
	for used := l.store.Size(); used <= size; used = l.store.Size() {
		l.do(extended(put(fmt.Sprint("filler", used), make([]byte, min(1<<20, size-used+1024)), 0)))
	}
}

// wantErrors executes operations in one batch, and checks their errors.
func (l *lab) wantErrors(want []op.Error, ops ...*op.Op) {
	l.Helper()
	var got []op.Error
	for _, r := range l.apply(1, ops...) {
		got = append(got, r.Error)
	}
	if !slices.Equal(got, want) {
		l.Errorf("got the errors %d, want %d", got, want)
	}
}

func TestTheLimitsOnAnExtendedTransaction(t *testing.T) {
	longtest.Slow(t)
	l, none := newLab(t).upgrade(), op.Compare{Span: key("none")}
	l.do(comparisons(65_535, none))
	l.expect(op.ErrTxnTooLarge, comparisons(65_536, none))

	deep := txn()
	for range 15 {
		deep = txn(deep)
	}
	l.do(extended(deep))
	l.expect(op.ErrTxnTooLarge, extended(txn(deep)))

	l.do(extended(put("pair", make([]byte, 15<<20-1024), 0)))
	l.expect(op.ErrTooMuchWork, extended(put("pair", make([]byte, 15<<20), 0)))
	l.expect(op.ErrTooMuchWork, extended(op.Request{Kind: op.Put, Span: key("pair"), IgnoreValue: true}))

	l.do(extended(puts("a", 1025, 0))) // Deleting these keys takes two records.
	l.expect(op.ErrTooMuchWork, extended(txn(append(puts("b", 65_534, 0).Success, del(prefix("a")))...)))
	l.expect(op.ErrTooMuchWork, extended(txn(slices.Repeat([]op.Request{del(prefix("a"))}, 2000)...)))
	l.do(extended(txn(slices.Repeat([]op.Request{del(prefix("a"))}, 1900)...)))
}

func TestTheLimitsOfTheOlderRulesAreExact(t *testing.T) {
	l, reads := newLab(t), slices.Repeat([]op.Request{get(key("none"))}, 64)
	wide := txn(slices.Repeat([]op.Request{{Kind: op.Txn, Success: reads, Failure: reads[1:]}}, 64)...)
	l.do(request(wide))
	wide.Failure = reads[:1] // This is entry 8,193.
	l.expect(op.ErrTxnTooLarge, request(wide))

	l.fill("k", 10_000, 0)
	compare := comparisons(2, op.Compare{Span: prefix("k"), Relation: op.Greater}).Request
	l.do(request(compare))
	l.do(request(put("kx", nil, 0)))
	l.expect(op.ErrTooManyCompares, request(compare))
	l.expect(op.ErrTooManyDeletes, request(del(prefix("k"))))

	l.do(grant(1, 60))
	l.do(request(put(strings.Repeat("a", 1<<20), nil, 1)))
	l.do(request(put(strings.Repeat("b", 1<<20), nil, 1)))
	l.expect(op.ErrLeaseFull, request(put("c", nil, 1)))

	var rewrites []op.Request
	for i := range 8 {
		l.do(request(put(fmt.Sprint(i), make([]byte, 1<<20-1), 0)))
		rewrites = append(rewrites, op.Request{Kind: op.Put, Span: key(fmt.Sprint(i)), IgnoreValue: true})
	}
	l.do(request(txn(rewrites...)))
	l.expect(op.ErrTooManyBytes, request(txn(append(rewrites, put("d", nil, 0))...)))
}

func TestOneOperationComparesALimitedNumberOfKeys(t *testing.T) {
	const keys = 20_000
	l := newLab(t).upgrade()
	l.do(extended(puts("k", keys, 30)))
	for target, most := range map[op.Target]int{op.TargetValue: 20_000, op.TargetVersion: 80_000} {
		c := op.Compare{Span: prefix("k"), Target: target, Relation: op.Greater}
		o := comparisons(most/keys, c)
		l.do(o)
		c.End = []byte("k00010")
		o.Request.Compares = append(o.Request.Compares, c)
		l.expect(op.ErrUnfinished, o)
	}
}

func TestReadsReturnALimitedNumberOfPairs(t *testing.T) {
	l := newLab(t).upgrade()
	l.do(extended(puts("k", 20_000, 30)))
	page := op.Op{Kind: op.KindPage, Extended: true, At: op.After(2), Request: get(prefix("k"))}
	step, long := l.read(&page).Response, l.decode(l.readLong(page, func() {})).Response
	if len(step.Pairs) != 7693 || len(long.Pairs) != 2*7693 || step.Rest == nil || long.Rest == nil {
		t.Errorf("a page has %d pairs and a long read %d, want one and two steps of 7693", len(step.Pairs), len(long.Pairs))
	}

	page.Request.Order.By, page.Request.Limit = op.ByValue, 10_001
	within := l.decode(l.readLong(page, func() {})).Response
	page.Request.Limit++
	beyond := l.decode(l.readLong(page, func() {})).Response
	if len(within.Pairs) != 10_001 || len(beyond.Pairs) != 0 || beyond.Rest == nil {
		t.Errorf("sorted reads have %d and %d pairs, want 10001, and then only a bound", len(within.Pairs), len(beyond.Pairs))
	}

	// This pair counts as 4 KiB. A read may have 1 MiB, and a transaction with 513 entries 64 KiB more.
	l.do(extended(put("pair", make([]byte, 4096-24-len("pair")), 0)))
	for entries, want := range map[int]int{512: 256, 513: 272} {
		reads, pairs := txn(slices.Repeat([]op.Request{get(key("pair"))}, entries)...), 0
		for _, r := range l.read(extended(reads)).Response.Responses {
			pairs += len(r.Pairs)
		}
		if pairs != want {
			t.Errorf("a transaction with %d entries returns %d pairs, want %d", entries, pairs, want)
		}
	}
}

// A share is the part of a batch that one name has submitted.
type share struct {
	name string
	ops  []*op.Op
	want int // want is the number of operations that must be executed. The others must get ErrAgain.
}

func (l *lab) wantExecuted(shares ...share) {
	l.Helper()
	l.n, l.timeUS = l.n+1, l.timeUS+1
	b := statemachine.Batch{N: l.n, TimeUS: l.timeUS}
	for _, s := range shares {
		for _, data := range encode(s.ops) {
			b.Ops = append(b.Ops, statemachine.Op{Client: s.name, Data: data})
		}
	}
	var results statemachine.Results
	l.app.Apply(&b, l.store, &results)
	first := 0
	for _, s := range shares {
		executed := 0
		for i := range s.ops {
			if l.decode(results.Get(first+i)).Error != op.ErrAgain {
				executed++
			}
		}
		if executed != s.want {
			l.Errorf("%d operations of %s were executed, want %d", executed, s.name, s.want)
		}
		first += len(s.ops)
	}
}

func TestAFullBatchLeavesEachNameItsShareUpToACeiling(t *testing.T) {
	units := func(n int) []*op.Op { return slices.Repeat([]*op.Op{{Kind: op.KindStatus}}, n) } // Each takes one unit.
	none := op.Compare{Span: key("n")}
	full := share{"heavy", append([]*op.Op{comparisons(10_000, none)}, units(1)...), 1}
	renewals := slices.Repeat([]*op.Op{{Kind: op.KindKeepAlive, Lease: 1}}, 4100)

	l := newLab(t).upgrade()
	l.wantExecuted(full, share{"north", units(4000), 3906}, share{"other", units(1), 1})
	l.wantExecuted(full, share{"heavy", renewals, 4096})

	huge := []*op.Op{comparisons(39_670, none)}
	work := 1 + len(huge[0].Encode())/32 + 25*39_670
	l.wantExecuted(share{"a", huge, 1}, share{"b", huge, 1}, share{"c", units(3000), 2_000_000 - 2*work})

	l.divide(1<<20).wantExecuted(full, share{"north", units(4000), 3906}, share{"other", units(1), 0})
}

// Each of these leases takes about 4,400 units, so the 29th crosses half of a batch's limit.
func TestExpiredLeasesTakeHalfOfABatch(t *testing.T) {
	l := newLab(t).upgrade()
	for id := int64(1); id <= 40; id++ {
		l.do(grant(id, op.MinTTL))
		q := puts(fmt.Sprint("e", id, "/"), 100, 0)
		for i := range q.Success {
			q.Success[i].Lease = id
		}
		l.do(extended(q))
	}
	var revoked []int64
	for before := l.status().Revision; len(revoked) < 2 && l.n < 100; {
		l.apply(secondUS * 3 / 4)
		if now := l.status().Revision; now > before {
			revoked, before = append(revoked, now-before), now
		}
	}
	if !slices.Equal(revoked, []int64{29, 11}) {
		t.Errorf("the batches revoked %d leases, want 29 and then 11", revoked)
	}
}

func TestLeasesAreListedInPages(t *testing.T) {
	l := newLab(t).upgrade()
	var grants []*op.Op
	for id := int64(1); id <= 50_001; id++ {
		grants = append(grants, grant(id, 3600))
	}
	for some := range slices.Chunk(grants, 5000) {
		l.apply(1, some...)
	}
	first, rest := l.do(&op.Op{Kind: op.KindLeases}), l.do(&op.Op{Kind: op.KindLeases, Lease: 50_001})
	if len(first.Leases) != 50_000 || !first.More || len(rest.Leases) != 1 || rest.More {
		t.Errorf("the pages have %d and %d leases, want 50000 and 1", len(first.Leases), len(rest.Leases))
	}
}

func TestARunHasALimitedNumberOfKeysAndBytes(t *testing.T) {
	for _, c := range []struct{ keys, size, want int }{{1100, 0, 1024}, {12, 64 << 10, 8}} {
		l := newLab(t).upgrade()
		l.do(extended(puts("r", c.keys, c.size)))
		second := op.Position{Revision: l.do(extended(del(everything))).Revision, Index: 1}
		later := l.read(&op.Op{Kind: op.KindEvents, At: second, Spans: []op.Span{everything}}).Events
		if got := c.keys - len(later); got != c.want {
			t.Errorf("the first run has %d keys with values of %d bytes, want %d", got, c.size, c.want)
		}
	}
}

func TestTheSweepKeepsUpWithWritesUnlessTheBatchIsBusy(t *testing.T) {
	const records = 2500
	for _, c := range []struct{ writes, comparisons, want int }{{0, 0, 1000}, {500, 0, 2000}, {500, 20_000, 1000}} {
		l := newLab(t).upgrade()
		l.do(extended(puts("g", records, 0)))
		l.do(compact(l.do(extended(puts("g", records, 0))).Revision))
		l.idle(30 * secondUS) // This sweeps the first records, which frees nothing.
		revision := l.do(extended(put("later", nil, 0))).Revision
		size := l.store.Size() / (2 * records)
		r := l.apply(1, compact(revision), extended(puts("w", c.writes, 0)), &op.Op{Kind: op.KindStatus},
			comparisons(c.comparisons, op.Compare{Span: key("n")}))
		// The sweep sets a timer to continue, and that takes about as much space as one record.
		if swept := 1 + (int(r[2].Used)-l.store.Size()+size/2)/size; swept != c.want {
			t.Errorf("%+v: %d records were swept", c, swept)
		}
	}
}

func TestTheFullerTheStoreTheSoonerItsHistoryIsSwept(t *testing.T) {
	const limit = 8 << 20
	for size, want := range map[int][2]bool{
		limit*3/4 - 8192: {false, false}, limit * 3 / 4: {false, true},
		limit*4/5 - 8192: {false, true}, limit * 4 / 5: {true, true},
	} {
		l := newLab(t).upgrade()
		l.store.SetLimit(limit)
		l.growTo(size)
		revision := l.do(extended(put("k", nil, 0))).Revision
		var got [2]bool
		for i, seconds := range []int64{5, 20} {
			l.idle(seconds * secondUS)
			got[i] = l.status().Compacted >= revision
		}
		if got != want {
			t.Errorf("with %d bytes, the record is swept after 5 s and after 25 s: %t, want %t", size, got, want)
		}
	}
}

func TestTheLastEighthOfTheStoreIsKeptForDeletions(t *testing.T) {
	l := newLab(t).upgrade()
	l.store.SetLimit(8 << 20)
	l.growTo(7<<20 - 100<<10)
	q := op.Request{Kind: op.Put, Span: op.Span{Key: bytes.Repeat([]byte("k"), 80<<10)}}
	l.wantErrors([]op.Error{op.OK, op.ErrNoSpace, op.OK}, extended(q), extended(q), extended(del(q.Span)))
}

// The quotas take half of what they may, so the share of the space fast/ is twice its quota.
func TestASpaceHasAShareOfTheHistory(t *testing.T) {
	const limit, quota = 8 << 20, 64 << 10
	for _, c := range []struct{ used, size, writes int }{{0, 10 << 10, 12}, {limit * 4 / 5, 5 << 10, 3}} {
		l := newLab(t).upgrade().as("north")
		l.store.SetLimit(limit)
		l.growTo(c.used)
		l.store.SetSpaces(statemachine.Spaces{
			{Prefix: "fast/", Writers: []string{"north"}, Quota: quota},
			{Prefix: "slow/", Writers: []string{"north"}, Quota: limit*3/16 - quota},
		}, 2)
		value := make([]byte, c.size)
		overwrites := slices.Repeat([]*op.Op{extended(put("fast/key", value, 0))}, c.writes+1)
		l.wantErrors(append(make([]op.Error, c.writes), op.ErrNoSpace, op.OK, op.OK),
			append(overwrites, extended(del(key("fast/key"))), extended(put("slow/key", value, 0)))...)
	}
}

func TestAWriterHasARationOfLeases(t *testing.T) {
	const limit, leaseBytes = 64 << 10, 33 + len("north")
	for quota, ration := range map[int]int{1000: 1000, 10_000: limit / 16 / 2} { // There are two writers.
		l := newLab(t).divide(quota).as("north")
		l.store.SetLimit(limit)
		for id := range int64(ration / leaseBytes) {
			l.do(grant(id+1, 60))
		}
		l.expect(op.ErrNoSpace, grant(-1, 60))
		l.as("south").do(grant(-1, 60))
	}
}
