package pbft

import (
	"bufio"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/agree"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/history"
	"github.com/pbft-go/pbft/wire"
)

func (p *program) dumpCommand() *cobra.Command {
	var replica int
	cmd := &cobra.Command{
		Use:   "dump",
		Short: "Print what was ordered, as one line of JSON",
		Long: `dump prints every executed request that f+1 replicas still hold and agree on, in
order, as the original program wrote its dump files: [[[client, number], "data"], …].
Client ids that are not numbers are strings; data that is not UTF-8 is
{"base64": "…"}. Standard error names the batches that are missing, and the
replicas that contradict the others.

With --replica it prints one replica's claim instead, which nobody has checked.

Exit codes: 0 done, 1 too few replicas answer, so the newest batches are missing.`,
		Args: cli.Args(0, 0, "no argument"),
	}
	cmd.Flags().IntVar(&replica, "replica", 0, "the only replica to ask and believe, `INDEX` from 0 (default: compare all voters)")
	cmd.RunE = p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
		if replica < 0 || replica >= c.n() {
			return cli.Misused(fmt.Errorf("--replica is %d, there are replicas 0 to %d", replica, c.n()-1))
		}
		if !cmd.Flags().Changed("replica") {
			return p.printHistory(ctx, c, c.voters())
		}
		p.names.Notef(p.stderr, "this is the claim of replica %d alone; without --replica, f+1 replicas must agree",
			replica)
		return p.printHistory(ctx, c, agree.NewVoters(replica))
	})
	return cmd
}

// printHistory prints the history that the given replicas vouch for.
func (p *program) printHistory(ctx context.Context, c *cluster, voters agree.Voters) error {
	out := bufio.NewWriterSize(p.stdout, 64<<10)
	line, separator := []byte(nil), "["
	r := history.Reader{
		Voters: voters,
		Fetch: func(ctx context.Context, i int, from uint64) (*pbftv1.DumpResponse, error) {
			return askOne(ctx, c, i, func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.DumpResponse, error) {
				return pbftv1.NewAdminServiceClient(g).Dump(ctx, &pbftv1.DumpRequest{From: from})
			})
		},
		Batch: func(requests []*pbftv1.DumpEntry) error {
			line = line[:0]
			for _, e := range requests {
				line, separator = wire.AppendDumpEntry(append(line, separator...), e.GetClient(), e.GetNumber(), e.GetOp()), ", "
			}
			if _, err := out.Write(cli.ForOutput(p.stdout, line)); err != nil {
				return fmt.Errorf("standard output: %w", err)
			}
			return nil
		},
		Gap: func(gap history.Gap) error {
			for i := range gap.Holders.All() {
				p.names.Notef(p.stderr, "\"%s\" prints what that replica claims of the following",
					p.line("dump", "--replica", i))
			}
			p.names.Notef(p.stderr, "batches %d to %d are missing", gap.First, gap.Last)
			return nil
		},
	}
	report, err := r.Read(ctx, 1)
	if err != nil && !errors.Is(err, history.ErrCutShort) {
		return err
	}
	if separator == "[" && err == nil {
		_, _ = out.WriteString("[") // Flush returns the error
	}
	if separator != "[" || err == nil {
		_, _ = out.WriteString("]\n")
	}
	if err := out.Flush(); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return p.judgeHistory(c, voters, &report, err != nil)
}

// judgeHistory says what the user must know about a history that was printed.
func (p *program) judgeHistory(c *cluster, voters agree.Voters, report *history.Report, cutShort bool) error {
	for i := range report.Liars.All() {
		p.names.Notef(p.stderr, "warning: replica %d at %s is faulty: its history contradicts that of the others",
			i, c.addrs[i])
	}
	if report.Complete {
		return nil
	}
	if !cutShort {
		p.names.Notef(p.stderr, "warning: fewer than a quorum answer, so there may be batches from %d on", report.Next)
		return nil
	}
	var errs []error
	if voters.Len() > 1 {
		errs = append(errs, fmt.Errorf("no %d replicas agree on what comes next; --replica prints the claim of a single one",
			voters.Witnesses()))
	}
	for _, f := range report.Failures {
		errs = append(errs, fmt.Errorf("replica %d at %s: %w", f.Replica, c.addrs[f.Replica], f.Err))
	}
	if report.Next > 1 || len(report.Failures) == 0 {
		errs = append(errs, fmt.Errorf("batches from %d on are missing", report.Next))
	}
	return errors.Join(errs...)
}
