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

// A generator is a process that makes calls through one system's library. It serves all the loads of its language, so
// that it keeps its connections and its compiled code, as a service would. The sources for Python and Node.js are in
// the directory libraries, and those for Go in generate.go.
//
// Its input and output are lines of JSON, and it writes an empty object when it is ready. On reading an order, it
// starts the callers, and writes another as soon as each has finished a call. On reading the next line, it stops them,
// and writes a record.
type generator struct {
	*cluster.Process
	in  *json.Encoder
	out *json.Decoder
}

// A connection tells a generator which client to use. The generator creates it when an order first names it.
type connection struct {
	URL         string // URL is that of a node of etcd. If it is empty, the calls go to the replicas.
	Certificate string // Certificate names the file for TLS with etcd.
	Proxy       string // Proxy, if it is not empty, makes the generator for Go send JSON to that address.
	ClientID    string // ClientID begins with the name of the key.
	Service     bool   // Service makes the generator for Go open its client as a service does.
	Ungrouped   bool   // Ungrouped switches off the option service in Python and TypeScript.
}

// An order tells a generator which calls to make.
type order struct {
	connection
	Call action
	Keys int
	// Count, if it is not zero, is the number of calls that each caller makes. The generator then writes its empty object
	// only after all of them.
	Count int
	// Fillers has one text for each caller. A value is its key followed by a filler, so a get that is answered with
	// another key's value fails.
	Fillers []string
}

// An action is what a generator's callers do over and over.
type action string

const (
	putCall  action = "put"
	getCall  action = "get"
	lockCall action = "lock" // This takes a new lock, and releases it. Of etcd's libraries, only that for Go is asked to.

	// Only the generator for Go knows these.
	fillCall  action = "fill"  // Caller i puts key i.
	churnCall action = "churn" // Each put stores a new value, after a short random pause.
)

// fillers returns the fillers of n callers.
func (s shape) fillers(seed, n int) (all []string) {
	for i := range n {
		all = append(all, newWorker(nil, s, seed, i).value[len(key(0)):])
	}
	return all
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

// startGenerator runs the generator for a language on a host, until the cluster is closed.
func (o *options) startGenerator(ctx context.Context, c *cluster.Cluster, host int, in language) (*generator, error) {
	cmd := exec.Command(o.generators[in], "generate")
	cmd.Dir = c.Dir
	cmd.Env = c.Env
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	output, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}

	p, err := c.Spawn(host, string(in), cmd)
	if err != nil {
		return nil, err
	}
	g := &generator{Process: p, in: json.NewEncoder(input), out: json.NewDecoder(output)}
	return g, g.exchange(ctx, nil, new(struct{}))
}

// begin gives the generator an order, and waits for its callers' first calls.
func (g *generator) begin(ctx context.Context, o order) error {
	return g.exchange(ctx, o, new(struct{}))
}

// end stops the callers.
func (g *generator) end(ctx context.Context) (r record, err error) {
	err = g.exchange(ctx, struct{}{}, &r)
	return r, err
}

// measureGenerators has each generator carry out an order on the target, and measures the calls that end after the
// warm-up.
func measureGenerators(ctx context.Context, all []*generator, t target, l *load, o order) (*figures, error) {
	o.Call = putCall
	if l.Reads {
		o.Call = getCall
	}
	o.Fillers = l.fillers(l.Seed, l.InFlight/len(all))

	if err := prepareAll(len(all), func(i int) error { return all[i].begin(ctx, o) }); err != nil {
		return nil, err
	}
	if err := cluster.Sleep(ctx, l.Warmup); err != nil {
		return nil, err
	}

	for _, g := range all {
		t.Generators = append(t.Generators, g.Cmd.Process.Pid)
	}
	var from, to int64
	used, err := t.usageDuring(func() error {
		from = monotonicMicroseconds()
		defer func() { to = monotonicMicroseconds() }()
		return cluster.Sleep(ctx, l.Duration)
	})

	// A generator that has died is the likely cause of an error above, and only asking it shows its log.
	sum := record{Errors: map[string]int{}}
	for _, g := range all {
		r, failure := g.end(ctx)
		err = errors.Join(err, failure)
		sum.Calls = append(sum.Calls, r.Calls...)
		for text, n := range r.Errors {
			sum.Errors[text] += n
		}
	}
	if err != nil {
		return nil, err
	}
	return sum.summarize(from, to, used)
}

// exchange writes a line to the generator, unless it is nil, and reads the answer.
func (g *generator) exchange(ctx context.Context, line, answer any) (err error) {
	const limit = 2 * time.Minute
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it did not answer within %v", limit))
	defer cancel()
	stop := context.AfterFunc(ctx, g.Kill) // That ends the wait for its output.
	defer stop()

	if line != nil {
		err = g.in.Encode(line)
	}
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
