//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const (
	liarDuration = 5 * time.Minute
	liarLimit    = time.Hour
	// answerLimit bounds the duration of a request. It allows four timeouts for the backups to suspect a primary that
	// ignores one client, and two more for the next primary to take over.
	answerLimit = (4 + 2) * viewTimeout
)

// phase is one part of a case with a single liar. All phases are equally long.
type phase struct {
	// load is set if clients send requests.
	load bool
	// restarts is set if an operator restarts the correct replicas, which gives the faulty one new views to exploit. In a
	// phase without restarts, view changes must cease.
	restarts bool
}

// The first phase has no requests, so that the faulty replica can become the primary again before anything has been
// ordered.
var phases = []phase{{}, {load: true, restarts: true}, {load: true, restarts: true}, {}, {load: true}}

// oneLiar is one run of a case with a single liar.
type oneLiar struct {
	*trial
	p         *probe
	length    time.Duration // length is the duration of each phase.
	benched   uint64
	slowest   time.Duration // slowest is the duration of the slowest request of pbft bench.
	restarted []int64       // restarted records when each restarted replica was back in service.
	note      string        // note reports the CPU usage in the phases without restarts.
}

func testOneLiar(ctx context.Context, c *trial) error {
	p, err := c.newProbe(1)
	if err != nil {
		return err
	}
	l := &oneLiar{trial: c, p: p, length: c.o.duration / time.Duration(len(phases))}
	// A client that switched replicas would get its request to all of them, which is what the liar is trying to prevent.
	l.p.sticky = true
	l.p.paused.Store(true)
	l.p.start(ctx)
	for i, now := range phases {
		if err := l.runPhase(ctx, now); err != nil {
			c.result.fail("phase %d of %d: %v", i+1, len(phases), err)
			break // Later phases would show nothing new.
		}
	}
	l.p.end()
	return l.report(ctx)
}

// runPhase runs one phase.
func (l *oneLiar) runPhase(ctx context.Context, now phase) error {
	l.p.paused.Store(!now.load)
	follow := l.checkViewsStable
	if now.restarts {
		follow = l.restartOthers
	}
	if !now.load {
		return follow(ctx)
	}
	if err := l.startBench(l.length, l.o.rate, usualLoad); err != nil {
		return err
	}
	if err := follow(ctx); err != nil {
		return err
	}
	requests, slowest := l.finishBench(ctx, l.length)
	l.benched += requests
	l.slowest = max(l.slowest, slowest)
	return nil
}

// checkViewsStable checks that view changes cease during a phase, and notes the CPU usage of the correct replicas.
func (l *oneLiar) checkViewsStable(ctx context.Context) error {
	before, err := l.usages()
	if err != nil {
		return err
	}
	first := min(answerLimit, l.length/2) // Timeouts grow exponentially, so a later check might miss view changes.
	if err := cluster.Sleep(ctx, first); err != nil {
		return err
	}
	view := l.ahead(ctx).View
	if err := cluster.Sleep(ctx, l.length-first); err != nil {
		return err
	}
	if now := l.ahead(ctx).View; now != view {
		l.result.fail("views are still changing: %v after a restart or a pause the view was %d, and %v later it was %d",
			first, view, l.length-first, now)
	}
	after, err := l.usages()
	if err != nil {
		return err
	}
	l.note += ", CPU"
	for i := range after {
		l.note += fmt.Sprintf(" %.0f", 100*(after[i].cpu-before[i].cpu).Seconds()/l.length.Seconds())
	}
	l.note += " %"
	return nil
}

// restartOthers restarts every correct replica in turn, as an operator does.
func (l *oneLiar) restartOthers(ctx context.Context) error {
	for _, i := range l.included() {
		if err := l.apply(ctx, i, settle, terminate, restart); err != nil {
			return err
		}
		l.restarted = append(l.restarted, time.Now().UnixNano())
	}
	return nil
}

// slowestAnswer returns the longest time that a probe request waited. all is the full wait, and undisturbed counts only
// from the last restart during that request. Restarts are excused because more than f replicas are then unavailable,
// and because the restarted replica forgets how long it has been waiting.
func (l *oneLiar) slowestAnswer() (all, undisturbed time.Duration) {
	for _, op := range l.p.ops {
		since := op.Call
		for _, t := range l.restarted {
			if t > since && t < op.Return {
				since = t
			}
		}
		all = max(all, time.Duration(op.Return-op.Call))
		undisturbed = max(undisturbed, time.Duration(op.Return-since))
	}
	return all, undisturbed
}

// report makes the final checks on clients and replicas, and summarises the run.
func (l *oneLiar) report(ctx context.Context) error {
	longest, undisturbed := l.slowestAnswer()
	l.limitPause("a request took", max(l.slowest, undisturbed), answerLimit, l.p.begin)
	l.checkCalls(ctx, l.p.ops, l.benched)
	r := l.result
	r.note = fmt.Sprintf("slowest request %d ms, %d ms without restarts, %d requests, view %d, back after %.1f s%s",
		max(l.slowest, longest).Milliseconds(), max(l.slowest, undisturbed).Milliseconds(),
		r.requests, r.view, r.caughtUp.Seconds(), l.note)
	all, err := l.usages()
	for _, u := range all {
		r.note += fmt.Sprintf(" [%d: memory %d MiB, log %d KiB]", u.replica, u.memory>>20, u.log>>10)
	}
	return err
}
