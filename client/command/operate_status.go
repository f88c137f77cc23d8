package command

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
)

// waitTimeout is the default for how long status --wait waits.
const waitTimeout = time.Minute

// statusOptions are the flags of status.
type statusOptions struct {
	json, watch, wait bool
	timeout           time.Duration
}

func (p *program) statusCommand() *cobra.Command {
	var o statusOptions
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of every replica",
		Long: `status asks every replica for its state, and prints a table. On standard error, it
describes any problems, and ends with a line that says whether the cluster is healthy.

H is the last stable checkpoint, EXECUTED and COMMITTED count batches, and PENDING
counts the requests that are waiting to be ordered. RULES and APP show the version in
force and, after the slash, the newest one that the replica supports. Each row is
one replica's own claim, which may be false.

With --watch, status repeats this every second until it is interrupted. On a host
without an administrator's key, it uses the replica's key, which needs no grant, and
shows only that replica.

With --wait, status waits until every replica is healthy: it answers, votes, is ready
for requests, is connected to the others and has caught up with them. If that takes
longer than --timeout, status fails and says which replicas are not healthy, and why.
A warning, such as that a replica has once contradicted itself, does not delay it.
With a replica's key, status waits until that replica can be restarted: it is ready
and linked to every other voter, all of them vote and have caught up, and their links
and disks would let them carry on without it. Its own disk may be low. Use this at
each step of a rolling restart.

Exit codes: 0 a quorum answered or, with --wait, the wait has succeeded; 3 with
--wait, the cluster refuses the key; 1 otherwise.`,
		Args: cli.Args(0, 0, "no arguments"),
		PreRunE: func(cmd *cobra.Command, _ []string) error {
			p.options.defaultToHostKey()
			return o.check(cmd)
		},
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error { return p.status(ctx, c, &o) }),
	}
	cmd.Flags().BoolVar(&o.json, "json", false,
		"print one line of JSON for each replica (see docs/reference/scripting.md)")
	cmd.Flags().BoolVar(&o.watch, "watch", false, "repeat every second")
	cmd.Flags().BoolVar(&o.wait, "wait", false, "wait until every replica is healthy")
	cmd.Flags().DurationVar(&o.timeout, "timeout", waitTimeout, "with --wait, give up after this `DURATION`")
	return cmd
}

func (o *statusOptions) check(cmd *cobra.Command) error {
	switch {
	case o.wait && o.watch:
		return cli.Misused(errors.New("--wait and --watch cannot be combined"))
	case !o.wait && timeoutGiven(cmd):
		return cli.Misused(errors.New("--timeout only applies together with --wait"))
	}
	return checkTimeout(o.timeout)
}

// A statusView formats a status. before is the status of the previous round, or nil.
type statusView func(s, before *pbftclient.Status) ([]byte, error)

func (p *program) status(ctx context.Context, c *cluster, o *statusOptions) error {
	client, err := c.admin()
	if err != nil {
		return err
	}

	show := statusView(func(s, before *pbftclient.Status) ([]byte, error) {
		return statusTable(s, before, c.diagnose(s).Reason), nil
	})
	if o.json {
		show = statusJSON
	}

	switch {
	case o.wait:
		return p.waitHealthy(ctx, c, o, show)
	case o.watch:
		p.noteClaims(o)
		second := time.NewTicker(time.Second)
		defer second.Stop()
		return p.watchStatus(ctx, c, second.C, show, !o.json)
	}

	s, err := client.Status(ctx)
	if err != nil {
		return err
	}
	if c.outdated() {
		return cmp.Or(p.printStatus(s, show), c.Unconfirmed)
	}

	if c.restrictToOwn(s) {
		if latest, err := c.Found.Latest(); err == nil && s.Unconfirmed == nil && !o.json {
			_ = p.refreshFile(ctx, c, latest.Config, latest.Config, false) // This only prints a note.
			p.noteOwnAddresses(c, s)
		}
		if c.diagnose(s).LeftBehind(c.ownReplica()) && !o.json {
			defer p.noteOwnProblems(s)
		}
		if waits := c.diagnose(s).OwnWaits(c.ownReplica()); waits.Kind != "" {
			s.Problems = append(s.Problems, exportProblem(waits))
			if !o.json {
				defer p.names.Notef(p.stderr, "warning: %s", waits.Text)
			}
		}
		if err := p.printStatus(s, show); err != nil {
			return err
		}
		return checkOwn(&s.Replicas[0])
	}

	p.noteClaims(o)
	if err := p.printStatus(s, show); err != nil {
		return err
	}
	if o.json { // The JSON has the problems and the verdict.
		return c.checkVoters(s)
	}
	return p.conclude(c, s)
}

// noteClaims reminds the user that the replicas' answers have not been checked.
func (p *program) noteClaims(o *statusOptions) {
	if !o.json || cli.IsTerminal(p.stderr) { // Programs may parse standard error along with the JSON.
		p.names.Notef(p.stderr, "each line is one replica's own claim")
	}
}

func (p *program) printStatus(s *pbftclient.Status, show statusView) error {
	out, err := show(s, nil)
	if err != nil {
		return err
	}
	return p.print(out)
}

// waitHealthy waits until every replica is healthy, and prints the last status even if that does not happen.
func (p *program) waitHealthy(ctx context.Context, c *cluster, o *statusOptions, show statusView) error {
	client, err := c.admin()
	if err != nil {
		return err
	}

	limited, cancel := context.WithTimeout(ctx, o.timeout)
	defer cancel()

	// A replica's key that is newer than the file is recognised only once the cluster has been asked.
	var s *pbftclient.Status
	if c.ownReplica() < 0 {
		s, err = client.WaitHealthy(limited)
	}
	if c.ownReplica() >= 0 && (s == nil || errors.Is(err, pbftclient.ErrRefused)) {
		s, err = c.awaitOwn(limited, client)
		if err == nil {
			return p.concludeOwn(c, s, o, show)
		}
		if errors.Is(err, errNotOperator) {
			s, err = client.WaitHealthy(limited)
		}
	}

	if errors.Is(err, pbftclient.ErrOutdatedConfig) {
		return cmp.Or(p.printStatus(s, show), err)
	}
	if err != nil && !errors.Is(err, pbftclient.ErrUnhealthy) {
		return refusedIfDenied(err)
	}

	if err := p.printStatus(s, show); err != nil {
		return err
	}
	if err != nil {
		return c.stillUnhealthy(s, o)
	}
	if !o.json {
		p.noteAll(c.summarise(s))
	}
	return nil
}

// checkVoters fails unless a quorum of the voters has answered.
func (c *cluster) checkVoters(s *pbftclient.Status) error {
	var answers []statusAnswer
	var answered quorum.Set
	for _, r := range s.Replicas {
		if r.Votes {
			answers = append(answers, statusAnswer{Value: r.Claim, Err: r.Err})
		}
		if r.Err == nil {
			answered = answered.With(r.Index)
		}
	}
	if c.file != nil && s.Unconfirmed == nil && c.voters().Decide(answered) {
		return nil
	}
	return checkQuorum(answers)
}

// printable turns text from a replica into a single line without control characters.
func printable(s string) string { return escape.Printable(s) }
