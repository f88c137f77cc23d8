package command

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/cluster/keys"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) retentionCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "retention [NAME] [DURATION]",
		Short: "Show or set how long a client's idempotency keys are remembered",
		Long: `retention shows how long the cluster remembers the idempotency keys of the client
NAME, or sets that to DURATION. The limit is the cluster's idempotency_retention, to
which the DURATION "default" returns. A change applies to the existing keys too.
Choose a time that is longer than any caller takes to repeat a write.

The command needs no approvals. It works with the client's own key, that of the holder
of the admin right who manages the client, or that of an administrator of the client's
organisation. Without --key and admin.pem, it uses NAME.pem. NAME defaults to the
key's own name. If clients have no keys, leave it out: all callers share one retention.`,
		Example: p.names.Example("grant shop --key-file shop.pem", "retention shop 1h"),
		Args:    cli.Args(0, 2, "a client's name, a duration, or both"),
	}
	o := defineChange(cmd)

	var op idempotency.RetentionOp
	p.runWithTimeout(cmd, 30*time.Second, "the replicas", func(ctx context.Context, c *cluster, _ []string) error {
		return p.retention(ctx, c, op, o)
	})

	checkFlags := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) (err error) {
		if op, err = parseRetentionArgs(args); err != nil {
			return cli.Misused(err)
		}
		p.options.fallBackOnKeyOf(op.Name)
		return checkFlags(cmd, args)
	}
	return cmd
}

// parseRetentionArgs returns the operation that the arguments ask for. A lone argument is a duration if it looks like
// one, so that a mistyped duration is not taken for a name.
func parseRetentionArgs(args []string) (op idempotency.RetentionOp, err error) {
	if len(args) == 0 {
		return op, nil
	}

	last := args[len(args)-1]
	op.Set = len(args) == 2 || last == "default" || strings.IndexAny(last, "0123456789") == 0
	if len(args) == 2 || !op.Set {
		op.Name = args[0]
		if request.CheckClient(op.Name) != nil || request.OwnerOf(op.Name) != op.Name {
			return op, fmt.Errorf(`%.100q is not a client's name: give the name as "pbft grants" prints it`, op.Name)
		}
	}
	if !op.Set || last == "default" {
		return op, nil
	}

	// pbft.yaml reads a bare number as seconds. Here, somebody who meant hours would lose keys within moments.
	if _, err := strconv.ParseFloat(strings.TrimSpace(last), 64); err == nil {
		return op, fmt.Errorf("a retention needs a unit, such as 90s, 30m, 1h or 7d, got %.100q", last)
	}

	var setting config.Config
	if setting.SetAgreed(rules.KeyRetentionName, last) != nil {
		return op, fmt.Errorf(`a retention must be "default", or a whole number of seconds between 1s and %s, `+
			"such as 30m, 1h or 7d, got %.100q", idempotency.DurationText(rules.MaxKeyRetention), last)
	}
	op.Own = setting.IdempotencyRetention
	return op, nil
}

// fallBackOnKeyOf uses a client's key file if there is no other key, so that a command which names the client works on
// the client's host as it does on an administrator's.
func (o *options) fallBackOnKeyOf(name string) {
	exists := func(file string) bool {
		_, err := os.Stat(file)
		return err == nil
	}

	dir := filepath.Dir(o.config)
	if file := filepath.Join(dir, name+".pem"); o.key == "" && !exists(keys.AdminFile(dir)) && exists(file) {
		o.key = file
	}
}

// retentionJSON is the output of retention with --json.
type retentionJSON struct {
	Name           string `json:"name"`
	Seconds        int64  `json:"retention_s"`
	Own            bool   `json:"own"` // Own is false if the client has the cluster's retention.
	ClusterSeconds int64  `json:"cluster_retention_s"`
	DryRun         bool   `json:"dry_run"`
	nameJSON
}

