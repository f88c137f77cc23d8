package command

import (
	"bufio"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/wire"
)

const dumpHelp = `dump prints, in order, every executed request that f+1 replicas still hold and agree
on. The format is that of the original server: [[[client, number], "data"], …].
Client ids that are not numbers are printed as strings, and data that is not UTF-8
as {"base64": "…"}. Replicas that contradict the others are reported on standard error.

The command fails if batches are missing, or if no quorum confirms where the history
ends, although it still prints the part that f+1 replicas confirm. To read what is left
at one replica, trust it with --replica. Its output is then unchecked.

With --json, --follow, --events or --from, it prints one JSON object per line instead.
These lines include the results, and show only what f+1 replicas confirm. To resume,
pass the last line's "resume" to --from, which fails if a restore or a seal has since
dropped that line's batch. A plain position such as 12.3 is refused once a restore or
a seal may have used it again. docs/feeds.md describes the format.

Exit codes: 0 done; 1 the array lacks batches, too few replicas confirm the history,
or --from belongs to another history.`

func (p *program) dumpCommand() *cobra.Command {
	var f dumpFlags
	cmd := &cobra.Command{
		Use:     "dump",
		Short:   "Print or follow the executed requests, as JSON",
		Long:    dumpHelp,
		Example: p.names.Example("dump --json"),
		Args:    cli.Args(0, 0, "no arguments"),
	}
	cmd.Flags().IntVar(&f.replica, "replica", 0,
		"ask only the replica with this `INDEX`, and trust its answer (default: compare all voters)")
	cmd.Flags().BoolVarP(&f.follow, "follow", "f", false, "at the end, keep printing new entries until interrupted")
	cmd.Flags().BoolVar(&f.events, "events", false, "print the application's events instead of the requests")
	cmd.Flags().StringVar(&f.topic, "topic", "", "with --events, print only those whose topics begin with `PREFIX`")
	cmd.Flags().StringVar(&f.from, "from", "",
		"start at this `POSITION`: a line's resume, 12, 12.3, or \"now\" for new entries only (default: the beginning)")
	f.json = cli.JSONFlag(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		f.oneReplica = cmd.Flags().Changed("replica")
		if !f.printsLines() {
			return p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
				return p.printDump(ctx, c, &f)
			})(cmd, args)
		}
		kind, from, err := f.feed()
		if err != nil {
			return err
		}
		return p.withCluster(func(ctx context.Context, c *cluster, _ []string) error {
			return p.printFeed(ctx, c, kind, from, &f)
		})(cmd, args)
	}
	return cmd
}

// printDump prints the history in the format of the original program.
func (p *program) printDump(ctx context.Context, c *cluster, f *dumpFlags) error {
	if f.replica < 0 || f.replica >= c.n() {
		return cli.Misused(fmt.Errorf("--replica is %d, but must be between 0 and %d", f.replica, c.n()-1))
	}
	if !f.oneReplica {
		return p.printHistory(ctx, c, c.voters())
	}
	p.names.Notef(p.stderr, "this is the claim of replica %d alone; without --replica, f+1 replicas must agree",
		f.replica)
	return p.printHistory(ctx, c, quorum.NewVoters(f.replica))
}

// A dumper prints a history.
type dumper struct {
	p     *program
	c     *cluster
	out   *bufio.Writer
	line  []byte
	begun bool // begun is set once the opening bracket has been written.
	gaps  bool // gaps is set once batches have been left out.
}

// printHistory prints the history that the given replicas vouch for.
func (p *program) printHistory(ctx context.Context, c *cluster, voters quorum.Voters) error {
	d := &dumper{p: p, c: c, out: bufio.NewWriterSize(p.stdout, 64<<10)}
	reader := clusterview.DumpReader{Voters: voters, Fetch: d.fetch, Batch: d.printBatch, Gap: d.noteGap}
	report, err := reader.Read(ctx, 1)
	for i := range report.Liars.All() {
		p.names.Notef(p.stderr, "warning: replica %d at %s is faulty: its history contradicts that of the others",
			i, c.addrs[i])
	}
	if err != nil && !errors.Is(err, clusterview.ErrDumpCutShort) {
		return err
	}

	if d.begun {
		_, _ = d.out.WriteString("]\n") // Flush returns any error.
	} else if report.Complete {
		_, _ = d.out.WriteString("[]\n")
	}
	if err := d.out.Flush(); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}

	if !report.Complete {
		d.pointTo(report.Ahead)
		return d.cutShort(&report)
	}
	if d.gaps { // The array cannot mark them, so a script would take it for the whole history.
		return errors.New("the dump is incomplete; with --json, the output marks the gaps instead")
	}
	return nil
}

func (d *dumper) fetch(ctx context.Context, i int, from uint64) (*pbftv1.DumpResponse, error) {
	ask := func(ctx context.Context, g grpc.ClientConnInterface) (*pbftv1.DumpResponse, error) {
		return pbftv1.NewAdminServiceClient(g).Dump(ctx, &pbftv1.DumpRequest{From: from})
	}
	return clusterview.AskOne(ctx, &d.c.View, i, ask)
}

func (d *dumper) printBatch(requests []*pbftv1.DumpEntry) error {
	d.line = d.line[:0]
	for _, e := range requests {
		separator := ", "
		if !d.begun {
			separator = "["
			d.begun = true
		}
		d.line = wire.AppendDumpEntry(append(d.line, separator...), e.GetClient(), e.GetNumber(), e.GetOp())
	}
	if _, err := d.out.Write(cli.ForOutput(d.p.stdout, d.line)); err != nil {
		return fmt.Errorf("standard output: %w", err)
	}
	return nil
}

func (d *dumper) noteGap(gap clusterview.DumpGap) error {
	d.gaps = true
	d.pointTo(gap.Holders)
	d.p.names.Notef(d.p.stderr, "batches %d to %d are missing", gap.First, gap.Last)
	return nil
}

// pointTo tells the user how to get the batches that were omitted because too few replicas claim to have them.
func (d *dumper) pointTo(claimants quorum.Set) {
	for i := range claimants.All() {
		d.p.names.Notef(d.p.stderr, "replica %d claims to have batches that too few others confirm; \"%s\" prints them",
			i, d.p.line("dump", "--replica", i))
	}
}

// cutShort returns the error for a dump that may lack the batches from report.Next on.
func (d *dumper) cutShort(report *clusterview.DumpReport) error {
	var errs []error
	var denials quorum.Tally[string]
	var reasons quorum.Reasons
	for _, f := range report.Failures {
		if errors.Is(f.Err, clusterview.ErrDenied) && d.c.voters().Vouch(denials.Add(f.Replica, f.Err.Error())) {
			errs = []error{f.Err}
			break
		}
		reasons.AddError(f.Replica, d.c.addrs[f.Replica], f.Err)
	}
	if errs == nil && len(report.Failures) > 0 {
		errs = []error{reasons.Err()}
	}

	if report.Next > 1 || report.Ahead|report.Behind != 0 {
		errs = append(errs, fmt.Errorf("no quorum confirms the end of the history, so batches from %d on may be missing",
			report.Next))
	}
	return errors.Join(errs...)
}
