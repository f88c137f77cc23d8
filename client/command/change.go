package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	// changeTimeout bounds the wait for a change to be ordered, and separately the wait for its epoch to begin.
	changeTimeout = time.Minute

	// lookupTimeout bounds the check that the names of new hosts resolve.
	lookupTimeout = 2 * time.Second
)

// changeOptions are the flags of the commands that change the cluster.
type changeOptions struct {
	json, dryRun       *bool
	write, force, wait bool // These exist only for changes of members, settings and programs, and for approvals.
	reason             string
}

func (o *changeOptions) writes() bool { return o.write || o.wait }

// withReason adds --reason to cmd.
func (o *changeOptions) withReason(cmd *cobra.Command) *changeOptions {
	cmd.Flags().StringVar(&o.reason, "reason", "", "a `TEXT` for the record, such as the number of a ticket")
	return o
}

// defineChange adds to cmd the flags that all changes have in common.
func defineChange(cmd *cobra.Command) *changeOptions {
	return &changeOptions{json: cli.JSONFlag(cmd), dryRun: cli.DryRunFlag(cmd)}
}

// defineMemberChange is like defineChange, for a command that may change the members or the settings.
func defineMemberChange(cmd *cobra.Command) *changeOptions {
	o := defineChange(cmd)
	cmd.Flags().BoolVar(&o.write, "write", false,
		"update the configuration file and cluster.crt if the change takes effect")
	cmd.Flags().BoolVar(&o.wait, "wait", false,
		"like --write, but wait for the other approvals and for a new replica, and complete a change of key")
	cmd.Flags().BoolVar(&o.force, "force", false,
		"go ahead if a quorum of the voters supports the change, even if others do not")
	return o
}

// changeJSON is the output of every change with --json.
type changeJSON struct {
	// Status is "done", "unchanged" if there was nothing to do, "waiting" for approvals, "rejected", "ordered" or
	// "unknown". An ordered change was accepted, but its epoch did not begin, or its program was not tried, in time.
	Status string `json:"status"`
	DryRun bool   `json:"dry_run"`
	// Changes describes each difference.
	Changes []string `json:"changes"`
	// Reason says why the rules reject the change, or why a program has not become active.
	Reason string `json:"reason,omitempty"`
	// Proposal is the proposal's id.
	Proposal string `json:"proposal,omitempty"`
	// Approvals counts the approvals so far.
	Approvals int `json:"approvals,omitempty"`
	// Needed is the number of approvals at which the proposal takes effect.
	Needed int `json:"needed,omitempty"`
	// Epoch is the epoch in which the change takes effect.
	Epoch uint64 `json:"epoch,omitempty"`
	// Replica is the index of the affected replica.
	Replica *int `json:"replica,omitempty"`
	nameJSON
	retryJSON

	// Program is set if the change deploys one. A source that is already active is rejected.
	Program *shownProgram `json:"program,omitempty"`
}

// A change is a plan that a command carries out.
type change struct {
	*pbftclient.Plan
	*changeOptions
	timeout time.Duration // timeout bounds the wait for the request to be ordered.

	// text returns the line that reports a request which has been carried out, or which was unneeded.
	text func(pbftclient.Effect) string

	// then tells the administrator what to do once the change has taken effect. It may be empty.
	then string

	program *shownProgram // program is nil unless the change proposes or approves a program.
}

