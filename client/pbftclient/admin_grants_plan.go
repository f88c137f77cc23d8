package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/quorum"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

const (
	// defaultIDs is the number of client ids that PlanGrant gives a new name by default.
	defaultIDs = 16

	// holderIDs replaces defaultIDs for a holder of RightAdmin whose number also limits the client ids that it may grant
	// to others. A single such grant would use up defaultIDs.
	holderIDs = 256

	// lookupTimeout limits the time that PlanGrant spends on finding the name's current grant.
	lookupTimeout = 2 * time.Second

	// grantsPerPage is the number of grants in a full page of a replica's list.
	grantsPerPage = 1000
)

// A currentGrant is what the replicas report about a name. It is zero if the name was never granted.
type currentGrant struct {
	GrantInfo
	revision uint64
}

// A grantLookup is the outcome of asking the voters about a name.
type grantLookup struct {
	currentGrant
	vouched   bool // vouched is set if f+1 voters report the grant.
	confirmed bool // confirmed is set if a quorum does. Fewer could be f liars and one that has missed a revocation.
	denied    bool // denied is set if f+1 voters refuse to tell this key.
}

// planGrant implements Client.PlanGrantFor. If the caller has copied values into g from the name's current grant, it
// passes that as basis, and the plan then cannot undo a later change.
func (adm *admin) planGrant(ctx context.Context, g Grant, organisation string, basis *currentGrant) (*Plan, error) {
	if err := adm.checkGrant(g, organisation); err != nil {
		return nil, err
	}

	// The client knows whether several administrators must approve only once it has heard from the cluster.
	if err := adm.cluster.awaitLimits(ctx); err != nil {
		return nil, err
	}
	several := adm.ids.standing().several

	return withView(ctx, adm.cluster, func(ctx context.Context, view *clusterview.View) (*Plan, error) {
		ctx, cancel := clusterview.WithTrips(ctx, lookupTimeout, clusterview.AskTrips, view.Dialer.Pool.RoundTrip)
		defer cancel()

		var found grantLookup
		if err := view.Resolve(ctx, clusterview.AskTimeout); basis != nil {
			found = grantLookup{currentGrant: *basis, vouched: true, confirmed: true}
		} else if err == nil {
			found = lookUpGrant(ctx, view, g.Name)
		}
		now := found.GrantInfo

		// A name without a current organisation goes to the caller's by default, and the description must say so.
		owners := view.Found.Owners()
		caller := owners[publicKey(view.Dialer.Key)]
		owner := cmp.Or(organisation, now.Organisation)
		if organisation == "" && now.Organisation != rules.Nobody && !owners.Has(now.Organisation) {
			owner = caller
		}
		desks := deskOf(owner, owners, adm.ids.standing().version)

		switch {
		case g.IDs != 0 || g.Rights == 0:
		case now.Rights != 0:
			g.IDs = now.IDs
		case several && g.Rights&RightAdmin != 0 && desks == "":
			g.IDs = holderIDs
		default:
			g.IDs = defaultIDs
		}

		plan := &Plan{Grant: &g, Replica: -1, note: request.Note{Organisation: organisation}}
		wanted := GrantInfo{
			Name: g.Name, Key: crypto.FormatPublicKey(g.Key[:]), Rights: g.Rights, IDs: g.IDs,
			Organisation: cmp.Or(organisation, now.Organisation), Own: now.Own,
		}
		if several && g.Rights != 0 && now == wanted && found.confirmed && isAdmin(view) {
			plan.Unneeded = true
			return plan, nil
		}

		plan.op = g.AppendOp(nil)
		if g.Rights != 0 && found.vouched && hasRevisions(view) {
			plan.op = g.AppendCitingOp(nil, found.revision)
		} else if basis != nil {
			wanted.Organisation = cmp.Or(owner, now.Organisation)
			plan.premise = grantPremise(now, wanted)
		}

		var open []Proposal
		if several && g.Rights != 0 && isAdmin(view) {
			open, _ = adm.proposals(ctx, false) // If this fails, the other approvers still see the proposed spaces.
		}
		grants := grantsOf(ctx, view)
		byVote := isAdmin(view) && caller != now.Organisation
		plan.Changes = slices.Concat(describeGrant(&g, now, desks), describeOwner(&g, owner, now),
			describeBar(&g, now, byVote), describeAccess(&g, spacesOf(ctx, view), grants, open),
			nameWarnings(&g, owner, owners), compareGrants(now, &g, grants))
		if !found.vouched && g.Rights != 0 {
			plan.Changes = append(plan.Changes, fmt.Sprintf("warning: the rights %s and %d client ids %s",
				g.Rights, g.IDs, unknownGrant))
		}
		return plan, nil
	})
}

