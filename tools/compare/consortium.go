//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// accounts is the number of accounts at each bank.
const accounts = 200

// A bank is a client of the ledger program that pays into the accounts of another bank.
type bank struct {
	name     string
	inFlight int
	pause    time.Duration // pause is the time between an answer and the next transfer.
}

var banks = []bank{
	{name: "busy", inFlight: 1000},
	{name: "light", inFlight: 1, pause: 100 * time.Millisecond},
	{name: "large", inFlight: 100},
	{name: "small", inFlight: 10},
}

// A mix is a load in which the first few banks take part, with its figures in each round.
type mix struct {
	Name   string                `json:"name"`
	Banks  map[string][]*figures `json:"banks"`
	Total  []*figures            `json:"total"`
	active int                   // active is the number of banks that take part.
}

// mixesNamed returns the mixes whose name contains text.
func mixesNamed(text string) []*mix {
	all := []*mix{
		{Name: "consortium, 1 bank", active: 1, Banks: map[string][]*figures{}},
		{Name: "consortium, 2 banks", active: 2, Banks: map[string][]*figures{}},
		{Name: "consortium, 4 banks", active: 4, Banks: map[string][]*figures{}},
	}
	return slices.DeleteFunc(all, func(m *mix) bool { return !strings.Contains(m.Name, text) })
}

// measureConsortium measures the selected mixes on one cluster. Their order is reversed after every round.
func (o *options) measureConsortium(ctx context.Context, dir string) ([]*mix, error) {
	mixes := mixesNamed(o.only)
	if len(mixes) == 0 {
		return nil, nil
	}
	if !o.tls {
		progress("consortium: skipped, because programs need keys")
		return nil, nil
	}

	ctx, disconnect := context.WithCancel(ctx)
	defer disconnect()
	c, err := o.newCluster(ctx, filepath.Join(dir, "consortium"), "program")
	if err != nil {
		return nil, err
	}
	defer c.Close()

	transfers, err := startLedger(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("consortium: %w", err)
	}

	order := slices.Clone(mixes)
	for round := range o.rounds {
		for _, m := range order {
			if err := m.measure(ctx, c, load{Seed: round, Warmup: o.warmup, Duration: o.duration}, transfers); err != nil {
				return nil, fmt.Errorf("%s: %w", m.Name, err)
			}
			progress("round %d of %d, %s: %.0f/s", round+1, o.rounds, m.Name, m.Total[round].Throughput)
		}
		slices.Reverse(order)
	}
	return mixes, nil
}

// startLedger starts the replicas with the example ledger, and returns a caller for each bank.
func startLedger(ctx context.Context, c *cluster.Cluster) ([]caller, error) {
	source, err := filepath.Abs("../../examples/programs/ledger.star") // The tool runs in its own directory.
	if err != nil {
		return nil, err
	}
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	if _, err := c.Run(ctx, "pbft", "program", "propose", source); err != nil {
		return nil, err
	}

	transfers := make([]caller, len(banks))
	for i, b := range banks {
		payee := banks[(i+1)%len(banks)]
		if transfers[i], err = b.open(ctx, c, payee.name); err != nil {
			return nil, err
		}
	}
	return transfers, nil
}

// open grants the bank a key and fills its accounts. It returns a caller that makes one transfer to the bank payee, and
// stays connected until ctx ends.
func (b bank) open(ctx context.Context, c *cluster.Cluster, payee string) (caller, error) {
	if err := c.Grant(ctx, b.name); err != nil {
		return nil, err
	}
	client, err := connectMember(c.Dir, b.name)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = client.Close() })

	submit := func(ctx context.Context, format string, args ...any) error {
		result, err := client.Submit(ctx, fmt.Appendf(nil, format, args...))
		if err == nil && string(result.Value) != "OK" {
			return fmt.Errorf("the ledger answered %q", result.Value)
		}
		return err
	}
	transfer := func(ctx context.Context, _, _ string) error {
		return submit(ctx, "transfer %s/%d %s/%d 500", b.name, rand.IntN(accounts), payee, rand.IntN(accounts))
	}

	return transfer, prepareAll(accounts, func(i int) error {
		if err := submit(ctx, "open %s/%d", b.name, i); err != nil {
			return err
		}
		return submit(ctx, "deposit %s/%d 1000000000", b.name, i)
	})
}

// measure runs one round of the mix.
func (m *mix) measure(ctx context.Context, c *cluster.Cluster, l load, transfers []caller) error {
	t, err := replicasTarget(ctx, c)
	if err != nil {
		return err
	}

	workers := make([][]*worker, m.active)
	for i := range workers {
		for j := range banks[i].inFlight {
			w := newWorker(transfers[i], shape{}, l.Seed, j)
			w.pause = banks[i].pause
			workers[i] = append(workers[i], w)
		}
	}

	all := slices.Concat(workers...)
	used, err := (&targetLoad{load: l, target: *t}).drive(ctx, all)
	if err != nil {
		return err
	}

	for i, own := range workers {
		m.Banks[banks[i].name] = append(m.Banks[banks[i].name], summarize(own, usage{elapsed: used.elapsed}))
	}
	total := summarize(all, used)
	m.Total = append(m.Total, total)
	return total.Failure()
}

// printMixes prints the medians of each bank, and the primary's CPU time per transfer of the whole mix.
func printMixes(out io.Writer, mixes []*mix) error {
	if len(mixes) == 0 {
		return nil
	}

	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nLOAD\tPRIMARY, µs\tBANK\tIN FLIGHT\tTRANSFERS/S\tP50, ms\tP99, ms")
	for _, m := range mixes {
		heading := fmt.Sprintf("%s\t%.1f", m.Name, mediansOf(m.Total).Primary)
		for _, b := range banks[:m.active] {
			f := mediansOf(m.Banks[b.name])
			fmt.Fprintf(w, "%s\t%s\t%d\t%.0f\t%.1f\t%.1f\n", heading, b.name, b.inFlight, f.Throughput, f.P50/1000, f.P99/1000)
			heading = "\t"
		}
	}
	return w.Flush()
}
