//go:build linux

package main

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// With the settings below, a replica saves its state and trims its history after every 16 MiB of requests. A round
	// is worth three saves, and brings new connections.
	steadyLoad     = "--workload kv-put --keys 20 --size 60000 --outstanding 8 --clients 4 --connections 4"
	steadyRequests = 3 * (16 << 20) / 60_000
	steadyWarmUp   = 2  // These rounds fill the history and the log.
	steadyRounds   = 10 // These rounds must add nothing.

	// steadySlack allows for spare segments of the log, and for files that await a compaction. It is less than half of
	// what a leak of one per save or per connection would add.
	steadySlack = 12
	// steadyPatience is how long the replicas get to release what they no longer need.
	steadyPatience = time.Minute
	steadyLimit    = 30 * time.Minute
)

var steady = fault{
	name: "steady", what: "the history is trimmed thirty times: files, descriptors and goroutines do not pile up",
	long: true, bare: true, limit: steadyLimit, ownLoad: testSteadiness,
	settings: []string{"history_keep: 8 MiB", "history_bytes: 2 MiB", "ckpt_interval: 16"},
}

// holdings counts the things of which a replica must not have more and more while its state stays the same size.
type holdings struct{ files, descriptors, goroutines int }

func (h holdings) exceed(base holdings) bool {
	return max(h.files-base.files, h.descriptors-base.descriptors, h.goroutines-base.goroutines) > steadySlack
}

// testSteadiness overwrites a few keys, and compares the idle replicas after the warm-up with those at the end.
func testSteadiness(ctx context.Context, c *trial) error {
	if err := c.overwrite(ctx, steadyWarmUp); err != nil {
		return err
	}
	before, err := c.holdings(ctx)
	if err != nil {
		return err
	}
	if err := c.overwrite(ctx, steadyRounds); err != nil {
		return err
	}

	return cluster.Poll(ctx, time.Second, steadyPatience, func() (string, error) {
		after, err := c.holdings(ctx)
		if err != nil {
			return "", err
		}

		var grown []string
		c.result.note = "files, descriptors and goroutines before and after:"
		for i := range after {
			c.result.note += fmt.Sprintf(" [%d: %v %v]", i, before[i], after[i])
			if after[i].exceed(before[i]) {
				grown = append(grown, fmt.Sprintf("replica %d has gone from %+v to %+v", i, before[i], after[i]))
			}
		}
		return strings.Join(grown, "; "), nil
	})
}

// overwrite runs some rounds of the load, and waits until the replicas are idle.
func (c *trial) overwrite(ctx context.Context, rounds int) error {
	for range rounds {
		status := c.ahead(ctx)
		if status.err != nil {
			return status.err
		}
		if err := c.startBench(steadyLimit, 0, steadyLoad); err != nil {
			return err
		}
		if err := c.waitForRequests(ctx, status.Requests+steadyRequests); err != nil {
			return err
		}
		c.bench.Kill()
	}
	return c.waitForAgreement(ctx)
}

// holdings returns the holdings of each replica.
func (c *trial) holdings(ctx context.Context) (all []holdings, err error) {
	for i := range c.Procs {
		descriptors, err := c.Metric(ctx, i, "process_open_fds")
		if err != nil {
			return nil, err
		}
		goroutines, err := c.Metric(ctx, i, "go_goroutines")
		if err != nil {
			return nil, err
		}

		h := holdings{descriptors: int(descriptors), goroutines: int(goroutines)}
		err = filepath.WalkDir(c.Data(i), func(_ string, _ fs.DirEntry, err error) error {
			h.files++
			return err
		})
		if err != nil {
			return nil, err
		}
		all = append(all, h)
	}
	return all, nil
}