// carryOut applies a change, or rehearses it in a dry run, and reports the outcome.
func (p *program) carryOut(ctx context.Context, c *cluster, x *change) error {
	client, err := c.admin()
	if err != nil {
		return err
	}
	if err := x.SetReason(x.reason); err != nil {
		return err
	}

	for _, line := range x.Changes { // An approver and a dry run see the whole description anyway.
		if strings.HasPrefix(line, "warning: ") && !*x.dryRun && !*x.json && x.Proposal == nil {
			p.names.Notef(p.stderr, "%s", printable(line))
		}
	}

	send := client.Apply
	if *x.dryRun {
		send = client.DryRun
	}
	limited, cancel := c.withTimeout(ctx, x.timeout)
	defer cancel()
	c.lastChange = nameJSON{}
	e, err := send(limited, x.Plan)
	sent := c.lastChange
	if r, ok := errors.AsType[*pbftclient.RejectedError](err); ok && x.Proposal != nil &&
		r.Reason == rules.AlreadyEnacted.With(x.Proposal.ID.String()) { // Another approval has overtaken this one.
		x.Unneeded = true
		err = nil
	}
	if err == nil && x.Unneeded && x.Program != nil { // That the proposal is enacted does not mean that its program runs.
		e, err = c.awaitActivation(ctx, x.Proposal.ID)
	}

	if w := e.Waiting; w != nil && !*x.dryRun && x.Proposal == nil {
		err = p.say(x.changeOptions, "%s", w.ID)
	}

	report := x.report(e, err)
	if w := e.Waiting; w != nil && x.wait && !*x.dryRun {
		p.names.Notef(p.stderr, "waiting with %d of %d approvals; the others approve with \"%s approve %s --wait\"",
			w.Approvals, w.Needed, p.names.Self, w.ID)
		e, err = c.awaitDecision(ctx, x, w.ID)
		report = x.report(e, err)
		report.Proposal = w.ID.String()
	}

	switch {
	case report.Status == "rejected" && *x.dryRun && x.After != nil && x.After.RulesVersion > x.Before.RulesVersion:
		err = cmp.Or(p.showChanges(x, "dry run: the cluster would refuse this. Otherwise, it would:"), err)
	case err != nil:
		err = p.howToFindOut(err)
	case *x.dryRun:
		err = p.showDryRun(x, e)
	case e.Waiting != nil:
		err = p.showWaiting(c, x, e.Waiting)
	default:
		err = p.complete(ctx, c, x, e, &report)
	}

	if *x.json && report.Status != "" {
		report.nameJSON = cmp.Or(report.nameJSON, sent)
		return cmp.Or(cli.WriteJSON(p.stdout, report), err)
	}
	return err
}

// report returns the JSON output for the outcome of a change. Its Status is empty if the request was never executed.
func (x *change) report(e pbftclient.Effect, err error) changeJSON {
	r := changeJSON{DryRun: *x.dryRun, Changes: cli.List(x.Changes), Epoch: e.Epoch}
	r.Program = x.program
	if x.Replica >= 0 {
		r.Replica = &x.Replica
	}
	if x.Proposal != nil {
		r.Proposal = x.Proposal.ID.String()
	}
	var rejected *pbftclient.RejectedError
	var unknown *pbftclient.UnknownError
	switch {
	case errors.As(err, &rejected):
		r.Status = "rejected"
		r.Reason = rejected.Reason
	case errors.As(err, &unknown):
		r.Status = "unknown"
		r.Client = unknown.Client
		r.Number = &unknown.Number
		r.retryJSON = retryJSON{Session: unknown.Session, Since: unknown.Since}
	case errors.Is(err, pbftclient.ErrOutcomeUnknown): // Only the outcome of a program's activation is unknown.
		r.Status = "ordered"
	case err != nil:
	case x.Unneeded:
		r.Status = "unchanged"
	case e.Waiting != nil:
		r.Status = "waiting"
		r.Approvals = e.Waiting.Approvals
		r.Needed = e.Waiting.Needed
		if e.Waiting.ID != (pbftclient.ProposalID{}) {
			r.Proposal = e.Waiting.ID.String()
		}
	default:
		r.Status = "done"
	}
	return r
}

// say prints a line of human-readable output. With --json it prints nothing, because standard output then holds only
// JSON.
func (p *program) say(o *changeOptions, format string, args ...any) error {
	if *o.json {
		return nil
	}
	return p.print(fmt.Appendf(nil, format+"\n", args...))
}

// showDryRun prints what a change would do.
func (p *program) showDryRun(x *change, e pbftclient.Effect) error {
	if x.Unneeded {
		return p.say(x.changeOptions, "dry run: nothing would change")
	}
	head := "dry run: the cluster would accept this. It would:"
	if w := e.Waiting; w != nil {
		head = fmt.Sprintf("dry run: the proposal would have %d of %d approvals. Once it has all of them, it would:",
			w.Approvals, w.Needed)
	}
	return p.showChanges(x, head)
}

// showChanges prints the description of a change below a heading.
func (p *program) showChanges(x *change, head string) error {
	for _, line := range x.Changes {
		head += "\n  " + printable(line)
	}
	if x.program != nil && x.Proposal == nil { // An approver has just been shown the program.
		head += "\n" + strings.TrimSuffix(x.program.changes(p.width()), "\n")
	}
	return p.say(x.changeOptions, "%s", head)
}

