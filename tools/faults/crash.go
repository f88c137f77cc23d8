//go:build linux

package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// These constants shape the random choices of the crash case.
const (
	opsPerRound    = 2000
	crashKeys      = 4
	abandonedShare = 0.03 // This fraction of the operations is abandoned early.
	killsPerRound  = 4    // A round has at most this many kills.
	killInterval   = 300 * time.Millisecond
	// crashLimit bounds the duration of a round.
	crashLimit = 3 * time.Minute
)

// thinkTimes lists the mean pauses between a client's operations, from which each round picks one. With no
// pause, a round is over almost at once; with the longest, it takes several seconds.
var thinkTimes = []time.Duration{0, 5 * time.Millisecond, 15 * time.Millisecond, 30 * time.Millisecond}

// crash is a series of rounds in which replicas are killed at random.
type crash struct {
	c      *trial
	random *rand.Rand
	ledger *ledger

	operations, unknown int
	kills, allKilled    int           // kills counts all kills, and allKilled those that hit all four replicas.
	wait                time.Duration // wait is the longest time that any client waited.
	recoveries          []time.Duration
}

// killing records that some replicas were killed at the same time and then restarted.
type killing struct {
	replicas []int
	started  time.Time // started is when the last of them was restarted.
}

func testCrashes(ctx context.Context, c *trial) error {
	o := c.o
	r := c.result
	k := &crash{c: c, random: rand.New(rand.NewPCG(o.seed, 0)), ledger: newLedger()}
	for n := range o.rounds {
		ctx, cancel := context.WithTimeout(ctx, crashLimit)
		r.check(k.round(ctx))
		cancel()
		k.report(n + 1)
		if len(r.failures) > 0 {
			r.fail("this was round %d", n+1)
			return nil // Later rounds would show nothing new.
		}
		if (n+1)%20 == 0 && n+1 < o.rounds {
			fmt.Fprintf(os.Stderr, "crash: so far %s\n", r.note)
		}
	}
	c.checkMirror(ctx, k.ledger.entries)
	k.checkStopped(ctx)
	return nil
}

func (k *crash) report(rounds int) {
	r := k.c.result
	r.note = fmt.Sprintf("seed %d, %d rounds, %d operations (%d unknown), %d kills, longest wait of a client %.2f s",
		k.c.o.seed, rounds, k.operations, k.unknown, k.kills, k.wait.Seconds())
	if k.allKilled > 0 {
		r.note += fmt.Sprintf("; all four killed %d times", k.allKilled)
	}
	if len(k.recoveries) > 0 {
		r.note += fmt.Sprintf(", recovered after %.2f s at the median, %.2f s at most",
			cluster.Median(k.recoveries).Seconds(), slices.Max(k.recoveries).Seconds())
	}
}

// round kills replicas under load, and checks the result.
func (k *crash) round(ctx context.Context) error {
	think := thinkTimes[k.random.IntN(len(thinkTimes))]
	rec, err := k.c.startRecording(workload{
		seed:  k.random.Uint64(),
		ops:   opsPerRound,
		keys:  crashKeys,
		think: think,
		hasty: abandonedShare,
	})
	if err != nil {
		return err
	}
	kills, err := k.killReplicas(ctx, rec, think)
	if err != nil {
		return err
	}
	ops, err := rec.result(ctx)
	if err != nil {
		return err
	}
	k.count(ops, kills)
	k.c.checkRecording(ctx, k.ledger, ops)
	return nil
}

// killReplicas kills and restarts replicas at least once. It may do so again, as long as the load is still running.
func (k *crash) killReplicas(ctx context.Context, rec *recording, think time.Duration) (kills []killing, err error) {
	wait := k.upTo(100*time.Millisecond + 40*think)
	for range 1 + k.random.IntN(killsPerRound) {
		if err := cluster.Sleep(ctx, wait); err != nil {
			return nil, err
		}
		if len(kills) > 0 && rec.left.Load() <= 0 {
			break
		}
		all := k.victims()
		k.c.kill(all...)
		time.Sleep(k.upTo(500 * time.Millisecond))
		i := all[0]
		if k.random.IntN(4) == 0 {
			if err := checkData(ctx, k.c, i); err != nil {
				return nil, fmt.Errorf("check the data of replica %d after it was killed: %w", i, err)
			}
		}
		for _, i := range all {
			time.Sleep(k.upTo(100 * time.Millisecond))
			if err := start(ctx, k.c, i); err != nil {
				return nil, err
			}
		}
		kills = append(kills, killing{replicas: all, started: time.Now()})
		wait = k.upTo(killInterval) // The next kill comes before everything has recovered.
		if k.random.IntN(2) == 0 {
			wait = 2*killInterval + k.upTo(2*killInterval)
		}
	}
	return kills, nil
}

// victims chooses the replicas to kill, in random order. With a probability of one in three, it chooses all of them.
func (k *crash) victims() []int {
	n := len(k.c.Procs)
	all := k.random.Perm(n)
	if k.random.IntN(3) == 0 {
		return all
	}
	return all[:1+k.random.IntN(n-1)]
}

func (k *crash) upTo(d time.Duration) time.Duration { return time.Duration(k.random.Int64N(int64(d))) }

// count adds a round's operations and kills to the statistics.
func (k *crash) count(ops []operation, kills []killing) {
	k.operations += len(ops)
	for i := range ops {
		if !ops[i].Known {
			k.unknown++
		}
	}
	k.kills += len(kills)
	k.wait = max(k.wait, longestWait(ops))
	at := answers(ops)
	for i, s := range kills {
		if len(s.replicas) < len(k.c.Procs) {
			continue
		}
		k.allKilled++
		started := s.started.UnixNano()
		next, _ := slices.BinarySearch(at, started)
		if next == len(at) || (i+1 < len(kills) && at[next] > kills[i+1].started.UnixNano()) {
			continue // The load had ended, or the replicas were killed again before they answered.
		}
		k.recoveries = append(k.recoveries, time.Duration(at[next]-started))
	}
}

// checkStopped stops all replicas gracefully and checks their data directories.
func (k *crash) checkStopped(ctx context.Context) {
	c := k.c
	r := k.c.result
	for i := range c.Procs {
		r.check(terminate(ctx, c, i))
	}
	for i := range c.Procs {
		r.check(checkData(ctx, c, i))
		d, err := c.stored(ctx, i)
		r.check(err)
		if p := difference(d, k.ledger.entries[:min(len(d), len(k.ledger.entries))]); p != "" {
			r.fail("the directory of replica %d differs from what the replicas executed: %s", i, p)
		}
	}
}
