package gateway

import (
	"context"
	"encoding/hex"
	"maps"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/pbft-go/pbft/crypto"
	pbftv1 "github.com/pbft-go/pbft/gen/pbft/v1"
	"github.com/pbft-go/pbft/internal/api"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/protocol/tenancy"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// grantsRights are the rights that allow reading the grants. A holder of the admin right has to know a name's rights in
// order to keep them, and could give a key of its own the read right anyway.
const grantsRights = request.RightRead | request.RightAdmin

// ListGrants lists the grants that this replica knows, sorted by name.
func (a handlers) ListGrants(ctx context.Context, in *pbftv1.ListGrantsRequest) (*pbftv1.ListGrantsResponse, error) {
	limit, err := a.port.MayList(ctx, grantsRights, "limit", in.GetLimit(), api.MaxGrants, api.MaxGrants)
	if err != nil {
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
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.ListGrantsResponse, error) {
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

// ListProposals lists the proposals that this replica knows.
func (a handlers) ListProposals(ctx context.Context,
	in *pbftv1.ListProposalsRequest) (*pbftv1.ListProposalsResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.ListProposalsResponse, error) {
		all, err := a.backend.Proposals(ctx, in.GetEnacted())
		out := &pbftv1.ListProposalsResponse{}
		for i := range all {
			out.Proposals = append(out.Proposals, proposalOf(&all[i]))
		}
		return out, err
	})
}

func proposalOf(p *request.Proposal) *pbftv1.AdminProposal {
	out := &pbftv1.AdminProposal{
		Id: p.ID().String(), Serial: p.Serial, Author: crypto.FormatPublicKey(p.Author[:]), Operation: p.Op,
		State: pbftv1.ProposalState(p.State), CreatedUs: p.CreatedUS, EnactedUs: p.EnactedUS,
	}
	for _, key := range p.Approvals {
		out.Approvals = append(out.Approvals, crypto.FormatPublicKey(key[:]))
	}
	for _, key := range p.Rejections {
		out.Rejections = append(out.Rejections, crypto.FormatPublicKey(key[:]))
	}
	return out
}

// ListActs returns a page of this replica's audit trail.
func (a handlers) ListActs(ctx context.Context, in *pbftv1.ListActsRequest) (*pbftv1.ListActsResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}

	a.refresh(ctx)
	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.ListActsResponse, error) {
		page, total, err := a.backend.Acts(ctx, in.GetAfter())
		out := &pbftv1.ListActsResponse{Total: total}
		for i := range page {
			out.Acts = append(out.Acts, actOf(&page[i]))
		}
		return out, err
	})
}

func actOf(a *request.Act) *pbftv1.Act {
	out := &pbftv1.Act{
		Serial: a.Serial, Kind: a.Kind, Batch: a.Batch, TimeUs: a.TimeUS,
		By: a.By, Holder: a.Holder, Approvals: a.Approvals, Proposal: a.Proposal, Client: a.Client,
		Reason: a.Reason,
	}

	// Clients compare the replicas' answers, so the order must not depend on the map.
	owners := rules.ParseOwners(a.Organisations)
	for _, member := range slices.Sorted(maps.Keys(owners)) {
		out.Organisations = append(out.Organisations, &pbftv1.ActOwner{Member: member, Organisation: owners[member]})
	}

	for _, d := range a.Changes {
		out.Changes = append(out.Changes, &pbftv1.ActChange{Name: d.Name, Before: d.Before, After: d.After})
	}
	return out
}

// ListSpaces returns the spaces as this replica knows them. A refused writer is advised to list them, so a caller that
// may submit but not read gets those that it may write.
func (a handlers) ListSpaces(ctx context.Context, in *pbftv1.ListSpacesRequest) (*pbftv1.ListSpacesResponse, error) {
	if err := a.may(ctx, request.RightRead|request.RightSubmit); err != nil {
		return nil, err
	}

	a.refresh(ctx)

	// Counting the keys outside a prefix is expensive, and reveals which keys exist, so it needs the admin right.
	firstPrefix := in.GetFirstPrefix()
	if a.caller(ctx).rights&request.RightAdmin == 0 {
		firstPrefix = ""
	}

	return api.Ask(ctx, func(ctx context.Context) (*pbftv1.ListSpacesResponse, error) {
		all, err := a.backend.Spaces(ctx, firstPrefix)
		if err != nil || a.mayNow(ctx, request.RightRead) == nil {
			return all, err
		}

		name := a.caller(ctx).name
		own := &pbftv1.ListSpacesResponse{}
		for _, space := range all.GetSpaces() {
			listed := tenancy.SpaceOf(&request.Space{Writers: space.GetWriters()}, a.config().RulesVersion)
			if listed.Lists(name) {
				own.Spaces = append(own.Spaces, space)
			}
		}
		return own, nil
	})
}

