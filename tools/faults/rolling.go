//go:build linux

package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	rollingKeys  = 32
	rollingThink = 10 * time.Millisecond
	rollingOps   = 1_000_000 // This is more than can be executed before the case ends.
	// rollingPause bounds the time for which a restart may leave all clients without an acknowledgement.
	rollingPause = time.Second
	// rollingRest is how long all replicas run between two restarts.
	rollingRest = time.Second
)

// testRollingRestarts restarts all replicas one after the other, under load, as an operator
// does.
func testRollingRestarts(ctx context.Context, c *cluster) error {
	flags := args("-seed %d -ops %d -keys %d -think %v", c.o.seed, rollingOps, rollingKeys, rollingThink)
	rec, err := c.startRecording(flags)
	if err != nil {
		return err
	}
	defer rec.Kill()
	if err := process.Sleep(ctx, rollingRest); err != nil {
		return err
	}
	times := []int64{time.Now().UnixNano()} // times marks the boundaries between the restarts.
	for i := range c.procs {
		if err := rollingRestart(ctx, c, i); err != nil {
			return err
		}
		if err := process.Sleep(ctx, rollingRest); err != nil {
			return err
		}
		times = append(times, time.Now().UnixNano())
	}
	ops, err := rec.stop(ctx)
	if err != nil {
		return err
	}
	r := c.result
	var pauses []string
	at := answers(ops)
	for i := range c.procs {
		pause := longestGap(at, times[i], times[i+1])
		pauses = append(pauses, fmt.Sprintf("%d", pause.Milliseconds()))
		if pause >= rollingPause {
			r.fail("nothing was acknowledged for %v while replica %d was restarted, but the limit is %v",
				pause.Round(time.Millisecond), i, rollingPause)
		}
	}
	r.note = fmt.Sprintf("seed %d, pauses %s ms, %d operations, longest wait of a client %d ms, back after %.1f s",
		c.o.seed, strings.Join(pauses, " "), len(ops), longestWait(ops).Milliseconds(), r.caughtUp.Seconds())
	c.checkRecording(ctx, newLedger(), ops)
	return nil
}

// rollingRestart stops a replica gracefully, and restarts it.
func rollingRestart(ctx context.Context, c *cluster, i int) error {
	if err := terminate(ctx, c, i); err != nil {
		return err
	}
	return restart(ctx, c, i)
}

// checkRecording checks all replicas after a recorded load.
func (c *cluster) checkRecording(ctx context.Context, l *ledger, ops []operation) {
	r := c.result
	before := len(r.failures)
	r.failures = append(r.failures, failures(ops)...)
	r.check(c.waitForAgreement(ctx))
	dumps := c.dumps(ctx)
	for i := 1; i < len(dumps); i++ {
		if d := difference(dumps[i], dumps[0]); d != "" {
			r.fail("replica %d differs from replica 0: %s", i, d)
		}
	}
	if len(r.failures) == before { // After a failure, any further problems would only be its consequences.
		r.failures = append(r.failures, l.check(ops, dumps[0])...)
	}
}
