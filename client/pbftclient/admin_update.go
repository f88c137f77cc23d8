package pbftclient

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A GrantUpdate names the parts of a grant that are to change. A zero field keeps its current value.
type GrantUpdate struct {
	Name         string
	Key          string // Key is the new public key, as "pbft key" prints it.
	Rights       Rights // Rights replaces all the current rights.
	IDs          uint32 // IDs is the new limit on client ids.
	Organisation string // Organisation is the name's new organisation, or "none".

	// Create lets an update that has a Key grant a name that has no grant. A new name gets [RightSubmit] unless Rights
	// is set, and a revoked one needs Rights. Without Create, a misspelt name is an error.
	Create bool
}

// A SpaceUpdate names the settings of an existing [Space] that are to change. A zero field keeps its current value.
type SpaceUpdate struct {
	Prefix  string
	Writers []string // Writers replaces all the current writers.
	Quota   int
	Compact *bool
}

// planKey prepares a GrantUpdate that has a key, and may create its name.
func (adm *admin) planKey(ctx context.Context, u GrantUpdate) (*Plan, error) {
	grant, err := NewGrant(u.Name, u.Key, cmp.Or(u.Rights, RightSubmit))
	if err != nil {
		return nil, err
	}
	grant.IDs = u.IDs
	if u.Rights != 0 {
		return adm.planGrant(ctx, grant, u.Organisation, nil)
	}

	if err := adm.checkGrant(grant, u.Organisation); err != nil {
		return nil, err
	}
	now, err := adm.confirmedGrant(ctx, u.Name)
	if err != nil {
		return nil, err
	}

	// The cluster does not remember a revoked name's rights, and even the default could be more than it had.
	if now.Name != "" && now.Rights == 0 {
		return nil, &RejectedError{Reason: quoteName(u.Name) + " was revoked, so it has no rights to keep: name them " +
			`with --rights; "pbft audit" shows those that it had`}
	}
	grant.Rights = cmp.Or(now.Rights, RightSubmit)
	return adm.planGrant(ctx, grant, u.Organisation, &now)
}

func (adm *admin) planGrantUpdate(ctx context.Context, u GrantUpdate) (*Plan, error) {
	if adm.o.Signer == nil {
		return nil, errNoKey
	}
	if u.Create && u.Key != "" {
		return adm.planKey(ctx, u)
	}

	current, err := adm.confirmedGrant(ctx, u.Name)
	if err != nil {
		return nil, err
	}
	now := current.GrantInfo
	if now.Rights == 0 {
		return nil, &RejectedError{Reason: quoteName(u.Name) + " has no grant to update, because it was revoked or " +
			`never granted; use "pbft grant" with a key and --rights, and without --update`}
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

	p, err := adm.planGrant(ctx, grant, organisation, &current)
	if err != nil {
		return nil, err
	}

	// The comparison warns of values that may be replaced unintentionally, but an update changes only what its caller
	// names.
	p.Changes = slices.DeleteFunc(p.Changes, isComparison)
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
