package pbftclient

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/client/internal/clusterview"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A name can gain more than its grant says, because spaces and organisations refer to names too. This file describes
// those gains.

// A spaceSource returns the cluster's spaces, which it fetches when they are first needed.
type spaceSource func() ([]SpaceInfo, error)

func spacesOf(ctx context.Context, v *clusterview.View) spaceSource {
	return sync.OnceValues(func() ([]SpaceInfo, error) {
		if latest, err := v.Found.Latest(); err == nil && latest.Config.RulesVersion < rules.SpacesSince {
			return nil, nil
		}
		list, err := askSpaces(ctx, v, "")
		return list.spaces, err
	})
}

// describeAccess lists the spaces over which a grant gives power, including those in open proposals.
func describeAccess(grant *Grant, spaces spaceSource, grants grantSource, proposals []Proposal) (lines []string) {
	if grant.Rights&(RightSubmit|RightAdmin) == 0 {
		return nil
	}

	// A holder of the admin right also reaches spaces through the names that it manages, whose keys it can replace.
	all, err := spaces()
	var others []GrantInfo
	if grant.Rights&RightAdmin != 0 && len(all) > 0 {
		others, err = grants()
	}
	if err != nil {
		lines = append(lines, "let it write to any space that lists the name: the replicas have not confirmed which do")
	}

	describe := func(s *Space, condition string) {
		if listed := s.under(rules.Latest); listed.Lists(grant.Name) {
			line := "let it change and delete all keys in the space " + quoteName(s.Prefix)
			if s.Compact {
				line += ", compact everybody's history and raise the revision"
			}
			lines = append(lines, line+", "+condition)
		}
		for _, other := range others {
			if other.Manager == grant.Name && slices.Contains(s.Writers, other.Name) {
				lines = append(lines, "let it manage "+quoteName(other.Name)+", a writer of the space "+quoteName(s.Prefix))
			}
		}
	}

	for _, s := range all {
		describe(&s.Space, "because that space already lists the name")
	}
	for _, x := range proposals {
		if x.Space != nil && x.State == ProposalOpen {
			describe(x.Space, fmt.Sprintf("if proposal %s takes effect too", x.ID))
		}
	}
	return lines
}

// nameWarnings compares a grant for the organisation owner with the current organisations.
func nameWarnings(g *Grant, owner string, owners rules.Owners) (lines []string) {
	if other := owners.Resembling(g.Name); g.Rights != 0 && other != "" && other != owner {
		lines = append(lines, fmt.Sprintf("warning: the client %s could be mistaken for the organisation %s, "+
			"to which it would not belong", quoteName(g.Name), other))
	}
	if len(owners) > 0 && g.Rights != 0 && hasLostOwner(owner, owners) {
		lines = append(lines, fmt.Sprintf("warning: this cannot take effect, because no organisation is called %s now; "+
			"propose the grant again with a current name", owner))
	}
	return lines
}

// hasLostOwner reports whether a grant names an organisation that does not exist.
func hasLostOwner(owner string, owners rules.Owners) bool {
	return owner != "" && owner != rules.Nobody && !owners.Has(owner)
}
