//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

var floodingPrimary = fault{
	name: "flood-starve", what: "the primary fills the cluster with writes of 16 KiB, and ignores another name's request",
	lie: "starve", victim: jsonWriter.name, bare: true, limit: delayLimit, settings: shortHistory, ownLoad: testFlood,
}

const (
	floodLoad = usualLoad + "--size 16384 --outstanding 64"
	// floodPause is what the lie may add to a write. The deadline alone would let the primary take twice as long.
	floodPause = 2 * viewTimeout
)

// testFlood compares a small write under a flooding liar with the same flood under a correct primary.
func testFlood(ctx context.Context, c *trial) error {
	flooder := c.Client
	callers, err := c.connectCallers(ctx, []callerKind{jsonWriter})
	if err != nil {
		return err
	}

	c.Client = flooder
	if err := c.startBench(delayLimit, 0, floodLoad); err != nil {
		return err
	}
	defer c.bench.Kill()
	if err := c.waitForRequests(ctx, 200); err != nil {
		return err
	}

	status := c.ahead(ctx)
	if status.err != nil {
		return status.err
	}
	backup := calledBackup(status.Primary)
	began := time.Now()
	honest := runCallers(ctx, callers, backup, func() bool { return time.Since(began) < c.o.duration/4 })[0]
	if view := c.ahead(ctx).View; view != status.View {
		return fmt.Errorf("the flood alone has moved the cluster from view %d to %d", status.View, view)
	}

	allowance, stop := c.watchAllowance(ctx, status.Primary)
	defer stop()
	if err := beginLie(ctx, c, status.Primary); err != nil {
		return err
	}
	if err := cluster.Sleep(ctx, pollEvery); err != nil {
		return err
	}

	// Only a new primary answers a request that the liar has seen.
	lying := runCallers(ctx, callers, backup, func() bool { return c.status(ctx, backup).View == status.View })[0]
	stop()

	r := c.result
	r.failures = append(r.failures, failures(append(honest, lying...))...)
	usual := durations(honest)[len(honest)-1]
	longest := durations(lying)[len(lying)-1]
	granted := min(allowance.peak(time.Time{}), maxAllowance)
	r.limit("the ignored write took", longest, usual+floodPause+2*allowanceFactor*granted)
	r.note = fmt.Sprintf("longest write %d ms under a correct primary, and %d ms under the liar; allowance %d ms",
		usual.Milliseconds(), longest.Milliseconds(), granted.Milliseconds())
	return c.bench.Check()
}
