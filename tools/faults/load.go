//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"
)

// benchTimeout is the time that pbft bench may take beyond the duration of the load, in order to connect, to drain, and
// to query replicas that do not answer.
const benchTimeout = 30 * time.Second

// bench is a run of pbft bench.
type bench struct {
	*program
	length time.Duration
}

// benchReport is the part of the report of pbft bench that this tool uses.
type benchReport struct {
	Requests   uint64            `json:"requests"`
	Errors     uint64            `json:"errors"`
	ErrorTexts map[string]uint64 `json:"error_texts"`
	Latency    struct {
		Max int64 `json:"max"` // Max is in microseconds.
	} `json:"latency_us"`
}

func (r *benchReport) slowest() time.Duration { return time.Duration(r.Latency.Max) * time.Microsecond }

// startBench starts pbft bench without a warm-up, so that every request is counted. Any extra flags are passed in more.
func (c *cluster) startBench(length time.Duration, rate float64, more ...string) (*bench, error) {
	flags := args("bench --json - --duration %v --warmup 0s --rate %f -c", length, rate)
	p, err := c.run("client", slices.Concat(flags, []string{c.config()}, more)...)
	return &bench{p, length}, err
}

// report waits for the load to end and returns its report, which is empty if pbft bench did not produce one.
func (b *bench) report(ctx context.Context) (r benchReport, err error) {
	if err := b.end(ctx, b.length+benchTimeout); err != nil {
		return r, err
	}
	if err := json.Unmarshal(b.stdout.Bytes(), &r); err != nil {
		return r, fmt.Errorf("read the report of pbft bench: %w", err)
	}
	if r.Errors > 0 {
		return r, fmt.Errorf("pbft bench had %d errors: %v", r.Errors, r.ErrorTexts)
	}
	return r, nil
}
