package pbftclient

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/cluster/founding"
	"github.com/pbft-go/pbft/internal/cluster/membership"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// listTimeout bounds the wait for the list of proposals.
const listTimeout = 30 * time.Second

// A Review is a proposal together with the information that an administrator needs to decide on it. In contrast to
// [Client.Proposals], its State takes the client's clock into account, so a proposal that has expired is never reported
// as open.
type Review struct {
	Proposal

	// Changes is a human-readable description of everything that the proposal changes, with one line for each difference.
	// The lines include names that were chosen by the proposal's author.
	Changes []string

	Needed int    // Needed is the number of approvals that an open proposal needs. It is 0 for other proposals.
	Reason string // Reason says why a void proposal has become void.

	Organisations map[string]string // Organisations maps the keys of the administrators to their organisations.
}

func (adm *admin) reviewProposals(ctx context.Context, enacted bool) ([]Review, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) ([]Review, error) {
		a, err := adm.agenda(ctx, v, enacted)
		if err != nil {
			return nil, err
		}

		all := a.review(ctx, a.proposals)
		if a.Config.RulesVersion >= rules.AuditSince {
			adm.describeFromTrail(ctx, a, all)
		}
		return all, nil
	})
}

// An agenda holds the proposals of a cluster, and the configuration that the open ones would change.
type agenda struct {
	*members
	formerIDs []crypto.ClusterID
	proposals []Proposal
	names     namesSource
	fetched   membership.SettingsIndex // fetched holds the settings that fetchBases has found.
}

// agenda asks the replicas for their proposals. If enacted is set, it includes those that have already taken effect.
func (adm *admin) agenda(ctx context.Context, v *clusterview.View, enacted bool) (*agenda, error) {
	m, err := confirmedMembers(ctx, v)
	if err != nil {
		return nil, err
	}
	a := &agenda{members: m, formerIDs: adm.o.FormerIDs, fetched: membership.SettingsIndex{}}
	a.names = adm.namesOf(ctx)
	if m.Config.RulesVersion == 0 { // Version 0 has no proposals.
		return a, nil
	}

	ctx, cancel := clusterview.WithTrips(ctx, listTimeout, 2*clusterview.AskTrips, v.Dialer.Pool.RoundTrip)
	defer cancel()
	a.proposals, err = adm.proposals(ctx, enacted)

	for i, x := range a.proposals {
		// The agreed time stands still in an idle cluster, so the replicas may not have noticed the expiry.
		if x.State == ProposalOpen && time.Now().After(x.Expires) {
			a.proposals[i].State = ProposalExpired
		}
	}
	return a, err
}

// review describes the chosen proposals.
func (a *agenda) review(ctx context.Context, chosen []Proposal) []Review {
	grants := grantsOf(ctx, a.view)
	spaces := spacesOf(ctx, a.view)
	a.fetchBases(ctx, chosen)
	history := a.history()

	all := make([]Review, len(chosen))
	for i, proposal := range chosen {
		review := &all[i]
		review.Proposal = proposal
		review.Organisations = founding.Owners(a.Config)
		if proposal.State == ProposalOpen {
			review.Needed = a.Config.AdminQuorum
		}
		if proposal.State == ProposalVoid {
			review.Reason = a.whyVoid(&proposal, history)
		}

		switch {
		case proposal.Program != nil:
			review.Changes = proposal.Program.describe()
			if proposal.State == ProposalOpen {
				review.Changes = append(review.Changes, proposal.Program.warnings()...)
			}
		case proposal.Space != nil:
			review.Changes = a.describeSpace(ctx, proposal.Space, proposal.State == ProposalOpen)
		case proposal.Change != nil:
			a.reviewChange(ctx, review, a.base(proposal.Change, history), grants)
		default:
			reviewGrant(review, grants, a.Config.RulesVersion)
			if proposal.State == ProposalOpen {
				review.Changes = slices.Concat(review.Changes, describeAccess(proposal.Grant, spaces, grants, a.proposals),
					nameWarnings(proposal.Grant, proposal.Organisation, review.Organisations))
			}
		}
	}
	return all
}

// reviewChange describes a change of the members or settings. base may be nil.
func (a *agenda) reviewChange(ctx context.Context, r *Review, base *config.Config, grants grantSource) {
	if base != nil {
		r.Organisations = founding.Owners(base)
	}

	switch next, err := a.parse(r.Change.Settings); {
	case err != nil:
		r.Changes = []string{fmt.Sprintf("make a change that this client does not understand: %v", err)}
	case base != nil && r.State == ProposalOpen:
		r.Changes = slices.Concat(describeChange(base, next), describeClients(grants, base, next, r.Organisation),
			a.describeOwnSpaces(ctx, base, next),
			founding.AuthorWarnings(base, next, r.Author, r.Organisation), a.keyWarnings(next),
			a.chargeWarnings(ctx, next), a.indispensableWarnings(next), a.names.warnings(base, next),
			describeRaise(grants, base, next))
	default:
		r.Changes = append(describeChange(base, next), founding.Revocation(r.Organisation)...)
	}
}

