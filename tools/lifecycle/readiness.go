//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// This file checks that a cluster either answers a write, or admits that it does not. The writes are too small to earn
// the grace for slow links, and too few to fill the state or the table of idempotency keys, so nothing excuses it.

const (
	// patientTimeouts is the number of view_change_timeouts for which a ready replica may leave work waiting.
	patientTimeouts = 5
	// defaultTimeout is the view_change_timeout of a file that sets none.
	defaultTimeout = 2 * time.Second
	// watchDelay is the time that a client gets to repeat its request. A replica need not watch it before that.
	watchDelay = 5 * time.Second
)

// A debt tracks for how long a replica has been seen with work, while it executed nothing.
type debt struct {
	executed int
	since    time.Time // since is zero if the replica had no work.
}

// update takes a status that was asked for at one time, and arrived at another. It returns the least that the debt can
// have lasted when the question was asked, however slow the machine is.
func (d *debt) update(status *cluster.Status, asked, arrived time.Time) time.Duration {
	switch {
	case status.Pending == 0 && status.LastCommitted <= status.LastExecuted:
		*d = debt{}
	case d.since.IsZero() || status.LastExecuted != d.executed:
		*d = debt{executed: status.LastExecuted, since: arrived}
	default:
		return asked.Sub(d.since)
	}
	return 0
}

// A probe asks one replica whether it is ready, as a load balancer would. It shares nothing with the run that changes,
// so it can work while another goroutine drives the run.
type probe struct {
	cluster *cluster.Cluster
	index   int
	from    cluster.Caller
	limit   time.Duration

	debt    debt
	refusal error // refusal is the replica's last reason for being unready.
}

func (r *run) newProbe(m *model, i int) (*probe, error) {
	f, err := cluster.ReadConfig(r.hostFile(m, i))
	if err != nil {
		return nil, err
	}

	timeout := defaultTimeout
	if value, ok := f["view_change_timeout"]; ok {
		seconds, err := strconv.ParseFloat(fmt.Sprint(value), 64)
		if err != nil {
			return nil, fmt.Errorf("the view_change_timeout of replica %d: %w", i, err)
		}
		timeout = time.Duration(seconds * float64(time.Second))
	}

	from := r.callerOf(m.members[i], m.admin())
	return &probe{cluster: r.cluster, index: i, from: from, limit: patientTimeouts * timeout}, nil
}

// check returns an error if the replica is ready although it has owed work for too long.
func (p *probe) check(ctx context.Context) error {
	asked := time.Now()
	unready := p.cluster.Call(ctx, p.from, "/readyz", nil, new(string))
	if refusal, ok := errors.AsType[*cluster.HTTPError](unready); ok {
		p.refusal = fmt.Errorf("replica %d was not ready: %w", p.index, refusal)
	}

	// The status comes second, or the replica could have caught up just before it said that it was ready.
	var status cluster.Status
	answered := p.cluster.Call(ctx, p.from, "/v1/status", nil, &status) == nil
	if !answered {
		return nil
	}

	owed := p.debt.update(&status, asked, time.Now())
	if unready != nil || owed <= p.limit+watchDelay {
		return nil
	}
	return fmt.Errorf("the write gets no answer, and replica %d has executed nothing for %v, yet it is ready, "+
		"although its limit is %v (executed %d, committed %d, pending %d)",
		p.index, owed.Round(time.Second), p.limit, status.LastExecuted, status.LastCommitted, status.Pending)
}

// watchReadiness calls write, which must succeed. It ends the run early if a replica stays ready for longer than it may
// while that write is waiting.
func (r *run) watchReadiness(ctx context.Context, m *model, write func() error) error {
	var probes []*probe
	for _, i := range r.running(m) {
		p, err := r.newProbe(m, i)
		if err != nil {
			return err
		}
		probes = append(probes, p)
	}

	ctx, stop := context.WithCancel(ctx)
	var watching sync.WaitGroup
	for _, p := range probes {
		watching.Go(func() {
			for cluster.Sleep(ctx, pollInterval) == nil {
				if err := p.check(ctx); err != nil {
					r.abort(err)
				}
			}
		})
	}

	err := write()
	stop()
	watching.Wait()
	if err == nil {
		return nil
	}

	for _, p := range probes {
		err = errors.Join(err, p.refusal)
	}
	return err
}

// checkService checks that the cluster answers a write after a step.
func (r *run) checkService(ctx context.Context, s *step) error {
	return r.watchReadiness(ctx, s.after, func() error { return r.submit(ctx, s.after, s.checkFile, commandClient) })
}
