package pbft

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pbft-go/pbft/client/pbftclient"
	"github.com/pbft-go/pbft/config"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/cmd/cli"
	"github.com/pbft-go/pbft/internal/escape"
	"github.com/pbft-go/pbft/internal/membership"
)

// listTimeout bounds the wait for the list of proposals.
const listTimeout = 30 * time.Second

func (p *program) proposalsCommand() *cobra.Command {
	var all, asJSON bool
	cmd := &cobra.Command{
		Use:   "proposals [ID]",
		Short: "Show what administrators have proposed, and who has approved it",
		Long: `proposals shows the open proposals: what each would change, and who has approved it.
With --all it also shows those that were withdrawn, have expired or are void, and the
record of past changes with the administrators who approved them. With ID it shows
that proposal, whatever has become of it.

Everything that it shows is confirmed by f+1 replicas. It needs the right read.`,
		Args: cli.Args(0, 1, "at most the id of a proposal"),
		RunE: p.withFile(func(ctx context.Context, c *cluster, args []string) error {
			return p.listProposals(ctx, c, args, all, asJSON)
		}),
	}
	cmd.Flags().BoolVar(&all, "all", false, "also show past changes, and the proposals that are no longer open")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func (p *program) listProposals(ctx context.Context, c *cluster, args []string, all, asJSON bool) (err error) {
	var id pbftclient.ProposalID
	if len(args) > 0 {
		if id, err = pbftclient.ParseProposalID(args[0]); err != nil {
			return cli.Misused(err)
		}
	}
	a, err := c.agenda(ctx, all || len(args) > 0)
	if err != nil {
		return err
	}
	chosen := slices.DeleteFunc(slices.Clone(a.proposals), func(x pbftclient.Proposal) bool {
		return !all && x.State != pbftclient.ProposalOpen
	})
	if len(args) > 0 {
		x, err := p.findProposal(a, id)
		if err != nil {
			return err
		}
		chosen = []pbftclient.Proposal{*x}
	}
	shown, err := a.show(ctx, chosen)
	switch {
	case err != nil:
		return err
	case asJSON:
		b, _ := json.Marshal(shown) // This cannot fail for strings, numbers and times.
		return p.print(append(cli.ForOutput(p.stdout, b), '\n'))
	case len(shown) == 0 && all:
		return p.print([]byte("no proposals\n"))
	case len(shown) == 0:
		return p.print([]byte("no open proposals; --all also shows past changes\n"))
	}
	texts := make([]string, len(shown))
	for i := range shown {
		texts[i] = shown[i].text(c.publicKey())
	}
	return p.print([]byte(strings.Join(texts, "\n")))
}

// An agenda holds the proposals of a cluster, and the configuration that the open ones would change.
type agenda struct {
	*members
	client    *pbftclient.Client
	proposals []pbftclient.Proposal
}

// agenda asks the replicas for their proposals. If enacted is set, it includes those that have already taken effect.
func (c *cluster) agenda(ctx context.Context, enacted bool) (a *agenda, err error) {
	if !c.canChange() {
		return nil, errNoAdmins
	}
	a = &agenda{}
	a.members, err = c.members(ctx, resolveTimeout)
	if err == nil {
		err = c.needQuorum()
	}
	if err != nil && c.found.Refused {
		return nil, coded{err, exitRefused}
	}
	if err != nil {
		return nil, err
	}
	if a.client, err = c.adminClient(); err != nil || a.Config.RulesVersion == 0 { // Version 0 has no proposals.
		return a, err
	}
	ctx, cancel := c.withTimeout(ctx, listTimeout)
	defer cancel()
	a.proposals, err = a.client.Proposals(ctx, enacted)
	for i, x := range a.proposals {
		// The agreed time stands still in an idle cluster, so the replicas may not have noticed the expiry.
		if x.State == pbftclient.ProposalOpen && time.Now().After(x.Expires) {
			a.proposals[i].State = pbftclient.ProposalExpired
		}
	}
	return a, err
}

func (p *program) findProposal(a *agenda, id pbftclient.ProposalID) (*pbftclient.Proposal, error) {
	for i := range a.proposals {
		if a.proposals[i].ID == id {
			return &a.proposals[i], nil
		}
	}
	return nil, coded{
		fmt.Errorf("there is no proposal %s; \"%s\" lists the open ones", id, p.line("proposals")), exitApplication,
	}
}

// A shownProposal is a proposal prepared for display. It also defines the format of --json.
type shownProposal struct {
	ID        string    `json:"id"`
	State     string    `json:"state"`
	Reason    string    `json:"reason,omitempty"` // Reason says why the proposal is void.
	Changes   []string  `json:"changes"`
	Author    string    `json:"author"`
	Approvals []string  `json:"approvals"`
	Needed    int       `json:"needed,omitempty"`
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires,omitzero"`
	Enacted   time.Time `json:"enacted,omitzero"`
}

// show prepares the chosen proposals for display.
func (a *agenda) show(ctx context.Context, chosen []pbftclient.Proposal) ([]shownProposal, error) {
	grants, grantsErr := a.presentGrants(ctx, chosen)
	history := a.history()
	all := make([]shownProposal, len(chosen))
	for i, x := range chosen {
		s := &all[i]
		*s = shownProposal{
			ID: x.ID.String(), State: x.State.String(), Author: x.Author, Approvals: x.Approvals,
			Created: x.Created.UTC(), Enacted: x.Enacted.UTC(),
		}
		open := x.State == pbftclient.ProposalOpen
		if open {
			s.Needed, s.Expires = a.Config.AdminQuorum, x.Expires.UTC()
		}
		if x.State == pbftclient.ProposalVoid {
			s.Reason = a.whyVoid(&x, history)
		}
		switch {
		case x.Change != nil:
			next, err := a.parse(x.Change.Settings)
			if err != nil {
				return nil, fmt.Errorf("this program does not understand proposal %s, and may need an upgrade: %w", x.ID, err)
			}
			s.Changes = describeChange(a.base(x.Change, history), next)
		case !open:
			s.Changes = describeGrant(x.Grant, nil)
		case grantsErr != nil:
			s.Changes = append(describeGrant(x.Grant, nil),
				"replace the name's present grant, if it has one: the replicas did not agree on that")
		default:
			s.Changes = describeGrant(x.Grant, grants[x.Grant.Name])
		}
	}
	return all, nil
}

// whyVoid explains what made a proposal void. The replicas do not record the reason, so it is inferred from the current
// configuration and the record of past changes.
func (a *agenda) whyVoid(x *pbftclient.Proposal, history membership.SettingsIndex) string {
	if !slices.Contains(a.Config.Admins, x.Author) {
		return "its author is no longer an administrator"
	}
	for _, later := range a.proposals {
		switch {
		case later.State != pbftclient.ProposalEnacted || later.Enacted.Before(x.Created):
		case x.Grant != nil && later.Grant != nil && later.Grant.Name == x.Grant.Name:
			return fmt.Sprintf("proposal %s has granted or revoked %q since", later.ID, x.Grant.Name)
		case x.Change != nil && later.Change != nil && later.Change.From == x.Change.From:
			reason := fmt.Sprintf("proposal %s has changed the members or settings since", later.ID)
			if next, err := a.parse(later.Change.Settings); err == nil {
				reason += " (" + strings.Join(describeChange(a.base(later.Change, history), next), "; ") + ")"
			}
			return reason
		}
	}
	if x.Change != nil {
		return "the members or settings have changed since, or the cluster was sealed or restored"
	}
	return "the name was granted or revoked since, or its author was not an administrator for a while"
}

// presentGrants returns the cluster's current grants by name. It fetches them only if one of the chosen proposals is an
// open grant or revocation, and otherwise returns an empty map.
func (a *agenda) presentGrants(ctx context.Context, chosen []pbftclient.Proposal) (map[string]*pbftv1.Grant, error) {
	byName := make(map[string]*pbftv1.Grant)
	if !slices.ContainsFunc(chosen,
		func(x pbftclient.Proposal) bool { return x.Grant != nil && x.State == pbftclient.ProposalOpen }) {
		return byName, nil
	}
	all, err := a.c.grants(ctx)
	for _, g := range all {
		byName[g.GetName()] = g
	}
	return byName, err
}

func (a *agenda) parse(settings []byte) (*config.Config, error) {
	return config.ParseShared(a.Config.ClusterID, settings)
}

// history returns all the settings that the cluster is known to have had, including those from before it was restored
// from a backup.
func (a *agenda) history() membership.SettingsIndex {
	index := a.c.known.History()
	for _, x := range a.proposals {
		if x.Change == nil || x.State != pbftclient.ProposalEnacted {
			continue
		}
		for _, id := range append(slices.Clone(a.c.file.FormerIDs), a.Config.ClusterID) {
			index.Add(id, x.Change.Settings)
		}
	}
	return index
}

// base returns the configuration that a change is based on, or nil if it is no longer known.
func (a *agenda) base(change *pbftclient.Change, history membership.SettingsIndex) *config.Config {
	if change.From == a.Digest {
		return a.Config
	}
	base, _ := a.parse(history[change.From]) // If the settings are missing, parsing fails and base is nil.
	return base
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
	for _, key := range s.Approvals {
		line := "approved by " + key
		if key == s.Author {
			line = fmt.Sprintf("proposed by %s at %s", key, s.Created.Format(time.RFC3339))
		}
		if key == own {
			line += " (you)"
		}
		fmt.Fprintf(&b, "  %s\n", escape.Printable(line))
	}
	return b.String()
}
