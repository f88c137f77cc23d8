//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	// siteKeys is the number of keys that callers use between sites.
	siteKeys = 1000
	// silence is the least time for which a client has made no call before a put after a pause.
	silence = 7 * time.Second
	// repeats is the number of samples in those rows that need a pause or a new process for each.
	repeats = 3
)

// A row is one thing that is measured between sites.
type row struct {
	name string
	// measure adds to every visitor's samples under the row's name.
	measure func(ctx context.Context, s *sites, name string) error
	rate    bool // rate says that the figures are calls per second, and not one-way delays.
}

// rows begins with the one that starts the visitors' processes.
var rows = []row{
	{name: "a new process's first put", measure: firstPuts},
	{name: "a put", measure: loneCalls(putCall, 7)},
	{name: "a put after a pause", measure: putsAfterPauses},
	{name: "a get", measure: loneCalls(getCall, 7)},
	{name: "a get of a busy key", measure: busyGets},
	{name: "a lock and its release", measure: loneCalls(lockCall, 5)},
	{name: "puts/s, 200 callers", measure: crowd(shape{InFlight: 200}), rate: true},
	{name: "gets/s, 200 callers", measure: crowd(shape{InFlight: 200, Reads: true}), rate: true},
}

// lone returns the order for one caller that makes count calls.
func lone(a action, count int) order {
	return order{Call: a, Keys: siteKeys, Count: count, Fillers: shape{}.fillers(0, 1)}
}

// firstPuts measures the time from creating a client to the answer of its first put.
func firstPuts(ctx context.Context, s *sites, name string) error {
	for _, v := range slices.Repeat(s.visitors, repeats) {
		if err := s.restart(ctx, v); err != nil {
			return err
		}

		_, whole, err := v.run(ctx, lone(putCall, 1))
		if err != nil {
			return err
		}
		v.samples[name] = append(v.samples[name], whole)
	}
	return nil
}

// loneCalls has one visitor after another make count calls, while the others are silent.
func loneCalls(a action, count int) func(context.Context, *sites, string) error {
	return func(ctx context.Context, s *sites, name string) error {
		for _, v := range s.visitors {
			latencies, _, err := v.run(ctx, lone(a, count))
			if err != nil {
				return err
			}
			v.samples[name] = append(v.samples[name], latencies...)
		}
		return nil
	}
}

func putsAfterPauses(ctx context.Context, s *sites, name string) error {
	for range repeats {
		if err := cluster.Sleep(ctx, silence); err != nil {
			return err
		}
		if err := loneCalls(putCall, 1)(ctx, s, name); err != nil {
			return err
		}
	}
	return nil
}

// busyGets measures gets of a key that twenty writers keep changing. Some take much longer than others, so the figure
// is a mean. That needs many gets, which the visitors make at the same time.
func busyGets(ctx context.Context, s *sites, name string) error {
	const writers = 20
	churn := order{connection: s.writer.connection, Call: churnCall, Keys: 1, Fillers: shape{}.fillers(0, writers)}
	if err := s.writer.begin(ctx, churn); err != nil {
		return err
	}

	err := prepareAll(len(s.visitors), func(i int) error {
		mean, err := s.meanGet(ctx, *s.visitors[i])
		s.visitors[i].samples[name] = []float64{mean}
		return err
	})

	r, stopping := s.writer.end(ctx)
	return errors.Join(err, stopping, s.writer.failure(r.Errors))
}

// meanGet returns the mean latency of a visitor's gets of the first key. They come from a separate process, because
// slow gets can make a library choose another replica, which would affect the later rows.
func (s *sites) meanGet(ctx context.Context, v visitor) (mean float64, err error) {
	const starting, measured = 3, 50
	if v.generator, err = s.o.startGenerator(ctx, s.Cluster, v.host, v.language); err != nil {
		return 0, err
	}
	defer v.Kill()

	gets := lone(getCall, starting+measured)
	gets.Keys = 1
	latencies, _, err := v.run(ctx, gets)
	if err != nil {
		return 0, err
	}

	for _, latency := range latencies[starting:] {
		mean += latency / measured
	}
	return mean, nil
}

// crowd has one visitor after another keep many calls in flight, and measures their rate.
func crowd(of shape) func(context.Context, *sites, string) error {
	l := &load{shape: of, Warmup: time.Second, Duration: 3 * time.Second}

	return func(ctx context.Context, s *sites, name string) error {
		for _, v := range s.visitors {
			f, err := measureGenerators(ctx, []*generator{v.generator}, target{}, l,
				order{connection: v.connection, Keys: siteKeys})
			if err != nil {
				return err
			}
			if err := v.failure(f.ErrorTexts); err != nil {
				return err
			}

			// The callers are answered in waves, so a count of the answers would depend on where the measurement ends.
			v.samples[name] = []float64{float64(l.InFlight) * microseconds(time.Second) / f.Latency.Mean}
		}
		return nil
	}
}

// sitesTable returns the table of docs/performance.md. Each cell has the medians of a column's two visitors.
func sitesTable(visitors []*visitor) string {
	lines := []string{"| call |", "| --- |"}
	for _, r := range rows {
		lines = append(lines, "| "+r.name+" |")
	}

	for pair := range slices.Chunk(visitors, 2) {
		lines[0] += " " + pair[0].name + " |"
		lines[1] += " --- |"
		for i, r := range rows {
			lines[2+i] += fmt.Sprintf(" %s / %s |", r.figure(pair[0]), r.figure(pair[1]))
		}
	}
	return strings.Join(lines, "\n") + "\n"
}

// figure formats the median of a visitor's samples. A rate is rounded to tens.
func (r row) figure(v *visitor) string {
	median := cluster.Median(v.samples[r.name])
	if !r.rate {
		return fmt.Sprintf("%.1f", median)
	}

	rate := 10 * int(math.Round(median/10))
	if rate < 1000 {
		return fmt.Sprint(rate)
	}
	return fmt.Sprintf("%d,%03d", rate/1000, rate%1000)
}