// GetProgram returns the source of the active program, or of the one with a given SHA-256.
func (a handlers) GetProgram(ctx context.Context, in *pbftv1.GetProgramRequest) (*pbftv1.GetProgramResponse, error) {
	if err := a.mayRead(ctx); err != nil {
		return nil, err
	}
	if !a.runsPrograms() {
		return nil, status.Error(codes.FailedPrecondition, rules.NoPrograms.With())
	}

	var digest *crypto.Digest
	if text := in.GetSha256(); text != "" {
		b, err := hex.DecodeString(text)
		if err != nil || len(b) != len(digest) {
			return nil, status.Errorf(codes.InvalidArgument, "sha256 must have 64 hexadecimal digits, got %.80q", text)
		}
		digest = (*crypto.Digest)(b)
	}

	a.refresh(ctx)
	out, err := api.Ask(ctx, func(ctx context.Context) (*pbftv1.GetProgramResponse, error) {
		return a.backend.Program(ctx, digest)
	})
	if err != nil {
		return nil, err
	}

	if digest != nil && len(out.GetSource()) == 0 {
		return nil, status.Errorf(codes.NotFound, "this replica has no program with the SHA-256 %s: if it was replaced "+
			"before this replica's history begins, ask one that keeps more (docs/operations.md#disks)", digest.Hex())
	}
	return out, nil
}

func (s *Server) runsPrograms() bool {
	c := s.config()
	return rules.RunsPrograms(c.StateMachine, c.RulesVersion)
}

// Found passes on an order to found the cluster. If there are administrators, only they may give it, so that operators
// who rebuild their hosts cannot begin a second history by themselves.
func (a handlers) Found(ctx context.Context, in *pbftv1.FoundRequest) (*pbftv1.FoundResponse, error) {
	key := callerOf(ctx)
	switch {
	case a.auth != nil && !a.caller(ctx).listed():
		return nil, status.Error(codes.PermissionDenied, "only a key that is listed under admins can found the cluster")
	case a.auth == nil && (key == nil || !a.tls.isOwnKey(key)):
		return nil, status.Error(codes.PermissionDenied,
			"the cluster has no administrators, so only this replica's own key can order it to found the cluster")
	}

	ctx, cancel := api.WithWait(ctx)
	defer cancel()
	return a.backend.Found(ctx, in, key)
}

// maxListedIDs is the maximum number of client ids in one response.
const maxListedIDs = 1024

// listIDs adds a page of client ids to out, if the request asks for one.
func (a handlers) listIDs(
	ctx context.Context, in *pbftv1.GetClientInfoRequest, out *pbftv1.GetClientInfoResponse,
) error {
	if !in.GetListIds() {
		return nil
	}

	a.refresh(ctx)
	ids, version, err := a.backend.IDsFrom(ctx, in.GetClient(), maxListedIDs+1)
	if err != nil {
		return api.Unavailable(ctx, err)
	}

	// The extra id shows that there is another page, and where it begins.
	if len(ids) > maxListedIDs {
		out.MoreIdsFrom = ids[maxListedIDs]
		ids = ids[:maxListedIDs]
	}
	out.Ids = ids
	out.RulesVersion = &version
	return nil
}

// reportAllowance tells a gRPC caller of GetClientInfo whether it may submit under a client id, and if so, how many
// more ids it may begin to use.
func (a handlers) reportAllowance(ctx context.Context, client string) {
	if a.auth == nil || connOf(ctx) == nil {
		return
	}

	trailer := metadata.Pairs(request.ReadOnlyTrailer, "true")
	if _, err := a.auth.Speaks(callerOf(ctx), client); err == nil {
		trailer = metadata.Pairs(request.SpareIDsTrailer, strconv.Itoa(a.auth.SpareIDs(client)))
	}
	_ = grpc.SetTrailer(ctx, trailer) // Without it, the caller finds out by submitting.
}

// serviceIDs returns the advice for a process that looks for a client id of its own, and so asks about NAME/~1. The
// caller may see that id, and thus all ids of its name. There is no advice for any other question.
func (s *Server) serviceIDs(ctx context.Context, in *pbftv1.ProveRequest) *pbftv1.ServiceIds {
	name, rest, _ := strings.Cut(string(in.GetOp()), "/")
	if in.GetSubject() != pbftv1.Subject_SUBJECT_PROGRESS || rest != "~1" || !s.ordersReads() {
		return nil
	}

	ids, err := s.backend.ServiceIDs(ctx, name)
	if err != nil { // The answer is valid without it.
		return nil
	}
	return &pbftv1.ServiceIds{Idle: ids.Idle, Busy: ids.Busy, Creatable: ids.Creatable}
}
