package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/testport"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// This file exceeds the limits on what the applications store and sweep.

// postdatesLeases dates a grant and a keep-alive an hour ahead. Leases are listed by deadline and then by id, so those
// two stay between the others only if they gain exactly 30 s.
func postdatesLeases(x *trial) {
	ahead := time.Now().Add(time.Hour).UnixMicro()
	x.concludes(x.results(
		op.Op{Kind: op.KindGrant, Lease: 1, TTL: 3630},
		op.Op{Kind: op.KindGrant, Lease: 2, TTL: 3600, SentUS: ahead},
		op.Op{Kind: op.KindGrant, Lease: 3, TTL: 3600},
		op.Op{Kind: op.KindKeepAlive, Lease: 3, SentUS: ahead},
		op.Op{Kind: op.KindGrant, Lease: 4, TTL: 3630},
		op.Op{Kind: op.KindLeases})[5].Leases)
}

// leaseAlarm returns operations that make the revision rise once the lease clock has advanced by so many seconds.
func leaseAlarm(seconds int64) []op.Op {
	q := putOf("alarm", 0)
	q.Lease = 100 + seconds
	return []op.Op{{Kind: op.KindGrant, Lease: q.Lease, TTL: seconds}, extended(q)}
}

// sweepsUnderWrites compacts 2,500 old records in a batch that writes 500. The second time, that batch also does a
// lot of other work.
func sweepsUnderWrites(x *trial) {
	const records = 2500
	puts := putsOf("g", records, 64)
	first := x.succeeds(puts)
	before := x.store().Used
	x.succeeds(puts)
	size := (x.store().Used - before) / records
	x.succeeds(puts)
	x.succeeds(puts)
	revision := x.succeeds(leaseAlarm(23)...)
	testport.Until(x, "the records are old enough", func() bool { return x.store().Revision > revision })
	var counts []int64
	for i, compared := range []int{1, 1, 20_000} {
		compact, status := op.Op{Kind: op.KindCompact, Revision: first + 2 + int64(i)}, op.Op{Kind: op.KindStatus}
		writes := putsOf(fmt.Sprint("w", i), 500, 0)
		work, _ := manyUnits(compared)
		e := x.order(x.group(x.newID(), 0, compact.Encode(), writes.Encode(), status.Encode(), work.Encode()))[2]
		used := must(op.DecodeResult(e.GetValue())).Used
		swept := func(r *op.Result) int64 { return (used - r.Used + size/2) / size } // Rounding ignores the timer.
		counts = append(counts, x.progress(e.GetPosition().GetBatch(), records, swept)[0])
	}
	x.concludes(counts[1:]) // The first round also passes the keys' first records, which frees nothing.
}

// deletesMoreThanARun finds the size of a deletion's first run from the events that follow it.
func deletesMoreThanARun(x *trial) {
	firstRun := func(keys, size int) int {
		all := op.Span{Key: []byte("r"), End: []byte("s")}
		x.succeeds(putsOf("r", keys, size))
		second := op.Position{Revision: x.succeeds(extended(op.Request{Kind: op.Delete, Span: all})), Index: 1}
		return keys - len(x.read(op.Op{Kind: op.KindEvents, At: second, Spans: []op.Span{all}}).Events)
	}
	x.concludes(firstRun(1100, 0), " and ", firstRun(12, 64*kib))
}

// growStoreTo adds keys until the state is slightly larger than size.
func (x *trial) growStoreTo(size int) {
	for used := int(x.store().Used); used <= size; used = int(x.store().Used) {
		x.succeeds(extended(putOf(fmt.Sprint("filler", used), min(mib, size-used+kib))))
	}
}

// sweepsAtSize never compacts, and reports whether the sweep reaches a new record within so many seconds of the lease
// clock. It looks at every batch, so it does not matter how late it looks.
func sweepsAtSize(size int, seconds int64) func(*trial) {
	return func(x *trial) {
		x.growStoreTo(size)
		batch := x.metric("pbft_last_executed")
		revision := x.succeeds(leaseAlarm(seconds)...)
		testport.Until(x, "the record is swept", func() bool { return x.store().Compacted >= revision })
		for x.readAt(batch, op.Op{Kind: op.KindStatus}).Compacted < revision {
			batch++
		}
		when := "within"
		if x.readAt(batch, op.Op{Kind: op.KindStatus}).Revision > revision {
			when = "after"
		}
		x.concludes("swept ", when, " ", seconds, " s")
	}
}

// overwritesInANearlyFullStore has the same share of 128 KiB as overwritesTooFast, of which an eighth is left.
func overwritesInANearlyFullStore(x *trial) {
	x.growStoreTo(8 * mib * 4 / 5)
	defer x.setSpaces(space("fast/", 1, 64*kib), space("slow/", 1, 3*mib/2-64*kib))()
	overwrite := putOf("fast/key", 5*kib)
	x.concludes(errorsOf(x.results(append(slices.Repeat([]op.Op{extended(overwrite)}, 4),
		extended(op.Request{Kind: op.Delete, Span: overwrite.Span}), extended(putOf("slow/key", 5*kib)))...)...))
}

// putsIntoTheLastEighth uses a long key, so that the record of its deletion crosses the mark too.
func putsIntoTheLastEighth(x *trial) {
	x.growStoreTo(7*mib - 100*kib)
	q := putOf(strings.Repeat("k", 80*kib), 0)
	x.concludes(errorsOf(x.results(extended(q), extended(q), extended(op.Request{Kind: op.Delete, Span: q.Span}))...))
}

func olderTxn(requests ...op.Request) op.Request { return op.Request{Kind: op.Txn, Success: requests} }

