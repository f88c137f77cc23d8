//go:build linux

package main

import (
	"context"
	"fmt"
	"time"
)

const (
	lossRounds = 5 // Every replica loses its data this many times.
	lossKeys   = 200
	lossLimit  = 15 * time.Minute
	// rejoinLimit is how long a replica may take from its start until it votes again.
	rejoinLimit = 30 * time.Second
)

// testLosses deletes the data of each replica in turn, moving on as soon as the previous one votes again. Every
// operation must be answered, and the history must be linearizable.
func testLosses(ctx context.Context, c *cluster) error {
	r := c.result
	rec, err := c.startRecording(args("-seed %d -ops %d -keys %d -think %v", c.o.seed, int64(1e9), lossKeys,
		5*time.Millisecond))
	if err != nil {
		return err
	}
	defer rec.Kill()
	began := time.Now()
	var longest time.Duration
	for n := range lossRounds * len(c.procs) {
		i := n % len(c.procs)
		if err := kill(ctx, c, i); err != nil {
			return err
		}
		if err := removeData(ctx, c, i); err != nil {
			return err
		}
		started := time.Now()
		if err := restartAndRejoin(ctx, c, i); err != nil {
			return fmt.Errorf("data loss %d: %w", n+1, err)
		}
		longest = max(longest, time.Since(started))
	}
	ops, err := rec.stop(ctx)
	if err != nil {
		return err
	}
	if longest > rejoinLimit {
		r.fail("a replica voted again only after %v, but the limit is %v", longest, rejoinLimit)
	}
	r.failures = append(r.failures, failures(ops)...)
	r.failures = append(r.failures, checkLinear(nil, ops)...)
	gap := longestGap(answers(ops), began.UnixNano(), time.Now().UnixNano())
	r.note = fmt.Sprintf("%d losses, longest time until a vote %.1f s; %d operations, longest pause %.2f s, longest "+
		"wait of a client %.2f s",
		lossRounds*len(c.procs), longest.Seconds(), len(ops), gap.Seconds(), longestWait(ops).Seconds())
	return c.waitForAgreement(ctx)
}