func (p *program) retention(ctx context.Context, c *cluster, op idempotency.RetentionOp, o *changeOptions) error {
	// Under earlier rules, the application would get the operation.
	switch supported, err := c.hasRules(ctx, rules.RetentionsSince); {
	case err != nil:
		return refusedIfDenied(err)
	case !supported:
		return coded{code: exitRefused, error: fmt.Errorf("a retention for each client needs rules_version %d: "+
			"raise it as docs/upgrade.md describes, or shorten %s for all clients", rules.RetentionsSince,
			rules.KeyRetentionName)}
	}

	s, err := c.retentionSession(op.Name)
	if err != nil {
		return err
	}

	// A change has to cite the retention that it replaces.
	before, _, err := orderRetention(ctx, s, idempotency.RetentionOp{Name: op.Name})
	if err != nil {
		return err
	}

	after := before
	var change nameJSON
	switch {
	case !op.Set:
	case op.Own > before.Cluster:
		return &pbftclient.RejectedError{Reason: fmt.Sprintf("%s exceeds the cluster's %s of %s: "+
			"choose a shorter retention, or have the administrators raise that setting",
			idempotency.DurationText(op.Own), rules.KeyRetentionName, idempotency.DurationText(before.Cluster))}
	case *o.dryRun:
		after.Own = op.Own
	default:
		op.Changes = before.Changes
		if op.Signature, err = c.signRetention(ctx, op); err != nil {
			return err
		}
		if after, change, err = orderRetention(ctx, s, op); err != nil {
			return err
		}
	}

	out := retentionJSON{
		Name: op.Name, Seconds: int64(after.InForce().Seconds()), Own: after.Own > 0,
		ClusterSeconds: int64(after.Cluster.Seconds()), DryRun: *o.dryRun, nameJSON: change,
	}
	if out.Name == "" && c.key != nil {
		out.Name = request.NameOf(c.name)
	}
	return p.report(*o.json, out, describeRetention(out, before, after))
}

// retentionSession returns the session in which this key orders operations on the retention of a name.
func (c *cluster) retentionSession(name string) (*pbftclient.Session, error) {
	isOwn := c.name != "" && !c.isAdmin() && (name == "" || name == c.name)
	if c.key == nil || isOwn {
		return c.session("")
	}

	// A holder of the admin right may lack the submit right, which it would need under its own name.
	return c.session(request.AdminID(request.Key(keys.Public(c.key))))
}

// signRetention returns the signature of an operation that sets a retention, or nil if clients have no keys.
func (c *cluster) signRetention(ctx context.Context, op idempotency.RetentionOp) ([]byte, error) {
	if c.key == nil {
		return nil, nil
	}
	if err := c.confirm(ctx); err != nil { // The file may not have the cluster's id.
		return nil, err
	}
	return keys.Sign(ctx, c.key, crypto.SignedBytes(c.cfg.ClusterID, idempotency.TagRetention, op.Unsigned()))
}

// orderRetention orders an operation on a retention, and returns the retention afterwards.
func orderRetention(
	ctx context.Context, s *pbftclient.Session, op idempotency.RetentionOp,
) (idempotency.Retention, nameJSON, error) {
	r, err := submitShared(ctx, s, op.Bytes())
	retention, err := retentionIn(op, &r, err)
	return retention, nameJSON{Client: s.ID(), Number: &r.Number}, err
}

// retentionIn interprets the outcome of an operation on a retention.
func retentionIn(op idempotency.RetentionOp, r *pbftclient.Result, err error) (idempotency.Retention, error) {
	switch {
	case request.Lacks(err, request.RightAdmin):
		return idempotency.Retention{}, coded{code: exitRefused, error: rules.RetentionForeign.Err(op.Name)}
	case errors.Is(err, pbftclient.ErrOutcomeUnknown):
		return idempotency.Retention{}, fmt.Errorf("%w; it is safe to run the command again", err)
	case executedAnyway(err) != nil:
		return idempotency.Retention{}, err
	case r.Gone:
		return idempotency.Retention{}, errors.New("the result is no longer kept: run the command again")
	}

	retention, ok := idempotency.ParseRetention(string(r.Value))
	if !ok {
		return retention, &pbftclient.RejectedError{Reason: strings.TrimPrefix(string(r.Value), "ERROR ")}
	}
	return retention, nil
}

func describeRetention(out retentionJSON, before, after idempotency.Retention) (text []byte) {
	verb := "are"
	if out.DryRun && after != before {
		text = append(text, "dry run: "...)
		verb = "would be"
	}
	if out.Name != "" {
		text = fmt.Appendf(text, "%s: ", printable(out.Name))
	}

	text = fmt.Appendf(text, "idempotency keys %s remembered for %s", verb, idempotency.DurationText(after.InForce()))
	if after.InForce() != before.InForce() {
		text = fmt.Appendf(text, " instead of %s", idempotency.DurationText(before.InForce()))
	}
	return append(text, '\n')
}
