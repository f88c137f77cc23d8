//go:build linux

package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

var locks = fault{
	name: "locks", what: "four kinds of holders share a lock while primaries and holders fail, and through an outage",
	bare: true, programs: holderFixtures, limit: 15 * time.Minute, ownLoad: testLocks,
}

var backdatedLocks = fault{
	name: "locks-backdated", what: "the primary backdates the last renewal of each kind of holder",
	bare: true, programs: holderFixtures, lie: "backdate", liars: []int{0}, limit: 10 * time.Minute,
	ownLoad: testBackdatedLocks,
}

// A contest is a cluster with holders that compete for one lock.
type contest struct {
	*trial
	holders []*holder
}

func testLocks(ctx context.Context, t *trial) error {
	c := &contest{trial: t}
	defer killHolders(&c.holders)
	for _, kind := range holderKinds {
		h, err := c.startHolder(ctx, kind, kind, "lock")
		if err != nil {
			return err
		}
		c.holders = append(c.holders, h)
	}

	for i, h := range c.holders {
		fail := []action{kill, lapse, restart}
		if i%2 == 1 {
			fail = []action{send(syscall.SIGSTOP), lapse, send(syscall.SIGCONT), catchUp}
		}
		if err := c.failPrimary(ctx, h, fail); err != nil {
			return err
		}
		if err := c.freezeHolder(ctx, h); err != nil {
			return err
		}
	}
	if err := c.failAll(ctx, c.holders[0]); err != nil {
		return err
	}

	// Every holder must have come through.
	since := time.Now()
	for _, h := range c.holders {
		if _, err := awaitTenure(ctx, since, h); err != nil {
			return err
		}
	}

	all := tenures(c.holders...)
	c.result.failures = append(c.result.failures, checkTenures(all)...)
	c.result.note = fmt.Sprintf("%d tenures, up to the fencing number %d", len(all), all[len(all)-1].fence)
	return nil
}

// lapse waits for longer than a holder would keep its lock without a renewal.
func lapse(ctx context.Context, _ *trial, _ int) error {
	return cluster.Sleep(ctx, lockSafeTime+time.Second)
}

// failPrimary applies steps to the primary while a holder keeps the lock.
func (c *contest) failPrimary(ctx context.Context, h *holder, steps []action) error {
	letGo, err := c.keep(ctx, h)
	if err != nil {
		return err
	}
	defer letGo()

	s := c.ahead(ctx)
	if s.err != nil {
		return s.err
	}
	return c.apply(ctx, s.Primary, steps...)
}

// freezeHolder suspends a holder that has the lock, and resumes it while another one has it.
func (c *contest) freezeHolder(ctx context.Context, h *holder) error {
	letGo, err := c.keep(ctx, h)
	if err != nil {
		return err
	}
	defer letGo()

	h.signal(syscall.SIGSTOP)
	others := slices.DeleteFunc(slices.Clone(c.holders), func(other *holder) bool { return other == h })
	if _, err := awaitTenure(ctx, time.Now(), others...); err != nil {
		return err
	}

	// It still wants to keep the lock, so only its check can tell it otherwise.
	h.signal(syscall.SIGCONT)
	return cluster.Sleep(ctx, time.Second)
}

// failAll kills all replicas while a holder keeps the lock, and starts them again once that is overdue.
func (c *contest) failAll(ctx context.Context, h *holder) error {
	letGo, err := c.keep(ctx, h)
	if err != nil {
		return err
	}
	defer letGo()

	all := c.included()
	c.kill(all...)
	if err := cluster.Sleep(ctx, lockTTL); err != nil {
		return err
	}

	since := time.Now()
	for _, i := range all {
		if err := start(ctx, c.trial, i); err != nil {
			return err
		}
	}
	_, err = awaitTenure(ctx, since, c.holders...)
	return err
}

// testBackdatedLocks gives each kind of holder a lock and a rival of its own. While the primary backdates its batches,
// the holders lose their grants, and so cannot renew. The primary then returns to the present.
func testBackdatedLocks(ctx context.Context, c *trial) error {
	var all []*holder
	defer killHolders(&all)

	type pair struct{ victim, rival *holder }
	var pairs []pair
	for _, kind := range holderKinds {
		victim, err := c.startHolder(ctx, kind, kind, "lock/"+kind)
		if err != nil {
			return err
		}
		all = append(all, victim)
		if _, err := c.keep(ctx, victim); err != nil {
			return err
		}

		rival, err := c.startHolder(ctx, holderKinds[0], "rival-of-"+kind, "lock/"+kind)
		if err != nil {
			return err
		}
		all = append(all, rival)
		pairs = append(pairs, pair{victim: victim, rival: rival})
	}

	// The agreed time never goes back, so it has to stand still for a while before a renewal can be backdated in full.
	cue := c.Path("backdate")
	if err := os.WriteFile(cue, nil, 0o644); err != nil {
		return err
	}
	if err := cluster.Sleep(ctx, lockTTL*2/3); err != nil {
		return err
	}

	revoked := map[*holder]time.Time{}
	for _, p := range pairs {
		if _, err := c.Run(ctx, "pbft", "revoke", p.victim.name); err != nil {
			return err
		}
		revoked[p.victim] = time.Now()
	}
	if err := os.Remove(cue); err != nil {
		return err
	}

	c.result.note = "from the end of the renewals to the next holder:"
	for _, p := range pairs {
		next, err := awaitTenure(ctx, revoked[p.victim], p.rival)
		if err != nil {
			return err
		}

		// An honest primary would have kept the key for all but the time between two renewals.
		took := next.start.Sub(revoked[p.victim])
		c.result.limit("the lie has failed: the lock of "+p.victim.name+" lasted", took, lockTTL-lockSafeTime/2)
		c.result.note += fmt.Sprintf(" %.1f s", took.Seconds())
	}

	for _, p := range pairs {
		c.result.failures = append(c.result.failures, checkTenures(tenures(p.victim, p.rival))...)
	}
	return nil
}