// showWaiting reports a proposal that needs more approvals. For the command that made the proposal, this is an error,
// and only the proposal's id goes to standard output.
func (p *program) showWaiting(c *cluster, x *change, w *pbftclient.Waiting) error {
	if x.write && x.After != nil {
		p.names.Notef(p.stderr, "--write has not changed %s; once the proposal has taken effect, run \"%s\"",
			p.options.config, p.line("member", "list", "--write"))
	}
	switch {
	case x.Proposal != nil && slices.Contains(x.Proposal.Approvals, c.publicKey()):
		return p.say(x.changeOptions, "you had already approved it; it still has %d of %d approvals", w.Approvals, w.Needed)
	case x.Proposal != nil:
		return p.say(x.changeOptions, "approved; it has %d of %d approvals now", w.Approvals, w.Needed)
	case x.then != "":
		fmt.Fprintf(p.stderr, "Once the proposal has taken effect:\n%s\n\n", x.then)
	}
	err := fmt.Errorf("nothing has changed yet: this is proposal %s, "+
		"which has %d of %d approvals\nthe other administrators can read it with \"%s proposals %[1]s\", "+
		"and approve it with \"%[4]s approve %[1]s\"", w.ID, w.Approvals, w.Needed, p.names.Self)
	return coded{error: err, code: exitProposed}
}

// complete reports a request that the cluster has accepted. For a change of members or settings, it then waits for the
// new epoch and updates the configuration file.
func (p *program) complete(ctx context.Context, c *cluster, x *change, e pbftclient.Effect, report *changeJSON) error {
	if err := p.say(x.changeOptions, "%s", printable(x.text(e))); err != nil {
		return err
	}
	if x.Unneeded && x.writes() {
		if err := c.confirm(ctx); err != nil { // The members may have been read just before the change.
			return err
		}
		latest, err := c.Found.Latest()
		if err == nil && (latest.Pending || founding.Owners(latest.Config).Has(rules.Leaving)) {
			err = c.awaitEpoch(ctx, latest.Epoch)
		}
		if err != nil {
			return err
		}
		return p.renewFiles(ctx, c, founding.Final(latest.Config), latest.Config, x.changeOptions)
	}
	if x.After == nil || e.Epoch == 0 {
		return nil
	}
	if err := c.awaitEpoch(ctx, e.Epoch); err != nil {
		report.Status = "ordered"
		return err
	}
	now := x.After
	if latest, err := c.Found.Latest(); err == nil && latest.Epoch >= e.Epoch {
		now = latest.Config // This includes any changes that others have made since.
	}
	if x.then != "" && *x.json {
		fmt.Fprintln(p.stderr, x.then)
	} else if x.then != "" {
		fmt.Fprintln(p.stdout, x.then)
	}
	if x.Before != nil && retiresKey(x.Before, x.After) {
		defer p.noteWhoNeedsFiles()
	}
	if err := p.renewFiles(ctx, c, now, x.Before, x.changeOptions); err != nil {
		return fmt.Errorf("the change is in effect, but the file was not updated: %w", err)
	}
	return nil
}

// awaitEpoch waits until a quorum has entered the given epoch or a later one.
func (c *cluster) awaitEpoch(ctx context.Context, epoch uint64) error {
	client, err := c.admin()
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, changeTimeout)
	defer cancel()
	switch err := client.AwaitEpoch(limited, epoch); {
	case err != nil && ctx.Err() != nil:
		return fmt.Errorf("%w; the change has been ordered, and will still take effect", context.Cause(ctx))
	case err != nil && limited.Err() != nil:
		return fmt.Errorf("the change has been ordered, but has not taken effect within %v; "+
			"\"pbft status\" shows which replicas are holding it up", changeTimeout)
	default:
		return err
	}
}

// warnUnknownHosts warns about each new host name that does not resolve. This is not an error, because the replicas may
// be able to resolve names that this host cannot.
func (p *program) warnUnknownHosts(ctx context.Context, x *pbftclient.Plan) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for _, n := range x.After.Nodes {
		known := slices.ContainsFunc(x.Before.Nodes, func(o config.Node) bool { return o.Host == n.Host })
		if n.Removed || known {
			continue
		}
		if _, err := net.DefaultResolver.LookupHost(ctx, n.Host); err != nil {
			p.names.Notef(p.stderr, "warning: the name %s does not resolve on this host; if it is wrong, "+
				"correct it with \"member move\"", n.Host)
		}
	}
}
