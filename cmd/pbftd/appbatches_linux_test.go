package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/testport"
)

// This file exceeds the etcd application's limits on a batch. A correct primary would spread the work over several.

type batchComposer struct {
	*faultyPrimary
	number uint64 // number is the next request number of every client.
}

// A batchPart holds one name's operations.
type batchPart struct {
	who string
	ops []op.Op
}

// execute has the backups execute the parts as one batch, and returns the results.
func (c *batchComposer) execute(x *trial, parts ...batchPart) (results []*op.Result) {
	var groups []request.Group
	for _, part := range parts {
		for some := range slices.Chunk(part.ops, request.MaxGroup) {
			var encoded [][]byte
			for _, o := range some {
				encoded = append(encoded, o.Encode())
			}
			groups = append(groups, x.as(part.who, "").group(part.who, c.number, encoded...))
			c.number += uint64(len(some))
		}
	}
	batch := x.metric("pbft_last_executed") + 1
	c.propose(x, groups...)
	testport.Until(x, "the batch is executed", func() bool { return x.metric("pbft_last_executed") >= batch })
	for _, part := range parts {
		for _, e := range x.entriesOf(part.who, batch) {
			results = append(results, must(op.DecodeResult(e.GetValue())))
		}
	}
	return results
}

// errorStreaks says how many consecutive results have each error.
func errorStreaks(results []*op.Result) string {
	var streaks []string
	first := 0
	for i, r := range results {
		if i+1 == len(results) || results[i+1].Error != r.Error {
			streaks, first = append(streaks, fmt.Sprint(i+1-first, " of ", int(r.Error))), i+1
		}
	}
	return strings.Join(streaks, ", ")
}

// singleUnits returns n operations that take one unit of work each.
func singleUnits(n int) []op.Op { return slices.Repeat([]op.Op{{Kind: op.KindStatus}}, n) }

// manyUnits returns an operation with n comparisons, and the units of work that it takes.
func manyUnits(n int) (o op.Op, units int) {
	o = comparisons(n, op.Compare{Span: op.Span{Key: []byte("n")}})
	return o, 1 + len(o.Encode())/32 + 25*n
}

// overfullBatch returns an operation that uses up a batch's 250,000 units, and one that comes too late.
func overfullBatch() []op.Op {
	o, _ := manyUnits(10_000)
	return []op.Op{o, {Kind: op.KindStatus}}
}

func (c *batchComposer) exceedsANamesWork(x *trial) {
	x.concludes(errorStreaks(c.execute(x,
		batchPart{"bob", overfullBatch()}, batchPart{"carol", singleUnits(4000)}, batchPart{"dave", singleUnits(1)})))
}

// exceedsTheCeiling leaves the third name less than its own share below the ceiling.
func (c *batchComposer) exceedsTheCeiling(x *trial) {
	o, units := manyUnits(39_670)
	last := c.execute(x,
		batchPart{"bob", []op.Op{o}}, batchPart{"carol", []op.Op{o}}, batchPart{"dave", singleUnits(3000)})[2:]
	executed := slices.IndexFunc(last, func(r *op.Result) bool { return r.Error != op.OK })
	x.concludes(2*units+executed, " units, then error ", int(last[len(last)-1].Error))
}

func (c *batchComposer) exceedsTheKeepAlives(x *trial) {
	renewals := slices.Repeat([]op.Op{{Kind: op.KindKeepAlive, Lease: 1}}, 4100)
	x.concludes(errorStreaks(c.execute(x, batchPart{x.who, append(overfullBatch(), renewals...)})))
}

func (c *batchComposer) exceedsAPageOfLeases(x *trial) {
	var grants []op.Op
	for i := range int64(50_001) {
		grants = append(grants, op.Op{Kind: op.KindGrant, Lease: i + 1, TTL: 3600})
	}
	for some := range slices.Chunk(grants[:50_000], 5000) {
		c.execute(x, batchPart{x.who, some})
	}
	r := c.execute(x, batchPart{x.who, []op.Op{
		{Kind: op.KindLeases}, grants[50_000], {Kind: op.KindLeases}, {Kind: op.KindLeases, Lease: 50_001},
	}})
	x.concludes(len(r[0].Leases), r[0].More, ", ", len(r[2].Leases), r[2].More, ", ", len(r[3].Leases), r[3].More)
}
