//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file holds the application that uses the cluster in the ways that the manual teaches, and the checks of its
// writers and readers.

// startCallers creates the callers, and starts their feeds and mirrors.
func (r *run) startCallers(ctx context.Context) {
	r.callers = []*caller{
		{name: "python", transport: r.python},
		{name: "typescript", transport: r.typescript},
		{name: "go", transport: r.goClient},
		{name: "curl", transport: curl{ctx: ctx, run: r}},
	}
	for _, c := range r.callers {
		r.startFollowers(ctx, c)
	}
}

// startWriters starts the callers' writers, unless they are running already, or the rules lack idempotency keys. The
// load must be paused.
func (r *run) startWriters(ctx context.Context, m *model) {
	if r.writers != nil || (m.fromZero && !m.raised) {
		return
	}
	for _, c := range r.callers {
		r.writers = append(r.writers, r.startWorker(ctx, c.name, func() error { return r.writeAndRead(ctx, c) }))
	}
}

// writeAndRead is one round of a caller's load.
func (r *run) writeAndRead(ctx context.Context, c *caller) error {
	if _, err := r.write(ctx, c); err != nil {
		return err
	}
	return r.readLatest(ctx, c)
}

// write makes the next keyed write of a caller, and checks its result.
func (r *run) write(ctx context.Context, c *caller) (*request, error) {
	q := r.ledger.beginKeyed(c.id())
	outcome, failures, err := r.call(ctx, c, q.Operation)
	if err != nil {
		return nil, err
	}

	q.Batch = outcome.Batch
	q.failures = failures
	return q, r.ledger.finish(q, outcome.Result)
}

// writeNow is like write, for the goroutine that drives the run.
func (r *run) writeNow(ctx context.Context, c *caller) (*request, error) {
	ctx, cancel := r.patiently(ctx)
	defer cancel()
	return r.write(ctx, c)
}

// patiently returns a context for calls that the cluster has no reason to keep waiting.
func (r *run) patiently(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, r.patience, fmt.Errorf("no answer came within %v", r.patience))
}

// readLatest checks that a caller sees the most recent write of another one.
func (r *run) readLatest(ctx context.Context, c *caller) error {
	q := r.ledger.latestLasting(c.id())
	if q == nil {
		return nil
	}

	outcome, _, err := r.call(ctx, c, cluster.Operation{Op: "get " + strings.Fields(q.Op)[1], Read: true})
	if err != nil {
		return err
	}
	if err := r.ledger.checkEffect(q, outcome.Result); err != nil {
		return fmt.Errorf("%s: %w", c.name, err)
	}
	return nil
}

// checkCallers checks that every caller can write and read, and gets the first result if it repeats another's write.
// The load must be paused.
func (r *run) checkCallers(ctx context.Context, s *step) error {
	for i, c := range r.callers {
		if err := r.checkCaller(ctx, c, s.number+i); err != nil {
			return err
		}
	}
	return nil
}

// checkCaller checks one caller. The turn decides which write it repeats.
func (r *run) checkCaller(ctx context.Context, c *caller, turn int) error {
	ctx, cancel := r.patiently(ctx)
	defer cancel()

	if r.ledger.hasState() {
		outcome, _, err := r.call(ctx, c, cluster.Operation{Op: "get " + numberedSession, Read: true})
		if err != nil {
			return err
		}
		if err := r.ledger.checkCounter(numberedSession, outcome.Result); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	if r.writers == nil {
		return nil
	}

	if some := r.ledger.sampleKeyed(len(r.callers)); len(some) > 0 {
		if err := r.repeatKeyed(ctx, c, some[turn%len(some)]); err != nil {
			return err
		}
	}
	return r.writeAndRead(ctx, c)
}

func (r *run) repeatKeyed(ctx context.Context, c *caller, q *request) error {
	outcome, _, err := r.call(ctx, c, cluster.Operation{Op: q.Op, Key: q.Key})
	switch {
	case err != nil:
		return err
	case !outcome.Repeated:
		return fmt.Errorf("%s: the cluster has forgotten the key %q, and has executed %q again", c.name, q.Key, q.Op)
	case outcome.Result != q.Result:
		return fmt.Errorf("%s: %q returned %q at first, and %q as a repeat", c.name, q.Op, q.Result, outcome.Result)
	}
	return nil
}

// checkNoneIsAhead checks that no caller relies on the batches that a seal has dropped. Such a caller takes its
// positions from the future, and has each attempt at a keyed write rejected until the cluster has got that far. The
// cluster must be idle, so that the batches which a write uses up can be counted.
func (r *run) checkNoneIsAhead(ctx context.Context, m *model) error {
	all, err := r.settle(ctx, m)
	if err != nil || r.writers == nil {
		return err
	}
	head := uint64(all[0].status.LastExecuted)

	// The positions come first, because a write that waits for the cluster to get there would hide a wrong one.
	var problems []error
	for _, c := range r.callers {
		if c.transport == r.python || c.transport == r.typescript {
			problems = append(problems, r.checkPosition(ctx, c, head))
		}
	}

	for _, c := range r.callers {
		q, err := r.writeNow(ctx, c)
		if err != nil {
			return errors.Join(append(problems, err)...)
		}
		if q.Batch > head+droppedBatches/2 {
			problems = append(problems, fmt.Errorf("%s: a keyed write has used up batches %d to %d; %d of its calls timed out",
				c.name, head+1, q.Batch, q.failures))
		}
		head = q.Batch
	}
	return errors.Join(problems...)
}

// checkPosition checks that a caller's position is not far beyond the last batch. A change of view may add a few.
func (r *run) checkPosition(ctx context.Context, c *caller, head uint64) error {
	ctx, cancel := r.patiently(ctx)
	defer cancel()
	outcome, _, err := r.call(ctx, c, cluster.Operation{Action: cluster.Position})
	if err != nil {
		return err
	}

	if batchOf(outcome.Result) > head+droppedBatches/2 {
		return fmt.Errorf("%s: position() is %s, but the cluster is at batch %d", c.name, outcome.Result, head)
	}
	return nil
}