func reviewGrant(r *Review, grants grantSource, version uint64) {
	// Only an open proposal is compared with the name's current grant, which says nothing about what a closed one
	// replaced.
	var now GrantInfo
	var doubts []string
	if r.State == ProposalOpen {
		if all, err := grants(); err != nil {
			doubts = []string{unknownGrant}
		} else if i := slices.IndexFunc(all, func(g GrantInfo) bool { return g.Name == r.Grant.Name }); i >= 0 {
			now = all[i]
		}
		if r.Grant.Rights != 0 && now.Key != crypto.FormatPublicKey(r.Grant.Key[:]) {
			doubts = append(doubts, founding.OnBehalf(r.Organisations, r.Author, "set the key of "+quoteName(r.Grant.Name),
				now.Organisation, r.Organisation)...)
		}
	}

	r.Changes = slices.Concat(describeGrant(r.Grant, now, deskOf(r.Organisation, r.Organisations, version)),
		describeOwner(r.Grant, r.Organisation, now), describeBar(r.Grant, now, true), doubts,
		compareGrants(now, r.Grant, grants))
}

// A grantSource returns the cluster's grants, which it fetches when they are first needed.
type grantSource func() ([]GrantInfo, error)

func grantsOf(ctx context.Context, v *clusterview.View) grantSource {
	return sync.OnceValues(func() ([]GrantInfo, error) { return askGrants(ctx, v) })
}

func (adm *admin) planApproval(ctx context.Context, id ProposalID, force bool) (*Plan, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (*Plan, error) {
		return patiently(ctx, func() (*Plan, error) {
			a, err := adm.agenda(ctx, v, true)
			if err != nil {
				return nil, err
			}

			p, err := a.planApproval(ctx, id, force)
			if err == nil && a.Config.RulesVersion >= rules.AuditSince {
				described := []Review{*p.Proposal}
				adm.describeFromTrail(ctx, a, described)
				p.Proposal = &described[0]
			}
			return p, err
		})
	})
}

// approve submits an approval that passes the checks of planApproval. It returns their refusal in the same form as the
// cluster's.
func (adm *admin) approve(ctx context.Context, id ProposalID) (Result, error) {
	plan, err := adm.planApproval(ctx, id, false)
	if err == nil {
		err = plan.refusal
	}
	if rejected, ok := errors.AsType[*RejectedError](err); ok {
		return Result{Value: []byte("ERROR " + rejected.Reason)}, nil
	}
	if err != nil {
		return Result{}, err
	}

	return adm.submit(ctx, (&request.Vote{Proposal: id}).AppendOp(nil), request.KindConfig)
}

func (a *agenda) planApproval(ctx context.Context, id ProposalID, force bool) (*Plan, error) {
	i := slices.IndexFunc(a.proposals, func(x Proposal) bool { return x.ID == id })
	if i < 0 {
		return nil, &RejectedError{fmt.Sprintf("there is no proposal %s; \"pbft proposals\" lists the open ones", id)}
	}

	review := &a.review(ctx, a.proposals[i:i+1])[0]
	plan := &Plan{
		Proposal: review,
		Grant:    review.Grant,
		Program:  review.Program,
		Replica:  -1,
		Unneeded: review.State == ProposalEnacted,
		epoch:    a.Epoch,
	}
	if plan.Unneeded {
		return plan, nil
	}

	plan.Changes = review.Changes
	plan.op = (&request.Vote{Proposal: id}).AppendOp(nil)

	// The proposal may be closed only by this machine's clock, so its state is no reason to skip the check.
	if review.Program != nil {
		plan.refusal = review.Program.checkApproval(force)
	}
	if review.Change == nil || review.State != ProposalOpen {
		return plan, nil
	}

	// The configuration and the proposals were fetched separately, so a change may have come between them.
	if review.Change.From != a.Digest {
		return nil, notYetError{errors.New("the configuration has just changed: try again")}
	}
	next, err := a.parse(review.Change.Settings)
	if err != nil {
		return nil, fmt.Errorf("this client does not understand proposal %s, and may need an upgrade: %w", id, err)
	}
	if err := a.checkRoom(next); err != nil { // The store may have grown since the proposal.
		return nil, err
	}
	if err := a.checkSupport(founding.Final(next), force); err != nil {
		return nil, err
	}

	// Which replicas are running matters only for the approval that puts the change into effect.
	approvals := len(review.Approvals)
	if !slices.Contains(review.Approvals, a.own) {
		approvals++
	}
	if approvals >= a.Config.AdminQuorum {
		if err := a.checkRemaining(next); err != nil {
			return nil, err
		}
	}

	plan.Before = a.Config
	plan.After = founding.Final(next)
	plan.removesCaller = !slices.Contains(next.Admins, a.own)
	return plan, nil
}

