//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// The cases in this file check that a lasting fault costs each caller one pause, and little after that. Each caller is
// first timed on the healthy cluster, and its limits grow with those times, so a slow machine does not fail a case.

const (
	delayDuration = 12 * time.Second
	delayLimit    = 10 * time.Minute
	// toleratedDelay is what a fault may add to every call.
	toleratedDelay = 25 * time.Millisecond
	// stallFactor is how much longer a recovery may take, as a multiple of the slowest healthy call. Backups that have
	// been held up themselves grant the primary ten times as long, and a client may then need a second witness.
	stallFactor = 24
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
		lie: d.lie, network: d.network, settings: kv, duration: delayDuration, limit: delayLimit,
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
	first := runCallers(ctx, callers, backup, 0)
	healthy := runCallers(ctx, callers, backup, c.o.duration/4)

	status := c.ahead(ctx)
	if status.err != nil {
		return status.err
	}
	if err := d.begin(ctx, c, status.Primary); err != nil {
		return err
	}

	// The fault must outlast the limit by far, or the case could not fail on a slow machine.
	length := max(c.o.duration*3/4, 2*d.longestPause(durations(slices.Concat(healthy...))))
	faulty := runCallers(ctx, callers, calledBackup(status.Primary), length)

	r := c.result
	if d.lie != "" && !strings.Contains(c.Procs[status.Primary].Log(), "as this replica was told to") {
		r.fail("replica %d never told its lie, so the case has checked nothing", status.Primary)
	}
	c.checkCalls(ctx, slices.Concat(slices.Concat(first, healthy, faulty)...))

	r.note = fmt.Sprintf("view %d to %d", status.View, r.view)
	for i, kind := range kinds {
		d.judge(r, kind, durations(healthy[i]), durations(faulty[i]))
	}
	return nil
}

func (d delay) longestPause(healthy []time.Duration) time.Duration {
	return d.pause + stallFactor*slices.Max(healthy)
}

// judge compares the sorted durations of one caller's calls before and during the fault. It adds up all the time that
// was lost, because a median would overlook a liar that holds back only some of the calls.
func (d delay) judge(r *result, kind callerKind, healthy, faulty []time.Duration) {
	allowed := 2*healthy[len(healthy)*9/10] + toleratedDelay
	if kind.reads {
		allowed += d.perRead
	}

	var lost time.Duration
	for _, took := range faulty {
		lost += max(took-allowed, 0)
	}

	what := fmt.Sprintf("%s: beyond %d ms for each call, it waited for a total of", kind.name, allowed.Milliseconds())
	r.limit(what, lost, d.longestPause(healthy))
	r.note += fmt.Sprintf("; %s %d to %d ms, pause %d ms", kind.name,
		cluster.Median(healthy).Milliseconds(), cluster.Median(faulty).Milliseconds(), slices.Max(faulty).Milliseconds())
}

// durations returns the times that operations took, in ascending order.
func durations(ops []operation) (all []time.Duration) {
	for _, op := range ops {
		all = append(all, time.Duration(op.Return-op.Call))
	}
	slices.Sort(all)
	return all
}

// runCallers returns the operations that each caller performs in the given time. Each performs at least one.
func runCallers(ctx context.Context, callers []*caller, backup int, length time.Duration) [][]operation {
	running, stop := context.WithTimeout(ctx, length)
	defer stop()

	ops := make([][]operation, len(callers))
	var wg sync.WaitGroup
	for i, c := range callers {
		wg.Go(func() {
			for more := true; more; more = cluster.Sleep(running, thinkTime) == nil {
				ops[i] = append(ops[i], c.next(ctx, backup))
			}
		})
	}

	wg.Wait()
	return ops
}

// checkCalls checks that all calls succeeded, that no read was stale, and that each write was executed exactly once.
func (c *trial) checkCalls(ctx context.Context, ops []operation) {
	r := c.result
	r.check(c.waitForAgreement(ctx))
	r.check(c.waitForHistory(ctx))

	dumps := c.dumps(ctx)
	r.failures = slices.Concat(r.failures, failures(ops), checkLinear(nil, ops), checkDumps(dumps, nil, 0),
		checkExecutedOnce(dumps[c.included()[0]], ops))
}

// checkExecutedOnce recognises writes by their text, which is unique. Their numbers would not do, because a server that
// repeated a write without a number might have given it a second one.
func checkExecutedOnce(dump []entry, ops []operation) (problems []string) {
	executions := map[string]int{}
	for _, e := range dump {
		executions[e.op]++
	}

	var wrong findings
	for _, op := range ops {
		if n := executions[strconv.Quote(op.Op)]; op.Known && !op.Read && n != 1 {
			wrong.add("%q was executed %d times", op.Op, n)
		}
	}
	return wrong.appendTo(nil, "acknowledged writes were not executed exactly once")
}
