package main

import (
	"fmt"
	"slices"
	"time"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file reaches and then exceeds the etcd application's limits on work. It calls a replica directly, because the
// proxy would hide those limits by continuing where the replica has stopped.

// The lab holds manyKeys keys in the span many. Their values have 30 bytes.
const manyKeys = 20_000

var many = op.Span{Key: []byte("k"), End: []byte("l")}

func extended(q op.Request) op.Op { return op.Op{Kind: op.KindRequest, Extended: true, Request: q} }

func putOf(key string, size int) op.Request {
	return op.Request{Kind: op.Put, Span: op.Span{Key: []byte(key)}, Value: make([]byte, size)}
}

func putsOf(prefix string, n, size int) op.Op {
	q := op.Request{Kind: op.Txn}
	for i := range n {
		q.Success = append(q.Success, putOf(fmt.Sprintf("%s%05d", prefix, i), size))
	}
	return extended(q)
}

func comparisons(n int, c op.Compare) op.Op {
	return extended(op.Request{Kind: op.Txn, Compares: slices.Repeat([]op.Compare{c}, n)})
}

func errorsOf(results ...*op.Result) string {
	text := "errors"
	for _, r := range results {
		text += fmt.Sprint(" ", int(r.Error))
	}
	return text
}

func (x *trial) newID() string { return fmt.Sprint(x.who, "/", x.sources.Add(1)) }

// results orders operations. If they fit into one group, they are executed in one batch.
func (x *trial) results(ops ...op.Op) (results []*op.Result) {
	for some := range slices.Chunk(ops, request.MaxGroup) {
		var encoded [][]byte
		for _, o := range some {
			encoded = append(encoded, o.Encode())
		}
		for _, e := range x.order(x.group(x.newID(), 0, encoded...)) {
			results = append(results, must(op.DecodeResult(e.GetValue())))
		}
	}
	return results
}

// succeeds orders operations that must not fail, and returns the revision after them.
func (x *trial) succeeds(ops ...op.Op) (revision int64) {
	for i, r := range x.results(ops...) {
		if revision = r.Revision; r.Error != op.OK {
			x.Fatalf("operation %d of %d failed: %v", i+1, len(ops), r.Error)
		}
	}
	return revision
}

// readAt reads as of a batch. It tries again after a refusal, because a replica refuses reads that have waited long.
func (x *trial) readAt(batch uint64, o op.Op) *op.Result {
	c := x.client()
	defer c.Close()
	defer time.AfterFunc(testport.Patience, func() { c.Close() }).Stop()
	s := must(pbftv1.NewClientServiceClient(c).Session(x.Context()))
	must(0, s.Send(&pbftv1.SessionRequest{Opens: []*pbftv1.Open{{Client: x.who, Session: 1}}}))
	var answers []*pbftv1.ReadAnswer
	testport.Until(x, "the read is answered", func() bool {
		began := time.Now()
		must(0, s.Send(&pbftv1.SessionRequest{Reads: []*pbftv1.ReadQuery{{Op: o.Encode(), Pinned: true, At: batch}}}))
		for answers = nil; len(answers) == 0; {
			answers = must(s.Recv()).GetReads()
		}
		if o.Long && answers[0].GetOrder() && time.Since(began) >= request.LongReadTime {
			x.Skip("this machine cannot reach the limit before the long read times out")
		}
		return !answers[0].GetOrder()
	})
	return must(op.DecodeResult(answers[0].GetResult()))
}

func (x *trial) read(o op.Op) *op.Result { return x.readAt(x.metric("pbft_last_executed"), o) }

func (x *trial) store() *op.Result { return x.read(op.Op{Kind: op.KindStatus}) }

// progress follows the store's status from a batch on, until done returns the total. It returns what each batch added.
func (x *trial) progress(batch uint64, total int64, done func(*op.Result) int64) (steps []int64) {
	var before int64
	testport.Until(x, "the batches have done all the work", func() bool {
		for last := x.metric("pbft_last_executed"); batch <= last; batch++ {
			if now := done(x.readAt(batch, op.Op{Kind: op.KindStatus})); now > before {
				steps, before = append(steps, now-before), now
			}
		}
		return before >= total
	})
	return steps
}

func sendsTooManyEntries(x *trial) {
	c := op.Compare{Span: op.Span{Key: []byte("none")}}
	x.succeeds(comparisons(65535, c))
	x.concludes(errorsOf(x.results(comparisons(65536, c))...))
}

func nestsTooDeeply(x *trial) {
	q := op.Request{Kind: op.Txn}
	for range 15 {
		q = op.Request{Kind: op.Txn, Success: []op.Request{q}}
	}
	x.concludes(errorsOf(x.results(extended(q), extended(op.Request{Kind: op.Txn, Success: []op.Request{q}}))...))
}

// comparesKeys compares so many keys, and then ten more.
func comparesKeys(target op.Target, keys int) func(*trial) {
	return func(x *trial) {
		c := op.Compare{Span: many, Target: target, Relation: op.Greater}
		o := comparisons(keys/manyKeys, c)
		within := x.read(o)
		c.End = []byte("k00010")
		o.Request.Compares = append(o.Request.Compares, c)
		x.concludes(errorsOf(within, x.read(o)))
	}
}

// readsInALargeTxn reads a pair that counts as 4 KiB over and over. With 513 entries, 64 KiB are added to the 1 MiB.
func readsInALargeTxn(x *trial) {
	pair := putOf("pair", 4*kib-24-len("pair"))
	x.succeeds(extended(pair))
	pairs := func(entries int) (n int) {
		q := op.Request{Kind: op.Txn, Success: slices.Repeat([]op.Request{{Kind: op.Range, Span: pair.Span}}, entries)}
		for _, r := range x.read(extended(q)).Response.Responses {
			n += len(r.Pairs)
		}
		return n
	}
	x.concludes(pairs(512), " and ", pairs(513))
}

// expiresLeases lets 40 leases expire at once. Each takes a revision and about 4,400 units, so the 29th crosses the
// limit of 125,000.
func expiresLeases(x *trial) {
	const leases, keys = 40, 100
	var grants []op.Op
	for i := range int64(leases) {
		grants = append(grants, op.Op{Kind: op.KindGrant, Lease: i + 1, TTL: op.MinTTL})
	}
	puts := putsOf("e", leases*keys, 0)
	for i := range puts.Request.Success {
		puts.Request.Success[i].Lease = int64(1 + i/keys)
	}
	from := x.metric("pbft_last_executed")
	revision := x.succeeds(append(grants, puts)...)
	x.concludes(x.progress(from, leases, func(r *op.Result) int64 { return r.Revision - revision }))
}

// storeGarbage overwrites some keys, and returns a trial that has their old records swept. The records must be 10 to
// 20 s old by then, so other trials should run in between.
func storeGarbage(x *trial) (sweeps func(*trial)) {
	const records = 3000
	x.succeeds(putsOf("g", records, 64))
	before := x.store().Used
	revision := x.succeeds(putsOf("g", records, 64))
	size := (x.store().Used - before) / records
	return func(x *trial) {
		from, used := x.metric("pbft_last_executed"), x.store().Used
		x.succeeds(op.Op{Kind: op.KindCompact, Revision: revision + 1})
		swept := func(r *op.Result) int64 { return (used - r.Used + size/2) / size } // Rounding ignores the timer.
		x.concludes("at most ", slices.Max(x.progress(from, records, swept)))
	}
}

// readsManyPairs reads all keys in one step, in a long read, and in a long read without their values. A step's
// 100,000 units cover 7,693 pairs, which take about 320 KiB with their values.
func readsManyPairs(x *trial) {
	pairs := func(long, keysOnly bool) string {
		r := x.read(op.Op{
			Kind: op.KindPage, Extended: true, Long: long, At: op.After(x.store().Revision),
			Request: op.Request{Kind: op.Range, Span: many, KeysOnly: keysOnly},
		}).Response
		if r.Rest != nil {
			return fmt.Sprint(len(r.Pairs), " and more")
		}
		return fmt.Sprint(len(r.Pairs))
	}
	x.concludes(pairs(false, false), ", ", pairs(true, false), ", ", pairs(true, true))
}

const comparisonsPerStep = 80_000 / manyKeys

// longComparison returns a long read that needs so many steps.
func (x *trial) longComparison(steps int) op.Op {
	o := comparisons(steps*comparisonsPerStep, op.Compare{
		Span: many, Target: op.TargetVersion, Relation: op.Greater,
		Checked: op.Checked{Revision: x.store().Revision, Below: many.Key},
	})
	o.Long = true
	return o
}

// takesTooManySteps needs the key of the lab's proxies. Any other name would have to pause for them, and time out.
func takesTooManySteps(x *trial) {
	r := x.read(x.longComparison(520))
	finished := slices.IndexFunc(r.Checked, func(c op.Checked) bool { return len(c.Below) > 0 })
	x.concludes(finished/comparisonsPerStep-1, " further steps")
}

// floodsWithLongReads does nearly all its work in the steps that the replica queues by itself.
func floodsWithLongReads(x *trial) {
	o := x.longComparison(16)
	x.keepsReading(16, o.Encode(), 0)
	x.yieldsToAReader(5) // The share is a sixteenth.
}
