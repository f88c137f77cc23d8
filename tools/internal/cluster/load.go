//go:build linux

package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"
)

// A Report is the part of the report of "pbft bench" that the tools use. Latencies and CPU times are in microseconds.
type Report struct {
	Requests   uint64         `json:"requests"`
	Unanswered uint64         `json:"unanswered,omitempty"`
	Errors     int            `json:"errors"`
	ErrorTexts map[string]int `json:"error_texts,omitempty"`
	Throughput float64        `json:"throughput_per_s"`
	Start      float64        `json:"start_s,omitempty"` // Start is the seconds until every client has had an answer.
	Latency    struct {
		Mean float64 `json:"mean,omitempty"`
		P50  float64 `json:"p50"`
		P99  float64 `json:"p99"`
		Max  float64 `json:"max,omitempty"`
	} `json:"latency_us"`
	CPU struct {
		Total    float64 `json:"total"` // Total covers all processes, including the load generator.
		Replicas float64 `json:"replicas,omitempty"`
		Primary  float64 `json:"primary,omitempty"` // Primary is filled in by tools/compare.
		Proxy    float64 `json:"proxy,omitempty"`   // Proxy is filled in by tools/compare.
	} `json:"cpu_us_per_request"`
}

// Failure returns an error if any request failed.
func (r *Report) Failure() error {
	if r.Errors > 0 || len(r.ErrorTexts) > 0 {
		return fmt.Errorf("%d requests failed: %v", r.Errors, r.ErrorTexts)
	}
	return nil
}

// StartBench starts "pbft bench" on the clients' host. Its flags are formatted as by fmt.Sprintf.
func (c *Cluster) StartBench(flags string, values ...any) (*Process, error) {
	return c.Spawn(Clients, "", c.AsClient(strings.Fields("bench --json - "+fmt.Sprintf(flags, values...))...))
}

// Report waits for a load generator to end, and returns its report. The report is empty if there is an error.
func (p *Process) Report(ctx context.Context, limit time.Duration) (*Report, error) {
	r := new(Report)
	if err := p.Wait(ctx, limit); err != nil {
		return r, err
	}
	if err := json.Unmarshal(p.Stdout.Bytes(), r); err != nil {
		return r, fmt.Errorf("cannot parse the load generator's output %.200q: %w", &p.Stdout, err)
	}
	if r.Requests == 0 {
		return r, fmt.Errorf("no request was answered, and %d failed: %v", r.Errors, r.ErrorTexts)
	}
	return r, nil
}
