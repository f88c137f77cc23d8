//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

// A command is a run of pbft on the clients' host.
type command struct {
	*process.Process
	stdout, stderr bytes.Buffer
}

func (c *cluster) startClient(args ...string) (cmd *command, err error) {
	cmd = new(command)
	cmd.Process, err = c.start(c.replicas, &cmd.stdout, &cmd.stderr, "pbft", args...)
	return cmd, err
}

// wait waits for the command to succeed. Every command has a timeout or a duration of its own, so the limit
// here only guards against one that hangs.
func (cmd *command) wait(ctx context.Context, limit time.Duration) error {
	if err := cmd.Wait(ctx, limit); err != nil {
		return fmt.Errorf("pbft %s: %w\n%s", strings.Join(cmd.Cmd.Args[1:], " "), err, process.Tail(cmd.stderr.String()))
	}
	return nil
}

// timeClient runs pbft, and returns how long that took.
func (c *cluster) timeClient(ctx context.Context, args ...string) (time.Duration, error) {
	began := time.Now()
	cmd, err := c.startClient(args...)
	if err != nil {
		return 0, err
	}
	err = cmd.wait(ctx, time.Minute)
	return time.Since(began), err
}

// A load is the part of the report of "pbft bench" that the scenarios use.
type load struct {
	Throughput float64        `json:"throughput_per_s"`
	Errors     map[string]int `json:"error_texts"`
	Latency    struct {
		P50 float64 `json:"p50"`
	} `json:"latency_us"`
}

func (l *load) median() time.Duration {
	return time.Duration(l.Latency.P50 * float64(time.Microsecond))
}

// startBench starts "pbft bench" with the given flags. The workload is puts, unless the flags name another.
func (c *cluster) startBench(flags string) (*command, error) {
	return c.startClient(strings.Fields("bench --json - --workload kv-put " + flags)...)
}

// finishBench waits for a load to end, and returns its figures. It returns an error if any request failed.
func (c *cluster) finishBench(ctx context.Context, cmd *command) (*load, error) {
	if err := cmd.wait(ctx, c.length+3*time.Minute); err != nil {
		return nil, err
	}
	var l load
	if err := json.Unmarshal(cmd.stdout.Bytes(), &l); err != nil {
		return nil, fmt.Errorf("read the report of pbft bench: %w", err)
	}
	if len(l.Errors) > 0 {
		return nil, fmt.Errorf("requests failed: %v", l.Errors)
	}
	return &l, nil
}

// bench runs "pbft bench" with the given flags.
func (c *cluster) bench(ctx context.Context, flags string) (*load, error) {
	cmd, err := c.startBench(flags)
	if err != nil {
		return nil, err
	}
	return c.finishBench(ctx, cmd)
}
