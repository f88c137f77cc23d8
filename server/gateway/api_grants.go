package gateway

import (
	"context"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// grantsRights are the rights that allow reading the grants. A holder of the admin right has to know a name's rights in
// order to keep them, and could give a key of its own the read right anyway.
const grantsRights = request.RightRead | request.RightAdmin

// ListGrants lists the grants that this replica knows, sorted by name.
func (a api) ListGrants(ctx context.Context, in *pbftv1.ListGrantsRequest) (*pbftv1.ListGrantsResponse, error) {
	limit, err := a.mayList(ctx, grantsRights, "limit", in.GetLimit(), maxGrants, maxGrants)
	if err != nil {
		return nil, err
	}
	if err := a.role.checkServed("grants"); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	out := &pbftv1.ListGrantsResponse{}
	var names []string
	for _, g := range a.auth.Grants(in.GetAfter(), limit) {
		names = append(names, g.Name)
		out.Grants = append(out.Grants, grantOf(execution.NameInfo{Grant: g}))
	}
	if c := a.config(); c.AdminQuorum <= 1 && c.Organisations == "" && c.RulesVersion < rules.OwnClientsSince {
		return out, nil
	}

	// The grants are replaced too, because a revision must never be reported with an older grant.
	return answer(ctx, func(ctx context.Context) (*pbftv1.ListGrantsResponse, error) {
		described, err := a.backend.DescribeNames(ctx, names)
		for i, info := range described {
			info.Name = names[i]
			out.Grants[i] = grantOf(info)
		}
		return out, err
	})
}

func grantOf(info execution.NameInfo) *pbftv1.Grant {
	listed := &pbftv1.Grant{
		Name: info.Name, ClientIds: info.IDs, Manager: info.Manager, Organisation: info.Organisation,
		Own: info.Own, Barred: info.Barred, Revision: info.Revision,
	}
	if info.Rights != 0 {
		listed.Key = crypto.FormatPublicKey(info.Key[:])
		listed.Rights = rightNames(info.Rights &^ request.NarrowRights)
		listed.NarrowRights = rightNames(info.Rights & request.NarrowRights)
	}
	return listed
}

// rightNames returns the name of each of the rights.
func rightNames(r request.Rights) []string {
	if r == 0 {
		return nil
	}
	return strings.Split(r.String(), ",")
}
