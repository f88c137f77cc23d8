//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// The cases in this file check that a lasting fault costs each caller one pause, and little after that. A caller's
// limits grow with its times on the healthy cluster, and with the time that the backups grant the primary during the
// fault. Neither a slow machine nor one that becomes busy therefore fails a case.

const (
	delayDuration = 12 * time.Second
	delayLimit    = 10 * time.Minute
	// toleratedDelay is what a fault may add to every call.
	toleratedDelay = 25 * time.Millisecond
	// stallFactor is how much longer a recovery may take, as a multiple of the slowest healthy call. Backups that have
	// been held up themselves grant the primary ten times as long, and a client may then need a second witness.
	stallFactor = 24
	// allowanceFactor is the same as a multiple of the backups' allowance, which contains twice their latest stall.
	allowanceFactor = 5
	// The allowance is the replicas' own figure, so it counts only up to these bounds. Otherwise backups that tolerated
	// anything would pass. The first is what the longest stall can earn, and the second is well below a liar's delay.
	maxAllowance     = viewTimeout
	maxCallAllowance = viewTimeout / 4
	// barrierInterval is the least time between the barriers with which a backup gets past a false read floor.
	barrierInterval = 100 * time.Millisecond
)

// A delay is a fault that would keep callers waiting for as long as it lasts, unless the cluster works around it.
type delay struct {
	what    string
	lie     string
	network bool
	begin   action        // begin is applied to the primary.
	pause   time.Duration // pause is the time that the cluster's timers may cost a caller in total.
	perRead time.Duration // perRead is what they may add to every read.
}

var (
	holding = delay{
		what: "the primary holds each request for almost two seconds",
		lie:  "hold", begin: beginLie, pause: viewTimeout,
	}
	shy = delay{
		what: "the primary holds each request until the others have seen it",
		lie:  "shy", begin: beginLie, pause: viewTimeout * 3 / 4,
	}
	blockedReads = delay{
		what: "the primary answers no reads, and keeps a backup from answering",
		lie:  "reads", begin: beginLie, pause: viewTimeout,
		perRead: 4 * barrierInterval, // A read that races with writes takes several attempts, and each needs a barrier.
	}
	frozen = delay{
		what:  "the primary freezes, and its connections stay open",
		begin: freeze, pause: viewTimeout / 2,
	}
	deadLink = delay{
		what:    "the link between the primary and one backup drops everything",
		network: true, begin: breakLink, pause: viewTimeout * 3 / 4,
	}
	forgotten = delay{
		what:    "a firewall between two pairs of replicas forgets its connections",
		network: true, begin: forgetConnections, pause: 3 * viewTimeout,
	}
)

// against returns the case in which the given kinds of callers meet the fault together.
func (d delay) against(name string, kinds ...callerKind) fault {
	var names []string
	for _, kind := range kinds {
		names = append(names, kind.name)
	}

	return fault{
		name: name, what: fmt.Sprintf("%s (%s)", d.what, strings.Join(names, ", ")),
		lie: d.lie, network: d.network, duration: delayDuration, limit: delayLimit,
		bare:    len(kinds) == 1, // A caller that meets the fault alone must get no help.
		noKeys:  slices.ContainsFunc(kinds, func(k callerKind) bool { return k.noKeys }),
		ownLoad: func(ctx context.Context, c *trial) error { return d.test(ctx, c, kinds) },
	}
}

// cuePrefix begins the name of the file that tells a replica to start lying.
const cuePrefix = "lie-now-"

func beginLie(_ context.Context, c *trial, i int) error {
	c.Liars = []int{i}
	return os.WriteFile(c.Path(cuePrefix+strconv.Itoa(i)), nil, 0o600)
}

func freeze(_ context.Context, c *trial, i int) error {
	c.stopped[i] = true
	return c.Procs[i].Signal(syscall.SIGSTOP)
}