// checkGrant returns an error if no cluster could accept a grant from this client. g.IDs may be 0.
func (adm *admin) checkGrant(g Grant, organisation string) error {
	if adm.o.Signer == nil {
		return errNoKey
	}

	g.IDs = cmp.Or(g.IDs, defaultIDs)
	if _, err := request.ParseGrant(g.AppendOp(nil)); err != nil {
		return markedError{error: err, mark: ErrInvalid}
	}
	if err := rules.CheckNames(organisation); err != nil && organisation != "" && organisation != rules.Nobody {
		return markedError{error: err, mark: ErrInvalid}
	}
	return nil
}

// isAdmin reports whether the view's last resolution lists the client's key under admins.
func isAdmin(v *clusterview.View) bool {
	latest, err := v.Found.Latest()
	return err == nil && slices.Contains(latest.Config.Admins, publicKey(v.Dialer.Key))
}

// hasRevisions reports whether the rules in force are known to let a grant cite a revision.
func hasRevisions(v *clusterview.View) bool {
	latest, err := v.Found.Latest()
	return err == nil && latest.Config.RulesVersion >= rules.OwnClientsSince &&
		(!latest.Pending || v.Found.InForce(latest.Digest))
}

// lookUpGrant asks the voters of a resolved view about a name, until a quorum agrees or all have answered.
func lookUpGrant(ctx context.Context, view *clusterview.View, name string) (found grantLookup) {
	ask := func(ctx context.Context, i int) (currentGrant, error) { return askGrant(ctx, view, i, name) }

	var tally quorum.Tally[currentGrant]
	var denying quorum.Set
	for a := range quorum.Poll(ctx, view.Voters(), ask) {
		if errors.Is(a.Err, clusterview.ErrDenied) {
			denying = denying.With(a.Replica)
			found.denied = view.Voters().Vouch(denying)
		}
		if a.Err != nil {
			continue
		}

		if same := tally.Add(a.Replica, a.Value); view.Voters().Vouch(same) {
			found.currentGrant = a.Value
			found.vouched = true
			found.confirmed = view.Voters().Decide(same)
		}
		if found.confirmed {
			break
		}
	}
	return found
}

// askGrant asks replica i about a name.
func askGrant(ctx context.Context, view *clusterview.View, i int, name string) (currentGrant, error) {
	// A faulty replica could send full pages for ever.
	ctx, cancel := clusterview.WithTrips(ctx, view.Timeout(), clusterview.AskTrips, view.Dialer.Pool.RoundTrip)
	defer cancel()

	_, last := utf8.DecodeLastRuneInString(name)
	for after := name[:len(name)-last]; ; { // Start listing shortly before the name.
		page, err := clusterview.AskOne(ctx, view, i, listGrants(after))
		list := page.GetGrants()
		for _, x := range list {
			if x.GetName() == name {
				return currentGrant{GrantInfo: grantInfo(x), revision: x.GetRevision()}, nil
			}
		}

		// A full page that ends before the name does not show that the name has no grant.
		if len(list) < grantsPerPage || list[len(list)-1].GetName() > name {
			return currentGrant{}, err
		}
		after = list[len(list)-1].GetName()
	}
}

// confirmedGrant returns what a quorum reports about a name.
func (adm *admin) confirmedGrant(ctx context.Context, name string) (currentGrant, error) {
	return withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (currentGrant, error) {
		if err := v.Confirm(ctx); err != nil {
			return currentGrant{}, cmp.Or(needQuorum(v), err)
		}

		// Correct replicas can differ while some have executed more than others, so another round may agree.
		for round := 1; ; round++ {
			found := lookUpGrant(ctx, v, name)
			switch {
			case found.confirmed:
				return found.currentGrant, nil
			case found.denied:
				return currentGrant{}, adm.whyUnreadable(ctx, v, name)
			case round == listingRounds || sleep(ctx, changePause) != nil:
				return currentGrant{}, cmp.Or(context.Cause(ctx),
					fmt.Errorf(`no quorum confirms the current grant of %s; see "pbft status"`, quoteName(name)))
			}
		}
	})
}

// whyUnreadable returns the error for a key that may not read the grants. Usually it may not change them either, but
// replicas that have not been upgraded show them only to a key with the read right.
func (adm *admin) whyUnreadable(ctx context.Context, v *clusterview.View, name string) error {
	probe := Grant{Name: name, Key: adm.o.ownKey(), Rights: RightSubmit, IDs: 1}
	predicted, _ := rehearse(ctx, v, probe.AppendOp(nil))
	return &RefusedError{Reason: "UNAUTHENTICATED", Message: cmp.Or(predicted.denial, "keeping the current values of "+
		"a grant needs the read right; without it, give the key, --rights and --ids, and leave out --update")}
}