// whyVoid explains what made a proposal void. The replicas do not record the reason, so it is inferred from the current
// configuration and the record of past changes.
func (a *agenda) whyVoid(void *Proposal, history membership.SettingsIndex) string {
	if !slices.Contains(a.Config.Admins, void.Author) {
		return "its author is no longer an administrator"
	}

	for _, later := range a.proposals {
		switch {
		case later.State != ProposalEnacted || later.Enacted.Before(void.Created):
		case void.Grant != nil && later.Grant != nil && later.Grant.Name == void.Grant.Name:
			return fmt.Sprintf("proposal %s has granted or revoked %q since", later.ID, void.Grant.Name)
		case void.Program != nil && later.Program != nil:
			return fmt.Sprintf("the program of proposal %s has been approved since", later.ID)
		case void.Change != nil && later.Change != nil && later.Change.From == void.Change.From:
			reason := fmt.Sprintf("proposal %s has changed the members or settings since", later.ID)
			if next, err := a.parse(later.Change.Settings); err == nil {
				all := strings.Join(describeChange(a.base(later.Change, history), next), "; ")
				changes, _, _ := strings.Cut(all, "; warning: ")
				reason += " (" + changes + ")"
			}
			return reason
		}
	}

	if void.Change != nil {
		return "the members or settings have changed since, or the cluster was sealed or restored"
	}

	const otherwise = "the cluster has had a rollback, or the author was not an administrator for a while"
	if void.Program != nil {
		return "another program has been approved since, " + otherwise
	}
	if void.Space != nil {
		return "the space was set or removed since, an organisation that it lists was renamed or removed, " + otherwise
	}
	if hasLostOwner(void.Organisation, founding.Owners(a.Config)) {
		return fmt.Sprintf("the organisation %s was renamed or removed since; propose the grant again", void.Organisation)
	}
	return "the name was granted or revoked since, the key has revoked itself, " + otherwise
}

func (a *agenda) parse(settings []byte) (*config.Config, error) {
	return config.ParseShared(a.Config.ClusterID, settings)
}

// history returns all the settings that the cluster is known to have had, including those from before it was restored
// from a backup.
func (a *agenda) history() membership.SettingsIndex {
	index := a.view.Known.History()
	maps.Copy(index, a.fetched)
	for _, x := range a.proposals {
		if x.Change == nil || x.State != ProposalEnacted {
			continue
		}
		for _, id := range append(slices.Clone(a.formerIDs), a.Config.ClusterID) {
			index.Add(id, x.Change.Settings)
		}
	}
	return index
}

// fetchBases looks in the replicas' proofs for the configurations that the given proposals are based on, unless they
// are known. No proposal holds the cluster's first configuration, and a client does not always need its proof.
func (a *agenda) fetchBases(ctx context.Context, chosen []Proposal) {
	history := a.history()
	isKnown := func(x Proposal) bool {
		return x.Change == nil || a.base(x.Change, history) != nil || a.fetched[x.Change.From] != nil
	}
	missing := slices.DeleteFunc(slices.Clone(chosen), isKnown)
	if len(missing) == 0 {
		return
	}

	// One replica's word is enough here, because the settings are looked up by their digest.
	var answered quorum.Set
	for answer := range clusterview.Poll(ctx, a.view, fetchChain) {
		offered := membership.IndexSettings(a.Config.ClusterID, answer.Value)
		for _, x := range missing {
			if a.base(x.Change, offered) != nil {
				a.fetched[x.Change.From] = offered[x.Change.From]
			}
		}

		missing = slices.DeleteFunc(missing, isKnown)
		answered = answered.With(answer.Replica)
		if len(missing) == 0 || a.view.Voters().Decide(answered) {
			return
		}
	}
}

// base returns the configuration that a change is based on, or nil if it is no longer known.
func (a *agenda) base(change *Change, history membership.SettingsIndex) *config.Config {
	if change.From == a.Digest {
		return a.Config
	}
	base, _ := a.parse(history[change.From]) // If the settings are missing, parsing fails and base is nil.
	return base
}
