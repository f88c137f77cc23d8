package pbftclient

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/client/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A GrantUpdate names the parts of an existing grant that are to change. A zero field keeps its current value.
type GrantUpdate struct {
	Name         string
	Key          string // Key is the new public key, as "pbft key" prints it.
	Rights       Rights // Rights replaces all the current rights.
	IDs          uint32 // IDs is the new limit on client ids.
	Organisation string // Organisation is the name's new organisation, or "none".
}

// A SpaceUpdate names the settings of an existing [Space] that are to change. A zero field keeps its current value.
type SpaceUpdate struct {
	Prefix  string
	Writers []string // Writers replaces all the current writers.
	Quota   int
	Compact *bool
}

func (adm *admin) planGrantUpdate(ctx context.Context, u GrantUpdate) (*Plan, error) {
	if adm.o.Signer == nil {
		return nil, errNoKey
	}

	now, err := adm.confirmedGrant(ctx, u.Name)
	if err != nil {
		return nil, err
	}
	if now.Rights == 0 {
		return nil, &RejectedError{Reason: quoteName(u.Name) + " has no grant to update, because it was revoked or " +
			`never granted; use "pbft grant" with --rights, and without --update`}
	}

	grant, err := NewGrant(u.Name, cmp.Or(u.Key, now.Key), cmp.Or(u.Rights, now.Rights))
	if err != nil {
		return nil, err
	}
	grant.IDs = cmp.Or(u.IDs, now.IDs)

	wanted := now
	wanted.Key = crypto.FormatPublicKey(grant.Key[:])
	wanted.Rights = grant.Rights
	wanted.IDs = grant.IDs
	wanted.Organisation = cmp.Or(u.Organisation, now.Organisation)
	if wanted == now {
		return &Plan{Grant: &grant, Replica: -1, Unneeded: true}, nil
	}

	organisation, err := withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (string, error) {
		return keepOwnership(ctx, v, wanted, u.Organisation)
	})
	if err != nil {
		return nil, err
	}
	wanted.Organisation = cmp.Or(organisation, now.Organisation)

	p, err := adm.planGrant(ctx, grant, organisation)
	if err != nil {
		return nil, err
	}

	// The comparison warns of values that may be replaced unintentionally, but an update changes only what its caller
	// names.
	p.Changes = slices.DeleteFunc(p.Changes, isComparison)
	p.premise = grantPremise(now, wanted)
	return p, nil
}

// keepOwnership returns the organisation that the request must name, given the one that the caller has named, if any.
// Any grant can move a name to its author, so keepOwnership refuses an update for which that cannot be avoided.
func keepOwnership(ctx context.Context, v *clusterview.View, wanted GrantInfo, named string) (string, error) {
	if err := v.Confirm(ctx); err != nil {
		return "", err
	}
	if !isAdmin(v) {
		if named != "" {
			return named, nil // The cluster refuses this, and says why.
		}
		return "", checkHoldersOrganisation(ctx, v, wanted)
	}

	// The manager's changes would not void the proposal either, so approving it could restore a retired key.
	if wanted.Manager != "" {
		takeOver := fmt.Sprintf("pbft grant %s %s --rights %s --ids %d",
			escape.ShellWord(wanted.Name), wanted.Key, wanted.Rights, wanted.IDs)
		if named != "" {
			takeOver += " --org " + escape.ShellWord(named)
		}
		return "", &RejectedError{Reason: fmt.Sprintf("%s is managed by %s, and an administrator's grant would end "+
			"that; ask the manager to update it, or take the name over with: %s",
			quoteName(wanted.Name), quoteName(wanted.Manager), takeOver)}
	}

	// Unless the request says "none", a name without an organisation would move to the administrator's.
	if owners := v.Found.Owners(); named == "" && len(owners) > 0 && !owners.Has(wanted.Organisation) {
		return rules.Nobody, nil
	}
	return named, nil
}

// checkHoldersOrganisation refuses an update that would move a name to the organisation of the caller, which is not
// listed under admins.
func checkHoldersOrganisation(ctx context.Context, v *clusterview.View, wanted GrantInfo) error {
	all, err := askGrants(ctx, v)
	if err != nil {
		return err
	}

	own := publicKey(v.Dialer.Key)
	for _, g := range all {
		isCaller := g.Key == own && g.Rights&RightAdmin != 0
		if isCaller && g.Organisation != "" && g.Organisation != wanted.Organisation {
			return &RejectedError{Reason: fmt.Sprintf("%s does not belong to your organisation %s; ask an administrator "+
				"to update it", quoteName(wanted.Name), g.Organisation)}
		}
	}
	return nil
}

// confirmedGrant returns a name's grant, which has no rights if there is none. A quorum must report it, because f+1
// voters could be f liars and one that has missed a revocation.
func (adm *admin) confirmedGrant(ctx context.Context, name string) (GrantInfo, error) {
	for range listingRounds {
		all, err := adm.grants(ctx)
		if errors.Is(err, ErrRefused) {
			return GrantInfo{}, &RefusedError{Reason: "UNAUTHENTICATED", Message: "an update has to read the current " +
				"grant, which needs the read right; without it, give the key, --rights and --ids in place of --update"}
		}
		i := slices.IndexFunc(all, func(g GrantInfo) bool { return g.Name == name })
		if err != nil || i < 0 {
			return GrantInfo{}, err
		}

		confirmed, err := withView(ctx, adm.cluster, func(ctx context.Context, v *clusterview.View) (bool, error) {
			now, agreeing := lookUpGrant(ctx, v, all[i])
			return now == all[i] && v.Voters().Decide(agreeing), nil
		})
		if err != nil || confirmed {
			return all[i], err
		}
	}
	return GrantInfo{}, fmt.Errorf(`no quorum confirms the current grant of %s; see "pbft status"`, quoteName(name))
}

func (adm *admin) planSpaceUpdate(ctx context.Context, u SpaceUpdate) (*Plan, error) {
	if u.Writers != nil && len(u.Writers) == 0 {
		return nil, invalidf("a space needs at least one writer; leave Writers nil to keep the current ones")
	}

	now, err := adm.confirmedSpace(ctx, u.Prefix)
	if err != nil {
		return nil, err
	}
	if len(now.Writers) == 0 {
		return nil, &RejectedError{Reason: "there is no space " + quoteName(u.Prefix) + ` to update; "pbft space list" ` +
			"shows the prefixes"}
	}

	wanted := now
	wanted.Quota = cmp.Or(u.Quota, now.Quota)
	if u.Writers != nil {
		wanted.Writers = slices.Compact(slices.Sorted(slices.Values(u.Writers)))
	}
	if u.Compact != nil {
		wanted.Compact = *u.Compact
	}
	if wanted.Quota == now.Quota && wanted.Compact == now.Compact && slices.Equal(wanted.Writers, now.Writers) {
		return &Plan{Replica: -1, Unneeded: true}, nil
	}

	p, err := adm.planSpace(ctx, wanted)
	if err != nil {
		return nil, err
	}
	p.Changes = slices.DeleteFunc(p.Changes, isComparison)
	p.premise = spacePremise(now, wanted)
	return p, nil
}

// confirmedSpace returns the space with the given prefix, which has no writers if there is none.
func (adm *admin) confirmedSpace(ctx context.Context, prefix string) (Space, error) {
	all, err := adm.spaces(ctx)
	for _, s := range all {
		if s.Prefix == prefix {
			return s.Space, nil
		}
	}
	return Space{}, err
}
