//go:build linux

package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

//go:embed arithmetic.star
var program []byte

var everyReplica = []int{0, 1, 2, 3}

// A step changes the cluster, which then has to go on working.
type step struct {
	what string
	do   func(context.Context) error
}

// runScenario takes a new cluster in dir through all steps.
func runScenario(ctx context.Context, processors [2]processor, dir string) error {
	hosts, err := cluster.New(ctx, cluster.Options{
		Dir: dir, Programs: processors[0].programs, App: "program", StartLimit: patience,
		// An emulated primary on a busy machine must not be taken for a faulty one.
		Settings: []string{fmt.Sprint("ckpt_interval: ", checkpointInterval), "view_change_timeout: 10"},
	})
	if err != nil {
		return err
	}
	defer hosts.Close()

	c := &mixed{Cluster: hosts, processors: processors}
	steps := []step{
		{what: "two replicas on each processor execute a program", do: c.found},
		{what: "each replica checks and continues the data of the other processor", do: c.swap},
	}

	// Each lost disk follows a restore, because an empty replica then cannot replay the batches instead.
	for i, taker := range processors {
		restorer := processors[1-i]
		steps = append(steps, step{
			what: fmt.Sprintf("%s restores a backup that %s has taken", restorer.name, taker.name),
			do:   func(ctx context.Context) error { return c.restore(ctx, taker, restorer) },
		}, step{
			what: fmt.Sprintf("an empty replica on %s fetches the state and the history", taker.name),
			do:   func(ctx context.Context) error { return c.replaceDisk(ctx, taker) },
		})
	}

	for _, s := range steps {
		began := time.Now()
		err := s.do(ctx)
		if err == nil {
			err = c.work(ctx)
		}

		// If the replicas disagree, their logs explain more than the call that has failed.
		if err = errors.Join(err, c.checkLogs()); err != nil {
			return fmt.Errorf("this step failed: %s\n%w", s.what, err)
		}
		fmt.Printf("ok  %s (%.0f s)\n", s.what, time.Since(began).Seconds())
	}
	return nil
}

// found creates the cluster, gives each replica its processor, and deploys the program.
func (c *mixed) found(ctx context.Context) error {
	if err := c.Start(ctx); err != nil {
		return err
	}
	c.killAll()
	if err := c.start(ctx, everyReplica...); err != nil {
		return err
	}

	if err := os.WriteFile(c.Path("arithmetic.star"), program, 0o644); err != nil {
		return err
	}
	_, err := c.run(ctx, c.processors[0], "pbft", "program", "propose", "arithmetic.star", "--reason", "a test")
	return err
}

// swap crashes the replicas, and restarts each on the other processor.
func (c *mixed) swap(ctx context.Context) error {
	c.killAll()
	c.swaps++

	for i := range c.processors { // The first two replicas have different processors.
		if _, err := c.run(ctx, c.own(i), "pbftd", "check", c.Data(i)); err != nil {
			return err
		}
	}
	return c.start(ctx, everyReplica...)
}

// restore replaces the cluster with one that is restored from a backup. The restore writes all four data directories,
// so two replicas load a saved state that the other processor has written.
func (c *mixed) restore(ctx context.Context, taker, restorer processor) error {
	if _, err := c.run(ctx, taker, "pbft", "backup", "--history", "state.pbft"); err != nil {
		return err
	}
	if _, err := c.run(ctx, restorer, "pbft", "backup", "verify", "state.pbft"); err != nil {
		return err
	}
	c.killAll()

	var hosts []string
	for _, i := range everyReplica {
		hosts = append(hosts, c.Endpoint(i))
	}
	dir := filepath.Join(filepath.Dir(c.Dir), "restored-by-"+restorer.name)
	_, err := c.run(ctx, restorer, "pbftd", "recover", "restore", "state.pbft", dir, "--hosts", strings.Join(hosts, ","))
	if err != nil {
		return err
	}

	c.Dir = dir
	return c.start(ctx, everyReplica...)
}

// replaceDisk restarts one of a processor's replicas without its data, and checks that it has fetched the state.
func (c *mixed) replaceDisk(ctx context.Context, on processor) error {
	i := len(c.Procs) - 1
	if c.own(i).name != on.name {
		i--
	}

	c.Procs[i].Kill()
	if err := os.RemoveAll(c.Data(i)); err != nil {
		return err
	}
	if err := c.start(ctx, i); err != nil {
		return err
	}

	transfers, err := c.Metric(ctx, i, "pbft_state_transfers_total")
	if err == nil && transfers == 0 {
		err = fmt.Errorf("replica %d has caught up without a state transfer, so the step proves nothing", i)
	}
	return err
}
