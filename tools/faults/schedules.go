//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the cases that follow a fixed schedule under a recorded load.

const (
	rollingLimit = 8 * time.Minute
	// rollingPause bounds the time for which a restart may leave all clients without an acknowledgement.
	rollingPause = time.Second
	// changePause bounds the time for which a change of members, keys or limits may keep any client waiting.
	changePause = time.Second

	lossRounds = 5 // Every replica loses its data this many times.
	lossLimit  = 15 * time.Minute
	// rejoinLimit is how long a replica may take from its start until it votes again.
	rejoinLimit = 30 * time.Second
)

// A stage applies its steps to each of its replicas in turn.
type stage struct {
	replicas []int
	steps    []action
}

var everyReplica = []int{0, 1, 2, 3}

// record goes through the stages under load. It returns the operations, and the times that mark
// the start and the end of each replica's turn.
func (c *trial) record(ctx context.Context, w workload, stages ...stage) (ops []operation, times []int64, err error) {
	rec, err := c.startRecording(w)
	if err != nil {
		return nil, nil, err
	}
	times = []int64{time.Now().UnixNano()}
	for _, s := range stages {
		for _, i := range s.replicas {
			if err := c.apply(ctx, i, s.steps...); err != nil {
				return nil, nil, fmt.Errorf("turn %d, of replica %d: %w", len(times), i, err)
			}
			times = append(times, time.Now().UnixNano())
		}
	}
	ops, err = rec.stop(ctx)
	return ops, times, err
}

// settle lets all replicas and clients run undisturbed for a while.
func settle(ctx context.Context, _ *trial, _ int) error { return cluster.Sleep(ctx, time.Second) }

// testRollingRestarts restarts all replicas one after the other, as an operator does, and then goes on to testChanges.
func testRollingRestarts(ctx context.Context, c *trial) error {
	ops, times, err := c.record(ctx, workload{seed: c.o.seed, keys: 32, think: 10 * time.Millisecond},
		stage{replicas: []int{0}, steps: []action{settle}},
		stage{replicas: everyReplica, steps: []action{terminate, restart, settle}})
	if err != nil {
		return err
	}

	r := c.result
	var pauses []int64
	for i := range c.Procs {
		pause := longestGap(answers(ops), times[i+1], times[i+2])
		pauses = append(pauses, pause.Milliseconds())
		what := fmt.Sprintf("while replica %d was restarted, nothing was acknowledged for", i)
		c.limitPause(what, pause, rollingPause, time.Unix(0, times[i+1]))
	}
	r.note = fmt.Sprintf("seed %d, pauses %v ms, %d operations, longest wait of a client %d ms, back after %.1f s",
		c.o.seed, pauses, len(ops), longestWait(ops).Milliseconds(), r.caughtUp.Seconds())

	l := newLedger()
	c.checkRecording(ctx, l, ops)
	return testChanges(ctx, c, l.values)
}

// testChanges grows a cluster from four replicas to seven and shrinks it again, replaces a host, rotates every
// replica's key, and changes limits. before holds the values of the keys at the start.
func testChanges(ctx context.Context, c *trial, before map[string]value) error {
	// The clients connect before the first change. Otherwise their first wait would include both their handshakes and
	// that change, which compete for the same processors.
	began := time.Now()
	ops, _, err := c.record(ctx, workload{seed: c.o.seed + 1, keys: 200, think: 2 * time.Millisecond},
		stage{replicas: []int{0}, steps: []action{settle}},
		stage{replicas: []int{4, 5, 6}, steps: []action{add, start, awaitVote}},
		stage{replicas: []int{1, 5, 0}, steps: []action{remove}},
		stage{replicas: []int{3}, steps: []action{replace, awaitVote}},
		stage{replicas: []int{2, 3, 4, 6}, steps: []action{rotate}},
		stage{replicas: []int{2}, steps: []action{setLimits}})

	r := c.result
	wait := longestWait(ops)
	c.limitPause("during a change, a client waited for", wait, changePause, began)
	r.failures = slices.Concat(r.failures, failures(ops), checkLinear(before, ops))
	r.note += fmt.Sprintf("; changes: %d operations, longest wait of a client %d ms", len(ops), wait.Milliseconds())
	r.check(c.checkNobodyOutvoted())
	if err != nil {
		return err
	}

	dump, err := c.finalDump(ctx)
	r.failures = append(r.failures, checkExecutedOnce(dump, slices.DeleteFunc(ops, hasNoKey))...)
	c.checkMirror(ctx, dump)
	return err
}

// checkNobodyOutvoted returns an error if a client of the loader has taken a replica for a liar.
func (c *trial) checkNobodyOutvoted() error {
	log, err := os.ReadFile(c.Path("loader.log"))
	if err != nil {
		return err
	}

	for line := range strings.Lines(string(log)) {
		if strings.Contains(line, "outvoted a faulty replica") {
			return fmt.Errorf("all replicas are correct, but a client has logged: %s", strings.TrimSpace(line))
		}
	}
	return nil
}

func hasNoKey(op operation) bool { return op.Key == "" }

// finalDump returns the dump of replica 2, which has been a member throughout testChanges. It first waits until that
// replica has executed what any other has.
func (c *trial) finalDump(ctx context.Context) ([]entry, error) {
	const observer = 2
	if err := catchUp(ctx, c, observer); err != nil {
		return nil, err
	}
	return c.dump(ctx, observer)
}

// testLosses deletes the data of each replica in turn, moving on as soon as the previous one votes again. Every
// operation must be answered, and the history must be linearizable.
func testLosses(ctx context.Context, c *trial) error {
	load := workload{seed: c.o.seed, keys: 200, think: 5 * time.Millisecond}
	ops, times, err := c.record(ctx, load,
		stage{replicas: slices.Repeat(everyReplica, lossRounds), steps: []action{kill, removeData, restart}})
	if err != nil {
		return err
	}
	r := c.result
	losses := len(times) - 1
	r.limit("a replica voted again only after", r.caughtUp, rejoinLimit)
	r.failures = slices.Concat(r.failures, failures(ops), checkLinear(nil, ops))
	r.note = fmt.Sprintf("%d losses, longest time until a vote %.1f s; %d operations, longest pause %.2f s, longest "+
		"wait of a client %.2f s", losses, r.caughtUp.Seconds(), len(ops),
		longestGap(answers(ops), times[0], times[losses]).Seconds(), longestWait(ops).Seconds())
	r.check(c.checkMirrorByReads(ctx, load))
	return c.waitForAgreement(ctx)
}

// checkRecording checks all replicas after a recorded load.
func (c *trial) checkRecording(ctx context.Context, l *ledger, ops []operation) {
	r := c.result
	before := len(r.failures)
	r.failures = append(r.failures, failures(ops)...)
	r.check(c.waitForAgreement(ctx))
	dumps := c.dumps(ctx)
	r.failures = append(r.failures, checkDumps(dumps, nil, 0)...)
	if len(r.failures) == before { // After a failure, any further problems would only be its consequences.
		r.failures = append(r.failures, l.check(ops, dumps[0])...)
	}
}
