//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
)

// This file holds the recoveries that take back answers: they lose writes, or execute them differently. The ledger is
// told exactly what the operators have accepted, and everything else must survive.

// droppedBatches is how far the survivor of a lagging seal is behind. It is far more than the retries of a write use up
// on a slow machine.
const droppedBatches = 40

// expectRecovery tells the mirrors that the cluster is about to be sealed or restored.
func (r *run) expectRecovery() {
	for _, c := range r.callers {
		if c.mirror != nil {
			c.mirror.expectReset()
		}
	}
}

// endHistory stops the cluster for good, once all feeds and mirrors have shown everything that it has executed.
func (r *run) endHistory(ctx context.Context, s *step, kill bool) error {
	if err := r.checkHistory(ctx, s.before, s.number-1); err != nil {
		return err
	}
	if err := r.stop(ctx, s.before, kill, r.running(s.before)...); err != nil {
		return err
	}

	// A mirror may have reported another batch meanwhile, which must not be compared with the next history.
	if err := r.checkFollowers(ctx, r.history); err != nil {
		return err
	}
	for _, c := range r.callers {
		c.feed.expectRewrite()
	}
	r.expectRecovery()
	return nil
}

// loseWrites has the callers make some writes that no surviving data will hold, and then kills the cluster. The load
// must be paused.
func (r *run) loseWrites(ctx context.Context, s *step, writes int) error {
	var doomed []*request
	for i := 0; i < writes && r.writers != nil; i++ {
		q, err := r.writeNow(ctx, r.callers[i%len(r.callers)])
		if err != nil {
			return err
		}
		doomed = append(doomed, q)
	}

	if err := r.endHistory(ctx, s, true); err != nil {
		return err
	}
	r.ledger.lose(doomed)
	r.observed["writes lost with consent"] += len(doomed)
	return nil
}

// sealLagging recovers from the loss of every disk except that of a replica which has been down for a while.
func (r *run) sealLagging(ctx context.Context, s *step) error {
	if err := r.standstill(ctx, s.before); err != nil {
		return err
	}
	if err := r.stop(ctx, s.before, s.kill, s.target); err != nil {
		return err
	}
	if err := r.loseWrites(ctx, s, droppedBatches); err != nil {
		return err
	}

	for _, i := range s.lost {
		if err := os.RemoveAll(r.disk(s.before, i)); err != nil {
			return err
		}
	}
	if err := r.stopAndSeal(ctx, s, true, s.lost...); err != nil {
		return err
	}
	return r.checkNoneIsAhead(ctx, s.after)
}

var differentAnswer = regexp.MustCompile(`batch (\d+) gives a different answer`)

// sealReplay seals with a corrected server, which executes the batches after the last checkpoint again.
func (r *run) sealReplay(ctx context.Context, s *step) error {
	if err := r.payAfterCheckpoint(ctx, s.before); err != nil {
		return err
	}
	if err := r.endHistory(ctx, s, false); err != nil {
		return err
	}

	args, err := r.sealArgs(ctx, s)
	if err != nil {
		return err
	}
	voters := s.after.indexes()
	reports, err := r.vote(ctx, s, append(args, "--replay"), voters, nil)
	if err != nil {
		return err
	}

	// The operators tell their clients that the answers from the reported batch on may be untrue.
	if match := differentAnswer.FindStringSubmatch(reports[voters[0]]); match != nil {
		from, _ := strconv.ParseUint(match[1], 10, 64) // The pattern matches only digits.
		r.observed["results changed by a replay"] += r.ledger.repay(from, s.after.tillPayment())
	}
	return r.finishAndStart(ctx, s, reports)
}

// payAfterCheckpoint pauses the load, and makes sure that a replay has a payment to execute again.
func (r *run) payAfterCheckpoint(ctx context.Context, m *model) error {
	if err := r.standstill(ctx, m); err != nil || r.writers == nil {
		return err
	}

	for i := 0; ; i++ {
		q, err := r.writeNow(ctx, r.callers[i%len(r.callers)])
		if err != nil {
			return err
		}
		checkpoint, err := r.awaitCheckpoint(ctx, m)
		if err != nil || (strings.HasPrefix(q.Op, "pay ") && q.Batch > checkpoint) {
			return err
		}
	}
}

// awaitCheckpoint waits until the last checkpoint is stable at all replicas, and returns its batch.
func (r *run) awaitCheckpoint(ctx context.Context, m *model) (uint64, error) {
	if err := r.standstill(ctx, m); err != nil {
		return 0, err
	}

	all, err := r.await(ctx, m, func(all []*observation) string {
		for _, o := range all {
			if o.status.LastExecuted >= o.status.LowWatermark+m.interval() {
				return fmt.Sprintf("replica %d has executed batch %d, but its last stable checkpoint is %d",
					o.index, o.status.LastExecuted, o.status.LowWatermark)
			}
		}
		return ""
	})
	if err != nil {
		return 0, err
	}
	return uint64(all[0].status.LowWatermark), nil
}