// olderResults executes each request in a batch of its own, in the encoding that the older rules accept.
func (x *trial) olderResults(requests ...op.Request) (results []*op.Result) {
	for _, q := range requests {
		results = append(results, x.results(op.Op{Kind: op.KindRequest, Request: q})...)
	}
	return results
}

func exceedsOlderTransactions(x *trial) {
	reads := slices.Repeat([]op.Request{{Kind: op.Range, Span: op.Span{Key: []byte("none")}}}, 129)
	wide := olderTxn(slices.Repeat([]op.Request{{Kind: op.Txn, Success: reads[:64], Failure: reads[:63]}}, 64)...)
	wider, deep := wide, olderTxn()
	wider.Failure = reads[:1] // This is entry 8,193.
	for range 15 {
		deep = olderTxn(deep)
	}
	x.concludes(errorsOf(x.olderResults(
		olderTxn(reads[:128]...), olderTxn(reads...), wide, wider, deep, olderTxn(deep))...))
}

// exceedsOlderKeyCounts attaches 10,000 keys to a lease, and has one more key beside them.
func exceedsOlderKeyCounts(x *trial) {
	puts := putsOf("k", 10_001, 0).Request.Success
	x.succeeds(op.Op{Kind: op.KindGrant, Lease: 1, TTL: 3600}, op.Op{Kind: op.KindRequest, Request: puts[10_000]})
	for i := range puts {
		puts[i].Lease = 1
	}
	var txns []op.Op
	for some := range slices.Chunk(puts[:10_000], 100) {
		txns = append(txns, op.Op{Kind: op.KindRequest, Request: olderTxn(some...)})
	}
	for some := range slices.Chunk(txns, 25) {
		x.succeeds(some...)
	}
	leased := op.Span{Key: many.Key, End: puts[10_000].Key}
	compare := func(s op.Span) op.Request {
		return op.Request{Kind: op.Txn, Compares: []op.Compare{
			{Span: leased, Relation: op.Greater}, {Span: s, Relation: op.Greater},
		}}
	}
	all, one := op.Request{Kind: op.Delete, Span: leased}, op.Request{Kind: op.Delete, Span: puts[0].Span}
	x.concludes(errorsOf(x.olderResults(puts[10_000], compare(leased), compare(many),
		op.Request{Kind: op.Delete, Span: many}, olderTxn(all, all, all, one), olderTxn(all, all, all))...))
}

// exceedsOlderSizes adds one byte to 2 MiB of a lease's keys, and to 8 MiB that a transaction writes.
func exceedsOlderSizes(x *trial) {
	x.succeeds(op.Op{Kind: op.KindGrant, Lease: 2, TTL: 3600})
	leased := func(key string) op.Request { return op.Request{Kind: op.Put, Span: putOf(key, 0).Span, Lease: 2} }
	for _, letter := range []string{"a", "b"} {
		x.succeeds(op.Op{Kind: op.KindRequest, Request: leased(strings.Repeat(letter, mib))})
	}
	var rewrites []op.Request
	for i := range 8 {
		q := putOf(strconv.Itoa(i), mib-1)
		x.succeeds(op.Op{Kind: op.KindRequest, Request: q})
		rewrites = append(rewrites, op.Request{Kind: op.Put, Span: q.Span, IgnoreValue: true})
	}
	x.concludes(errorsOf(x.olderResults(
		leased("c"), olderTxn(rewrites...), olderTxn(append(rewrites, putOf("d", 0))...))...))
}

// exceedsTheRationsOfABucket aims all keys at one bucket. It needs kv, because etcd chooses the state's keys itself.
func exceedsTheRationsOfABucket(x *trial) {
	const full = "ERROR the state is full"
	var deletions [][]byte
	var next int64
	puts := func(n int, prefix string, size int, want string) {
		x.Helper()
		for i := range n {
			key := []byte(prefix)
			for ; merkle.BucketOf(key) != 0; next++ {
				key = strconv.AppendInt(key[:len(prefix)], next, 10)
			}
			command := fmt.Appendf(nil, "put %s %s", key, strings.Repeat("v", size-merkle.EntryOverhead-len(key)))
			got := string(x.order(x.group(x.newID(), 0, command))[0].GetValue())
			if !strings.HasPrefix(got, want) {
				x.Fatalf("entry %d of %d bytes under %q: got %q, want %q", i+1, size, prefix, got, want)
			}
			deletions = append(deletions, fmt.Appendf(nil, "delete %s", key))
		}
	}
	shrinkTo := func(entries int) { x.order(x.group(x.newID(), 0, deletions[entries:]...)) }

	puts(30, "north/", 2*mib, "OK")
	puts(1, "north/", 64, full)
	puts(1, "south/", 3*mib/5+1, full) // That is over a quarter of what it would leave free below 63 MiB.
	puts(1, "south/", 512*kib, "OK")
	for i := range 56 {
		puts(1, fmt.Sprint(i, "/"), 64*kib, "OK")
	}
	puts(1, "west/", 64, full) // The bucket has 64 MiB.

	shrinkTo(24)
	x.setSpaces(space("north/", 1, 100*mib), space("south/", 1, 100*mib))
	puts(1, "south/", 64*kib+1, full) // Nothing is free below 47 MiB.
	puts(1, "south/", 64*kib, "OK")

	shrinkTo(15)
	puts(1, "north/", 2*mib, "OK")
	puts(1, "north/", 64, full) // The bucket has 32 MiB.
	puts(1, "south/", 3*mib+1, full)
	puts(1, "south/", 3*mib, "OK")
	x.saw("rationed")
}
