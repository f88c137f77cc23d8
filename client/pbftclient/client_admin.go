package pbftclient

import (
	"context"
	"iter"

	"github.com/pbft-go/pbft/config"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// This file holds the methods that inspect and administer a cluster. The type admin does their work.

// Status asks every member for its status, and compares the answers. If the client has a key, it needs [RightRead].
//
// Status works without a quorum. Replicas that do not answer are reported in the result, and do not cause an error.
// Status waits about five seconds for each replica, or until the deadline of ctx if that comes first.
func (c *Client) Status(ctx context.Context) (*Status, error) {
	return c.admin.status(ctx)
}

// WaitHealthy polls the status until [Status.Healthy] reports true, and returns that status. If the deadline of ctx
// passes first, it returns the last status together with an error that matches [ErrUnhealthy] and lists the problems.
// Warnings do not delay it, and appear only in the status.
//
// If a quorum refuses to show its status to the client's key, waiting would not help. WaitHealthy then returns at once,
// with an error that matches [ErrRefused].
func (c *Client) WaitHealthy(ctx context.Context) (*Status, error) {
	return c.admin.waitHealthy(ctx)
}

// Membership returns the cluster's current members and settings, which may differ from the client's options. Any key
// with a grant may call it, but the replicas report their states only to a key with [RightRead].
//
// Membership waits five seconds for a quorum or, if ctx has a deadline, half of the remaining time. If no quorum has
// answered by then, it returns what f+1 voters report, and sets Unconfirmed.
func (c *Client) Membership(ctx context.Context) (*Membership, error) {
	return c.admin.membership(ctx)
}

// Grants returns the grants on which f+1 replicas agree, sorted by name. It includes the names whose grants have been
// revoked. If the client has a key, it needs [RightRead] or [RightAdmin].
func (c *Client) Grants(ctx context.Context) ([]GrantInfo, error) {
	return c.admin.grants(ctx)
}

// Spaces returns the spaces on which a quorum of the replicas agrees, sorted by prefix. If the client has a key, it
// needs [RightRead].
func (c *Client) Spaces(ctx context.Context) ([]SpaceInfo, error) {
	return c.admin.spaces(ctx)
}

// Proposals returns the proposals on which f+1 replicas agree, oldest first. If enacted is true, the list
// includes the record of the proposals that have taken effect. The client's key needs [RightRead].
//
// Each proposal is confirmed separately, so an administrator who keeps making and withdrawing proposals cannot
// prevent the replicas from agreeing on the others.
func (c *Client) Proposals(ctx context.Context, enacted bool) ([]Proposal, error) {
	return c.admin.proposals(ctx, enacted)
}

// ReviewProposals is like [Client.Proposals], but also describes each proposal. The client needs a key.
func (c *Client) ReviewProposals(ctx context.Context, enacted bool) ([]Review, error) {
	return c.admin.reviewProposals(ctx, enacted)
}

// Audit yields the acts that have changed who may do what, oldest first, starting after the given serial number. If
// clients have keys, this client's key needs [RightRead].
//
// Each act is confirmed by f+1 replicas. The sequence ends without an error only once a quorum has confirmed that it
// had no further acts, so a faulty replica cannot hide the latest ones by siding with a replica that lags.
func (c *Client) Audit(ctx context.Context, after uint64) iter.Seq2[Act, error] {
	return c.admin.audit(ctx, after)
}

// PlanEdit prepares a change of the cluster's members or settings. It refuses a change that would leave the cluster
// without a quorum, or that some voter could not execute. With force, the support of a quorum of the voters is enough.
//
// If replicas are still starting or an earlier change has not taken effect yet, PlanEdit waits for a while.
func (c *Client) PlanEdit(ctx context.Context, edit Edit, force bool) (*Plan, error) {
	return c.admin.planEdit(ctx, edit, force)
}

// PlanGrant prepares a grant or, if g.Rights is 0, the revocation of g.Name. If g.IDs is 0, the name keeps its
// number of client ids. A new name then gets 16, or 256 if that number limits what a holder of [RightAdmin] may hand
// out. g.Rights replaces the name's rights; to keep them, use [Client.PlanGrantUpdate].
//
// From rules_version 10 on, a name such as erp@north is granted and revoked at once by its own organisation, and the
// cluster refuses a grant if the name has changed since the plan was made.
//
// While admin_quorum is above 1, the plan is unneeded if the administrators have already made exactly this grant.
func (c *Client) PlanGrant(ctx context.Context, g Grant) (*Plan, error) {
	return c.admin.planGrant(ctx, g, "", nil)
}

// PlanGrantFor is like [Client.PlanGrant], but gives the name to an organisation, or to "none". By default, the name
// keeps its organisation, or else gets that of the caller. Only an administrator can choose another.
func (c *Client) PlanGrantFor(ctx context.Context, g Grant, organisation string) (*Plan, error) {
	return c.admin.planGrant(ctx, g, organisation, nil)
}

// PlanGrantUpdate prepares to change the named parts of a grant, and to keep the others. A name that has a
// [GrantInfo.Manager] can be updated only by that manager. An administrator takes it over with [GrantUpdate.Create].
//
// If the grant changes before the plan is applied, [Client.Apply] returns a [RejectedError]. If it is replaced while
// the proposal waits for approvals, the proposal becomes void. Before rules_version 10, an update that needs no
// approval can still undo a change that is ordered while its own request is on its way. From version 3 on, Apply
// reports that with an error.
func (c *Client) PlanGrantUpdate(ctx context.Context, u GrantUpdate) (*Plan, error) {
	return c.admin.planGrantUpdate(ctx, u)
}

// PlanSpaceUpdate prepares to change the named settings of an existing space, and to keep the others. It treats other
// changes to the space as [Client.PlanGrantUpdate] treats those to a grant.
func (c *Client) PlanSpaceUpdate(ctx context.Context, u SpaceUpdate) (*Plan, error) {
	return c.admin.planSpaceUpdate(ctx, u)
}

// PlanSpace prepares to create or replace the space with the prefix of s or, if s has no writers, to remove it. Only a
// key that is listed under admins can apply the plan.
func (c *Client) PlanSpace(ctx context.Context, s Space) (*Plan, error) {
	return c.admin.planSpace(ctx, s)
}

// PlanApproval prepares the approval of a proposal, which [Plan.Proposal] describes. Read that description first,
// because an approval cannot be taken back. The plan is unneeded if the proposal has already taken effect. If there is
// no such proposal, the error is a [*RejectedError].
//
// PlanApproval repeats the checks of [Client.PlanEdit], because they depend on the state of the replicas, and because
// the author may have skipped them. It also compiles a proposed program. If that fails, the plan has a warning, and
// [Client.Apply] and [Client.DryRun] reject it. Without force, they do the same if the indentation is ambiguous. If the
// program's upgrade fails on the current state, or cannot be tried, the plan only has a warning.
func (c *Client) PlanApproval(ctx context.Context, id ProposalID, force bool) (*Plan, error) {
	plan, err := c.admin.planApproval(ctx, id, force)
	if err == nil {
		c.admin.warnOfUpgrade(ctx, plan)
	}
	return plan, err
}

// DryRun returns what [Client.Apply] would return now, and changes nothing. The replicas check the request against
// their state with the rules that would execute it, and f+1 of them must agree on the outcome.
//
// The cluster may change before the plan is applied, so a successful dry run is not a guarantee.
func (c *Client) DryRun(ctx context.Context, p *Plan) (Effect, error) {
	return c.admin.dryRun(ctx, p)
}

// Apply sends the request of a plan, and waits until it has been executed. If the cluster's rules do not allow it, the
// error is a [*RejectedError]. Apply can also return the errors of [Session.Submit].
//
// A nil error does not mean that anything has changed yet: see [Effect.Waiting] and [Effect.Epoch].
//
// If the request completes the approval of a program, Apply returns the outcome as [Client.AwaitActivation] does.
func (c *Client) Apply(ctx context.Context, p *Plan) (Effect, error) {
	return c.admin.apply(ctx, p)
}

// AwaitEpoch waits until a quorum of the replicas has entered the given epoch or a later one. After [Client.Apply] has
// ordered a change, this is when the change takes effect. If replicas are leaving one by one, AwaitEpoch also waits for
// the last of them. It fails if ctx ends first.
func (c *Client) AwaitEpoch(ctx context.Context, epoch uint64) error {
	return c.admin.awaitEpoch(ctx, epoch)
}

// Grant gives the holder of a key rights under a name, or revokes them, starting with the next batch. The
// client's own key must be listed under admins in the configuration, or have [RightAdmin]. From rules_version 3 on, any
// key may also revoke its own name. Unlike a plan, g replaces whatever the name has when the request is executed.
//
// If the request was executed but the grant has not taken effect, Grant returns the result together with an
// [*ApplicationError]. That includes a grant that is waiting for the approval of other administrators, for which
// [Result.Waiting] returns the id of the proposal.
func (c *Client) Grant(ctx context.Context, g Grant) (Result, error) {
	return c.checkedChange(c.admin.submit(ctx, g.AppendOp(nil), request.KindConfig))
}

// PlanChange fetches the cluster's latest configuration, lets edit modify it, and returns the corresponding change for
// [Client.Reconfigure]. Only the values that all replicas share are meaningful in that configuration. The cluster
// refuses the change if somebody else changes the configuration first.
//
// Unlike [Client.PlanEdit], PlanChange does not check that enough replicas are running and support the change.
func (c *Client) PlanChange(ctx context.Context, edit func(next *config.Config) error) (Change, error) {
	return c.admin.planChange(ctx, edit)
}

// Reconfigure changes the cluster's members, their addresses and keys, or the values that they agree on,
// starting with the next epoch. The client's key must be listed under admins in the configuration. The result
// and the errors are as for [Client.Grant].
func (c *Client) Reconfigure(ctx context.Context, change Change) (Result, error) {
	return c.checkedChange(c.admin.submit(ctx, change.AppendOp(nil), request.KindConfig))
}

// Approve approves a proposal. The client's key must be listed under admins in the configuration. If this is
// the last approval that is needed, the result is that of the grant or the change. Otherwise the error is an
// [*ApplicationError], and [Result.Waiting] distinguishes an approval that was counted from one that was refused.
//
// Like "pbft approve", Approve first makes the checks of [Client.PlanApproval], and sends nothing if they fail.
func (c *Client) Approve(ctx context.Context, id ProposalID) (Result, error) {
	return c.checkedChange(c.admin.approve(ctx, id))
}

// Withdraw withdraws a proposal that was made with this client's key. If the cluster refuses, the error is an
// [*ApplicationError].
func (c *Client) Withdraw(ctx context.Context, id ProposalID) (Result, error) {
	vote := request.Vote{Proposal: id, Withdraw: true}
	return c.checkedChange(c.admin.submit(ctx, vote.AppendOp(nil), request.KindConfig))
}

// HandOver asks the primary to give up its view, waits until a later view has begun, and returns that view. The next
// primary is the next voter in index order, even if that replica is down. No request is lost.
//
// The client's key must be listed under admins in the configuration, or be the primary's own. The error matches
// [ErrRefused] if the primary refuses the key or was asked too recently, and [ErrOutcomeUnknown] if the primary was
// asked but ctx ended before a later view began.
func (c *Client) HandOver(ctx context.Context) (Lead, error) {
	return c.admin.handOver(ctx)
}

// DryRunHandOver asks the primary whether it would hand over now, and changes nothing. If it would not, the error is
// the one that [Client.HandOver] would return.
func (c *Client) DryRunHandOver(ctx context.Context) (Handover, error) {
	return c.admin.dryRunHandOver(ctx)
}

// AdminID returns the client id under which this client's key submits operations as an administrator. While
// admin_quorum is 1, the id is "admin", unless its numbers are found to be used up. Otherwise each key has an id of its
// own, and also owns all ids that begin with that id followed by a slash.
func (c *Client) AdminID(ctx context.Context) (string, error) {
	return c.admin.operationID(ctx)
}

// SubmitAsAdmin orders an application operation under the client id that [Client.AdminID] returns. Several
// programs may call it at the same time.
func (c *Client) SubmitAsAdmin(ctx context.Context, op []byte) (Result, error) {
	r, err := c.admin.submit(ctx, op, request.KindOperation)
	return c.checked(ctx, op, r, err)
}
