//go:build linux

package main

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A busy host can hold up every process, or every write to its disk, for a large part of a second. That may happen at
// any moment, so the cases measure it while they run, and extend their time limits by what they find.

const (
	gaugeInterval = 200 * time.Millisecond
	// hostFactor is how often a stall of the host may prolong one pause: once by itself, and once more if it makes the
	// replicas restart their timers.
	hostFactor = 2
)

// A gauge measures a delay again and again. It is safe for concurrent use.
type gauge struct {
	mu       sync.Mutex
	readings []reading
}

type reading struct {
	at    time.Time // at is when the measurement ended.
	delay time.Duration
}

// startGauge calls measure until the returned function is called. If the gauge itself wakes up late by more than what
// it then measures, it records that instead.
func startGauge(ctx context.Context, measure func(context.Context) time.Duration) (g *gauge, stop func()) {
	g = new(gauge)
	ctx, cancel := context.WithCancel(ctx)

	var wg sync.WaitGroup
	wg.Go(func() {
		for asleep := time.Now(); cluster.Sleep(ctx, gaugeInterval) == nil; asleep = time.Now() {
			late := time.Since(asleep) - gaugeInterval
			delay := max(late, measure(ctx))

			g.mu.Lock()
			g.readings = append(g.readings, reading{at: time.Now(), delay: delay})
			g.mu.Unlock()
		}
	})

	return g, func() {
		cancel()
		wg.Wait()
	}
}

// peak returns the longest delay since the given time.
func (g *gauge) peak(since time.Time) time.Duration { return g.peakBetween(since, time.Now()) }

// peakBetween returns the longest delay between two times. A stall shows only once it is over, so the next two readings
// count too.
func (g *gauge) peakBetween(from, to time.Time) (longest time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()

	later := 0
	for _, r := range g.readings {
		if r.at.After(to) {
			later++
		}
		if !r.at.Before(from) && later <= 2 {
			longest = max(longest, r.delay)
		}
	}
	return longest
}

// watchHost starts the gauge of the host's stalls. It involves no replica, so no fault of theirs can excuse itself.
func (c *trial) watchHost(ctx context.Context) (stop func(), err error) {
	file, err := os.Create(c.Path("pulse"))
	if err != nil {
		return nil, err
	}

	var stopGauge func()
	c.host, stopGauge = startGauge(ctx, func(context.Context) time.Duration {
		began := time.Now()
		if _, err := file.WriteAt([]byte{1}, 0); errors.Join(err, file.Sync()) != nil {
			return 0
		}
		return time.Since(began)
	})

	return func() {
		stopGauge()
		_ = file.Close() // Nothing reads the file.
	}, nil
}

// limitPause is like result.limit, but allows for the longest stall of the host since the given time.
func (c *trial) limitPause(what string, took, limit time.Duration, since time.Time) {
	c.result.limit(what, took, limit+hostFactor*c.host.peak(since))
}

// watchAllowance starts a gauge of the most time that any backup grants the primary for a request. A backup that has
// been held up grants twice as long as its stall, and halves that every two seconds.
func (c *trial) watchAllowance(ctx context.Context, primary int) (g *gauge, stop func()) {
	return startGauge(ctx, func(ctx context.Context) (most time.Duration) {
		for i := range c.Procs {
			if i == primary {
				continue
			}

			// A backup that does not answer earns no extension, and fails the later checks.
			seconds, _ := c.Metric(ctx, i, "pbft_primary_allowance_seconds")
			most = max(most, time.Duration(seconds*float64(time.Second)))
		}
		return most
	})
}
