package command

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) auditCommand() *cobra.Command {
	var after, limit uint64
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "audit",
		Short: "List every act that has changed who may do what",
		Long: `audit lists the founding, all grants and revocations, all changes of the members, the
administrators, the spaces, the program and the settings, and all seals and restores,
oldest first. It shows who acted, who approved, when, and the values before and after
(see docs/audit.md).

Every act is confirmed by f+1 replicas, and a quorum confirms that none is missing from
the end. It needs the read right.`,
		Args: cli.Args(0, 0, "no arguments"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, _ []string) error {
			return refusedIfDenied(p.listActs(ctx, c, after, limit, asJSON))
		}),
	}
	cmd.Flags().Uint64Var(&after, "after", 0, "list only the acts after this `number`")
	cmd.Flags().Uint64Var(&limit, "limit", 0, "list at most this `number` of acts (default: all)")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON (see docs/audit.md)")
	return cmd
}

func (p *program) listActs(ctx context.Context, c *cluster, after, limit uint64, asJSON bool) error {
	if err := c.confirm(ctx); err != nil {
		if c.Found.Refused {
			return coded{error: err, code: exitRefused}
		}
		return err
	}
	client, err := c.admin()
	if err != nil {
		return err
	}
	all := []pbftclient.Act{}
	for a, err := range client.Audit(ctx, after) {
		if err == nil && !asJSON {
			err = p.print([]byte(actText(&a)))
		} else {
			all = append(all, a)
		}
		if err != nil {
			return err
		}
		if a.Serial-after == limit {
			break
		}
	}
	return p.report(asJSON, all, nil)
}

// actHeadings holds the heading of each kind of act. The client's name follows it, if there is one.
var actHeadings = map[string]string{
	request.ActFounding: "the founding of the cluster; the trail is complete from here on",
	request.ActStart:    "the settings when the trail began; it is complete only from here on",
	request.ActPresent:  "the present settings; the trail is incomplete until rules_version is raised to 3",
	request.ActStanding: "the grant in force for",
	request.ActGrant:    "a grant to",
	request.ActRevoke:   "the revocation of",
	request.ActChange:   "a change of the members or settings",
	request.ActSpace:    "a change of a space",
	request.ActJoin:     "a new replica gets its vote",
	request.ActSeal:     "a seal by the operators of a quorum of the replicas",
	request.ActRestore:  "a restore by the operators of a quorum of the replicas; acts after the backup are lost",

	request.ActProgram:    "the approval of a program",
	request.ActActivation: "the outcome of a deployment",
}

// actText returns an act as a paragraph.
func actText(a *pbftclient.Act) string {
	heading := fmt.Sprint("act ", a.Serial)
	if !a.Time.IsZero() {
		heading += " at " + a.Time.Format(time.RFC3339)
	}
	heading += ": " + cmp.Or(actHeadings[a.Kind], a.Kind)
	if a.Client != "" {
		heading += fmt.Sprintf(" %+q", a.Client) // Without escapes, a name that is not ASCII could imitate another.
	}
	if a.Kind == request.ActActivation { // Auditors compare this batch with that of a receipt.
		heading += fmt.Sprint(", at the start of batch ", a.Batch)
	}

	lines := []string{heading}
	owners := rules.Owners(a.Organisations)
	alters := a.Kind == request.ActChange || a.Kind == request.ActSeal || a.Kind == request.ActRestore
	for _, d := range a.Changes {
		if alters && (d.Name == "admin" || strings.HasPrefix(d.Name, "nodes[")) {
			d.Before = cmp.Or(d.Before, "(none)") // An addition must not look like a value that was already there.
		}
		if a.Kind == request.ActActivation {
			d.After = activationValue(d)
		}
		if name := owners[request.Difference(d).Member()]; name != "" {
			d.Name += " (" + name + ")"
		}
		lines = append(lines, actChangeText(d))
	}
	if a.Reason != "" {
		lines = append(lines, fmt.Sprintf("the author's reason: %q", a.Reason))
	}
	by := owners.Label(a.By)
	switch {
	case a.Holder != "":
		lines = append(lines, fmt.Sprintf("done by %+q, a holder of the admin right, with the key %s", a.Holder, by))
	case a.Proposal != "" && a.By == "":
		lines = append(lines, "proposal "+a.Proposal)
	case a.Proposal != "":
		lines = append(lines, "proposal "+a.Proposal, "proposed by "+by)
	case a.By != "":
		lines = append(lines, "done by "+by)
	}
	for _, key := range a.Approvals {
		if key != a.By {
			lines = append(lines, "approved by "+owners.Label(key))
		}
	}
	for i := range lines {
		lines[i] = escape.Printable(lines[i])
	}
	return strings.Join(lines, "\n  ") + "\n\n"
}

// activationValue returns a value of an activation. It quotes the error, whose words the program has chosen.
func activationValue(d pbftclient.ActChange) string {
	if d.Name == request.ChangeError {
		return fmt.Sprintf("%q", d.After)
	}
	return cmp.Or(d.After, "(none)")
}

// actChangeText returns one line of an act. It draws no arrow from an unknown value, because the value may well have
// stayed the same, as the addresses usually do in the first change after a founding.
func actChangeText(d pbftclient.ActChange) string {
	if d.Before == request.Unknown && d.After != "" {
		return d.Name + ": " + d.After + " (no earlier value is on record)"
	}

	return d.String()
}
