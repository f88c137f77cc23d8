//go:build linux

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/pbft-go/pbft/tools/internal/process"
)

const (
	liarDuration = 5 * time.Minute
	liarLimit    = time.Hour
	// answerLimit bounds a request: four timeouts until the others suspect a primary
	// that ignores one client, and two for the next one to start.
	answerLimit = (4 + 2) * viewTimeout
)

// phase is a part of such a case. All parts are equally long.
type phase struct {
	load     bool // clients send requests
	restarts bool // an operator restarts the other replicas, which gives the faulty one new views; otherwise view changes must cease
}

// Without requests at first, views can return to the faulty replica before anything is
// ordered.
var phases = []phase{{}, {load: true, restarts: true}, {load: true, restarts: true}, {}, {load: true}}

// oneLiar is a run of such a case.
type oneLiar struct {
	*cluster
	p         *probe
	length    time.Duration // of a phase
	benched   uint64
	slowest   time.Duration // slowest request of client bench
	restarted []time.Time   // when each restarted replica was back
	note      string        // CPU time in the phases without restarts
}

func testOneLiar(ctx context.Context, c *cluster) error {
	l := &oneLiar{cluster: c, p: newProbe(c.addrs[1:]), length: c.o.duration / time.Duration(len(phases))}
	l.p.sticky = true // clients that change the replica would send their requests to all, which the faulty one prevents
	l.p.paused.Store(true)
	l.p.start(ctx)
	for i, now := range phases {
		if err := l.runPhase(ctx, now); err != nil {
			c.result.fail("phase %d of %d: %v", i+1, len(phases), err)
			break // later phases would show nothing new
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
	b, err := l.startBench(l.length, l.o.rate)
	if err != nil {
		return err
	}
	defer b.Kill()
	if err := follow(ctx); err != nil {
		return err
	}
	report, err := b.report(ctx)
	l.benched += report.Requests
	l.slowest = max(l.slowest, report.slowest())
	return err
}

// checkViewsStable checks that view changes cease, and what they cost the correct replicas.
func (l *oneLiar) checkViewsStable(ctx context.Context) error {
	before, err := l.usages()
	if err != nil {
		return err
	}
	first := min(answerLimit, l.length/2) // timeouts grow exponentially, so a later check might miss them
	if err := process.Sleep(ctx, first); err != nil {
		return err
	}
	view := l.highestView(ctx)
	if err := process.Sleep(ctx, l.length-first); err != nil {
		return err
	}
	if now := l.highestView(ctx); now != view {
		l.result.fail("views still change: %v after a restart or a pause it was view %d, and %v later view %d",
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
		if err := process.Sleep(ctx, rollingRest); err != nil {
			return err
		}
		if err := rollingRestart(ctx, l.cluster, i); err != nil {
			return err
		}
		l.restarted = append(l.restarted, time.Now())
	}
	return nil
}

// slowestAnswer returns the longest wait of the probe's requests, in all and without
// the time in which a replica was restarted. During a restart more than f replicas are
// missing, and the restarted one forgets how long it has waited.
func (l *oneLiar) slowestAnswer() (all, undisturbed time.Duration) {
	for _, a := range l.p.acks {
		since := a.asked
		for _, t := range l.restarted {
			if t.After(since) && t.Before(a.at) {
				since = t
			}
		}
		all, undisturbed = max(all, a.at.Sub(a.asked)), max(undisturbed, a.at.Sub(since))
	}
	return all, undisturbed
}

// report checks the reports of clients and replicas at the end.
func (l *oneLiar) report(ctx context.Context) error {
	longest, undisturbed := l.slowestAnswer()
	if took := max(l.slowest, undisturbed); took >= answerLimit {
		l.result.fail("a request took %v, allowed is less than %v", took.Round(time.Millisecond), answerLimit)
	}
	l.checkReplicas(ctx, l.p, l.benched)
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