// calledBackup returns the replica that JSON callers use. It remains a backup if the primary is replaced.
func calledBackup(primary int) int { return (primary + 2) % replicas }

func breakLink(_ context.Context, c *trial, primary int) error {
	c.BreakLink(primary, calledBackup(primary))
	return nil
}

func forgetConnections(_ context.Context, c *trial, _ int) error {
	for near := range replicas / 2 {
		for far := replicas / 2; far < replicas; far++ {
			c.ForgetConnections(near, far)
		}
	}
	return nil
}

func (d delay) test(ctx context.Context, c *trial, kinds []callerKind) error {
	callers, err := c.connectCallers(ctx, kinds)
	if err != nil {
		return err
	}

	// The first calls open connections, so their times would make the limits too generous.
	backup := calledBackup(c.ahead(ctx).Primary)
	first := runCallers(ctx, callers, backup, func() bool { return false })
	began := time.Now()
	healthy := runCallers(ctx, callers, backup, func() bool { return time.Since(began) < c.o.duration/4 })

	status := c.ahead(ctx)
	if status.err != nil {
		return status.err
	}
	allowance, stop := c.watchAllowance(ctx, status.Primary)
	defer stop()
	if err := d.begin(ctx, c, status.Primary); err != nil {
		return err
	}

	// The fault must outlast the limit by far, or the case could not fail on a busy machine.
	began = time.Now()
	slowest := slices.Max(durations(slices.Concat(healthy...)))
	faulty := runCallers(ctx, callers, calledBackup(status.Primary), func() bool {
		return time.Since(began) < max(c.o.duration*3/4, 2*d.longestPause(slowest, allowance.peak(began)))
	})
	stop()

	r := c.result
	if d.lie != "" && !strings.Contains(c.Procs[status.Primary].Log(), "as this replica was told to") {
		r.fail("replica %d never told its lie, so the case has checked nothing", status.Primary)
	}
	c.checkCalls(ctx, slices.Concat(slices.Concat(first, healthy, faulty)...), 0)

	r.note = fmt.Sprintf("view %d to %d, allowance %d ms", status.View, r.view, allowance.peak(began).Milliseconds())
	for i, kind := range kinds {
		d.judge(r, kind, durations(healthy[i]), faulty[i], allowance)
	}
	return nil
}

// longestPause returns the time that a caller may lose, given its slowest healthy call and the highest allowance.
func (d delay) longestPause(slowest, allowance time.Duration) time.Duration {
	return d.pause + max(stallFactor*slowest, allowanceFactor*min(allowance, maxAllowance))
}

// judge compares one caller's calls during the fault with the sorted durations of its healthy calls. It adds up all the
// time that was lost, because a median would overlook a liar that holds back only some of the calls.
func (d delay) judge(r *result, kind callerKind, healthy []time.Duration, faulty []operation, allowance *gauge) {
	usual := 2*healthy[len(healthy)*9/10] + toleratedDelay

	var lost time.Duration
	for _, op := range faulty {
		granted := allowance.peakBetween(time.Unix(0, op.Call), time.Unix(0, op.Return))
		allowed := max(usual, min(granted, maxCallAllowance))
		if kind.reads {
			allowed += d.perRead
		}
		lost += max(time.Duration(op.Return-op.Call)-allowed, 0)
	}

	limit := d.longestPause(slices.Max(healthy), allowance.peak(time.Time{}))
	r.limit(kind.name+": beyond the time allowed for each call, it waited for a total of", lost, limit)

	took := durations(faulty)
	r.note += fmt.Sprintf("; %s %d to %d ms, pause %d ms", kind.name,
		cluster.Median(healthy).Milliseconds(), cluster.Median(took).Milliseconds(), slices.Max(took).Milliseconds())
}

// durations returns the times that operations took, in ascending order.
func durations(ops []operation) (all []time.Duration) {
	for _, op := range ops {
		all = append(all, time.Duration(op.Return-op.Call))
	}
	slices.Sort(all)
	return all
}
