package command

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/cli"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

func (p *program) proposalsCommand() *cobra.Command {
	var all, asJSON bool
	cmd := &cobra.Command{
		Use:   "proposals [ID]",
		Short: "Show what administrators have proposed, and who has approved it",
		Long: `proposals shows the open proposals: what each would change, and who has approved it.
With --all it also shows those that have ended without taking effect, and the
record of past changes with the administrators who approved them. With ID it shows
that one proposal, in whichever state it is.

An open proposal of a program comes with its difference from the active program, and
with ID also with its whole source.

Everything that it shows is confirmed by f+1 replicas. It needs the read right.`,
		Args: cli.Args(0, 1, "at most one proposal id"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.listProposals(ctx, c, args, all, asJSON)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "also show past changes, and the proposals that are no longer open")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print the result as JSON (see docs/reference/scripting.md)")
	return cmd
}

func (p *program) listProposals(ctx context.Context, c *cluster, args []string, all, asJSON bool) error {
	chosen := func(x *pbftclient.Review) bool { return all || x.State == pbftclient.ProposalOpen }
	if len(args) > 0 {
		id, err := parseProposalID(args[0])
		if err != nil {
			return err
		}
		chosen = func(x *pbftclient.Review) bool { return x.ID == id }
	}

	client, err := c.keyedAdmin()
	if err != nil {
		return err
	}
	reviews, err := client.ReviewProposals(ctx, all || len(args) > 0)
	if err != nil {
		return refusedIfDenied(err)
	}

	shown := []*shownProposal{}
	texts := []string{}
	for i := range reviews {
		if !chosen(&reviews[i]) {
			continue
		}

		s := showProposal(&reviews[i])
		if err := s.reviewProgram(ctx, client, &reviews[i]); err != nil {
			return err
		}
		shown = append(shown, s)
		texts = append(texts, s.text(c.publicKey())+p.programText(s, len(args) > 0))
	}

	text := strings.Join(texts, "\n")
	switch {
	case len(shown) > 0:
	case len(args) > 0:
		err := fmt.Errorf("there is no proposal %s; \"%s\" lists the open ones", args[0], p.line("proposals"))
		return coded{error: err, code: exitApplication}
	case all:
		text = "no proposals\n"
	default:
		text = "no open proposals; --all also shows past changes\n"
	}
	return p.report(asJSON, shown, []byte(text))
}

// A shownProposal is a proposal prepared for display. It also defines the format of --json.
type shownProposal struct {
	ID    string `json:"id"`
	State string `json:"state"`
	// Reason says why the proposal is void.
	Reason  string   `json:"reason,omitempty"`
	Changes []string `json:"changes"`
	Author  string   `json:"author"`
	// Approvals holds the keys that have approved.
	Approvals []string `json:"approvals"`
	// Needed is the number of approvals at which an open proposal takes effect.
	Needed  int       `json:"needed,omitempty"`
	Created time.Time `json:"created"`
	Expires time.Time `json:"expires,omitzero"`
	Enacted time.Time `json:"enacted,omitzero"`

	// Rationale is the author's --reason.
	Rationale string `json:"rationale,omitempty"`
	// Rejections holds the keys that have rejected it.
	Rejections []string `json:"rejections,omitempty"`
	// Organisations maps those keys to their organisations.
	Organisations rules.Owners `json:"organisations,omitempty"`

	// Program is set only while the proposal is open.
	Program *shownProgram `json:"program,omitempty"`
}

func showProposal(x *pbftclient.Review) *shownProposal {
	s := &shownProposal{
		ID: x.ID.String(), State: x.State.String(), Reason: x.Reason, Changes: x.Changes, Author: x.Author,
		Approvals: x.Approvals, Needed: x.Needed, Created: x.Created.UTC(), Enacted: x.Enacted.UTC(),
		Rationale: x.Rationale, Rejections: x.Rejections, Organisations: x.Organisations,
	}
	if x.State == pbftclient.ProposalOpen {
		s.Expires = x.Expires.UTC()
	}
	return s
}

// reviewProgram adds what an approver needs to know about an open proposal's program, if it has one.
func (s *shownProposal) reviewProgram(ctx context.Context, client *pbftclient.Client, x *pbftclient.Review) error {
	if x.Program == nil || x.State != pbftclient.ProposalOpen {
		return nil
	}

	var err error
	s.Program, err = compareProgram(ctx, client, x.Program)
	if err != nil {
		return err
	}

	s.Changes = slices.Concat(s.Changes, s.Program.warnings)
	return nil
}

// programText returns the lines that follow a proposal of a program. Unless full is set, they are short enough for a
// list. A long difference is then left out altogether, so that nobody takes its beginning for all of it.
func (p *program) programText(s *shownProposal, full bool) string {
	if s.Program == nil {
		return ""
	}
	if full {
		return s.Program.full(p.width())
	}

	command := p.line("proposals", s.ID)
	changes := s.Program.changes(p.width())
	if strings.Count(changes, "\n") > maxListedRows {
		return fmt.Sprintf("  the changes to the source are too long for this list; \"%s\" shows them\n", command)
	}
	if s.Program.Replaces != "" {
		changes += fmt.Sprintf("  \"%s\" shows the whole source\n", command)
	}
	return changes
}

// text returns the proposal as a paragraph. own is the reader's key.
func (s *shownProposal) text(own string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "proposal %s: %s", s.ID, s.State)
	switch {
	case !s.Enacted.IsZero():
		fmt.Fprintf(&b, " at %s", s.Enacted.Format(time.RFC3339))
	case s.Reason != "":
		fmt.Fprintf(&b, ", because %s", escape.Printable(s.Reason))
	case s.Needed > 0:
		fmt.Fprintf(&b, " with %d of %d approvals, until %s", len(s.Approvals), s.Needed, s.Expires.Format(time.RFC3339))
	}
	b.WriteByte('\n')
	for _, line := range s.Changes {
		fmt.Fprintf(&b, "  %s\n", escape.Printable(line))
	}
	if s.Rationale != "" { // The quotes keep the author's words apart from the description.
		fmt.Fprintf(&b, "  the author's reason: %q\n", s.Rationale)
	}
	for i, key := range slices.Concat(s.Approvals, s.Rejections) {
		who := s.Organisations.Label(key)
		line := "approved by " + who
		if i >= len(s.Approvals) {
			line = "rejected by " + who
		} else if key == s.Author {
			line = fmt.Sprintf("proposed by %s at %s", who, s.Created.Format(time.RFC3339))
		}
		if key == own {
			line += " (you)"
		}
		fmt.Fprintf(&b, "  %s\n", escape.Printable(line))
	}
	return b.String()
}
