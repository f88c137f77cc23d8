//go:build linux

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A generator is a process in Python or Node.js that makes calls through one system's library. It serves all the loads
// of its language, so that it keeps its connections and its compiled code, as a service would. The sources are in the
// directory libraries.
//
// Its input and output are lines of JSON. On reading an order, it starts the callers, and writes a line as soon as each
// has finished a call. On reading the next line, it stops them, and writes a record.
type generator struct {
	*cluster.Process
	in  *json.Encoder
	out *json.Decoder
}

// An order tells a generator which calls to make.
type order struct {
	URL         string // URL is that of etcd's leader. If it is empty, the calls go to the replicas.
	Certificate string // Certificate names the file for TLS with etcd.
	ClientID    string
	Grouped     bool // Grouped sets the option with which concurrent writes share a signature.
	Reads       bool
	Keys        int
	// Fillers has one text for each caller. A value is its key followed by a filler, so a get that is answered with
	// another key's value fails.
	Fillers []string
}

// A record holds the outcomes of a load's calls.
type record struct {
	Calls  [][2]int64     // Calls holds the beginning and the end of each successful call, by monotonicMicroseconds.
	Errors map[string]int // Errors counts the other calls, including those of the warm-up.
}

// monotonicMicroseconds reads the clock that time.monotonic reads in Python, and process.hrtime in Node.js.
func monotonicMicroseconds() int64 {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // Linux always has this clock.
	return now.Nano() / 1000
}

// startGenerator runs a program in the cluster's directory, until the cluster is closed.
func startGenerator(c *cluster.Cluster, name, program string) (*generator, error) {
	cmd := exec.Command(program)
	cmd.Dir = c.Dir
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	p, err := c.Spawn(cluster.Clients, name, cmd)
	return &generator{Process: p, in: json.NewEncoder(in), out: json.NewDecoder(out)}, err
}

// measure has the generator carry out an order on the target, and measures the calls that end after the warm-up.
func (g *generator) measure(ctx context.Context, t target, l *load, o order) (*figures, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, l.limit(), fmt.Errorf("the load did not end within %v", l.limit()))
	defer cancel()
	stop := context.AfterFunc(ctx, g.Kill) // That ends any wait for its output.
	defer stop()

	if err := g.exchange(ctx, o, new(struct{})); err != nil {
		return nil, err
	}
	if err := cluster.Sleep(ctx, l.Warmup); err != nil {
		return nil, err
	}

	var from, to int64
	t.Generator = g.Cmd.Process.Pid
	used, err := t.usageDuring(func() error {
		from = monotonicMicroseconds()
		defer func() { to = monotonicMicroseconds() }()
		return cluster.Sleep(ctx, l.Duration)
	})
	if err != nil {
		return nil, errors.Join(err, g.Check())
	}

	var r record
	if err := g.exchange(ctx, struct{}{}, &r); err != nil {
		return nil, err
	}
	return r.summarize(from, to, used)
}

// exchange writes a line to the generator, and reads its answer.
func (g *generator) exchange(ctx context.Context, line, answer any) error {
	err := g.in.Encode(line)
	if err == nil {
		err = g.out.Decode(answer)
	}
	if err == nil {
		return nil
	}

	g.Kill() // Its log is complete only when it has ended.
	return fmt.Errorf("the load generator failed: %w: %s", cmp.Or(context.Cause(ctx), err), cluster.Tail(g.Log()))
}

// summarize returns the figures of the calls that ended between two readings of monotonicMicroseconds.
func (r *record) summarize(from, to int64, used usage) (*figures, error) {
	all := &worker{errors: r.Errors}
	for _, call := range r.Calls {
		began, ended := call[0], call[1]
		if from <= ended && ended < to {
			all.latencies = append(all.latencies, time.Duration(ended-began)*time.Microsecond)
		}
	}

	f := summarize([]*worker{all}, used)
	if f.Requests == 0 {
		return nil, fmt.Errorf("no request was answered, and %d failed: %v", f.Errors, f.ErrorTexts)
	}
	return f, nil
}
