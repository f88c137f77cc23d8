package execution

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// Under version 1 of the rules, every grant or change that an administrator asks for is a proposal. It takes effect
// as soon as admin_quorum administrators have approved it, with its author counting as the first
// (docs/members.md#propose-approve-and-reject). All results are replicated state; see package rules.
//
// The administrators and the quorum are those of the most recently ordered epoch, even if it has not begun yet.
// Otherwise an administrator whom a change removes, or deprives of the power to act alone, could undo that change
// before the current epoch ends.

// administer executes an operation of KindConfig that signer has signed, and returns its result.
func (e *Engine) administer(op *request.ConfigOp, signer publicKey, exec *consensus.Exec, out *Output) string {
	if err := e.checkNote(op); err != nil {
		return rules.Refusal(err)
	}

	// Version 0 has no proposals, so the operation takes effect at once. Its signer was authorised with the batch.
	latest := e.latestParams()
	if latest.RulesVersion == 0 && !op.Versioned && op.Vote == nil {
		return resultOf(e.enact(op, actBy(kindOf(op), signer), exec, out))
	}

	if !slices.Contains(latest.Admins, signer) {
		return resultOf(e.grantAsHolder(op, signer, exec, out))
	}

	// Proposals may have expired or become void since the last request, and must not collect any more approvals.
	e.clients.Register().Review(e.basis(exec.TimeUS))
	if op.Vote != nil {
		return resultOf(e.vote(op, signer, exec, out))
	}
	if admin, ok := e.adminAsAgent(op, signer, exec.TimeUS); ok {
		return resultOf(e.grantAsAgent(op, admin, exec, out))
	}
	return resultOf(e.propose(e.withOwner(*op, signer), signer, exec, out))
}

func resultOf(result string, refusal error) string {
	if refusal != nil {
		return rules.Refusal(refusal)
	}
	return result
}

// enact carries out a grant, or a change to the settings or to a space, and records it as act. If it is refused,
// nothing has changed.
func (e *Engine) enact(
	op *request.ConfigOp, act request.Act, exec *consensus.Exec, out *Output,
) (result string, err error) {
	if err := e.checkNote(op); err != nil { // The organisation may have left since the proposal was made.
		return "", err
	}

	// effectOf compares the operation with the current state, so it has to run before the operation does.
	before := e.latestSettings()
	standingBefore := e.standingOf(op.Grant.Name)
	switch {
	case op.Change != nil:
		result, err = e.change(op, exec, out)
		act.Changes = compareSettings(before, e.latestSettings())
	case op.Space != nil:
		act.Changes = e.effectOf(op)
		result, err = e.changeSpace(op.Space)
	case op.Program != nil:
		act.Changes = e.effectOf(op)
		result, err = e.wantProgram(op.Program)
	default:
		act.Client = op.Grant.Name
		act.Changes = e.effectOf(op)
		result, err = e.enactGrant(op.Grant, &act, exec.N, out)
	}
	if err != nil {
		return "", err
	}

	e.renewAllowance(&op.Grant)
	if op.Grant.Rights != 0 {
		e.setOwner(op.Grant.Name, op.Organisation)
		e.resetRetention(op.Grant.Name, standingBefore)
	}

	act.Reason = op.Reason

	// A member that the change removes has an organisation only in the previous settings.
	nameMembers(&act, rules.OwnersOf(before))
	e.recordAct(act)

	if op.Change != nil {
		e.settleSpaces(before, act)
		e.settleClients(before, op.Organisation, act, exec.N, out)
	}
	return result, nil
}

// rehearse returns an operation in the form in which it would be carried out now, or the reason why it
// would be refused. Approvers thus see exactly the settings that the cluster would get.
func (e *Engine) rehearse(op *request.ConfigOp, exec *consensus.Exec) ([]byte, error) {
	if op.Program != nil {
		return op.Wrap(op.Program.AppendOp(nil)), e.checkProgram(op.Program)
	}

	if op.Space != nil {
		_, err := e.planSpace(op.Space)
		return op.Wrap(op.Space.AppendOp(nil)), err
	}

	if op.Change == nil {
		var err error
		if !e.onlyBars(&op.Grant) {
			_, err = e.clients.CheckGrant(op.Grant, e.grantableIDs(&op.Grant))
		}
		return op.Wrap(op.Grant.AppendOp(nil)), cmp.Or(e.checkNote(op), err)
	}

	next, err := e.planChange(op, exec)
	if err == nil && e.guardsEndings() {
		// Earlier rules must accept the proposal of any raise, as they always have. Only its last approval is refused.
		err = e.checkTakenEndings(e.latestSettings(), next.Settings, op.Organisation)
	}
	if err != nil {
		return nil, err
	}
	return op.Wrap((&request.Change{From: op.Change.From, Settings: next.Settings}).AppendOp(nil)), nil
}

// propose creates a proposal and approves it on behalf of its author. If the author already has an identical proposal
// open, that one is used instead.
//
// It never reuses an identical proposal by another author, who could then withdraw it at the last moment.
func (e *Engine) propose(op *request.ConfigOp, author publicKey, exec *consensus.Exec, out *Output) (string, error) {
	encoded, err := e.rehearse(op, exec)
	if err := cmp.Or(e.checkVotedGrant(op, author), err); err != nil {
		return "", err
	}

	reg := e.clients.Register()
	for _, p := range reg.Proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return e.approve(p, author, exec, out)
		}
	}

	proposal := clienttable.NewProposal(request.Proposal{
		Serial: reg.Serial + 1, Author: author, Op: encoded, State: request.ProposalOpen, CreatedUS: e.dateUS(exec.TimeUS),
	})

	// The register can lack room only while admin_quorum is 1, and then the author's own approval is enough.
	admin := e.adminRules()
	if !e.clients.HasRegister(admin) {
		return e.enact(op, actBy(kindOf(op), author), exec, out)
	}

	if admin.Separate() {
		if err := reg.MakeRoom(proposal); err != nil {
			return "", err
		}
	}

	reg.Serial = proposal.Serial
	reg.Proposals = append(reg.Proposals, proposal)
	return e.approve(proposal, author, exec, out)
}

// vote approves, rejects or withdraws a proposal.
//
// Rejections close a proposal only once the remaining administrators are too few to approve it, so they give nobody
// more power than staying silent would.
func (e *Engine) vote(op *request.ConfigOp, admin publicKey, exec *consensus.Exec, out *Output) (string, error) {
	reg := e.clients.Register()
	proposal, err := reg.CheckVote(op.Vote, admin)
	switch {
	case err != nil:
		return "", err
	case op.Vote.Withdraw:
		proposal.State = request.ProposalWithdrawn
		reg.Changed = true
		e.reportAct(actOn(proposal, request.ActWithdraw, admin, proposal.Approvals)).Reason = op.Reason
		return rules.Withdrawn.With(), nil
	case !op.Vote.Reject:
		return e.approve(proposal, admin, exec, out)
	case !slices.Contains(proposal.Rejections, admin):
		proposal.Rejections = append(slices.Clip(proposal.Rejections), admin)
		reg.Changed = true
		e.reportAct(actOn(proposal, request.ActReject, admin, proposal.Approvals)).Reason = op.Reason
	}

	// A key that is listed twice can still approve only once.
	distinct := map[publicKey]bool{}
	for _, key := range e.latestParams().Admins {
		distinct[key] = true
	}
	needed := len(distinct) - e.adminRules().Quorum + 1
	if len(proposal.Rejections) >= needed {
		proposal.State = request.ProposalRejected
		reg.Changed = true
	}
	return rules.Rejected.With(len(proposal.Rejections), needed), nil
}

// approve adds an approval to an open proposal, and enacts it if that completes the quorum.
//
// If the proposal cannot be carried out at this moment, it stays open and the approval is not recorded. An
// administrator therefore cannot destroy a proposal by approving it at a bad time.
func (e *Engine) approve(
	proposal *clienttable.Proposal, admin publicKey, exec *consensus.Exec, out *Output,
) (string, error) {
	reg := e.clients.Register()

	// The new lists are built on the side, so that the proposal is unchanged if enact refuses it.
	approvals := proposal.Approvals
	if !slices.Contains(approvals, admin) {
		approvals = append(slices.Clip(approvals), admin)
	}
	rejections := slices.DeleteFunc(slices.Clone(proposal.Rejections), func(key publicKey) bool { return key == admin })

	if quorum := e.latestParams().AdminQuorum; len(approvals) < quorum {
		reg.Changed = reg.Changed || len(approvals) > len(proposal.Approvals)
		if len(proposal.Approvals) == 0 {
			e.reportAct(actOn(proposal, request.ActPropose, admin, approvals)).Changes = e.effectOf(&proposal.Decoded)
		} else if len(approvals) > len(proposal.Approvals) {
			e.reportAct(actOn(proposal, request.ActApprove, admin, approvals))
		}

		proposal.Approvals = approvals
		proposal.Rejections = rejections

		// This is a refusal, so that a program that does not know about proposals does not take it for success.
		return "", rules.Waiting.Err(proposal.ID.String(), len(approvals), quorum)
	}

	if err := e.checkVotedGrant(&proposal.Decoded, proposal.Author); err != nil {
		return "", err
	}
	act := actOn(proposal, kindOf(&proposal.Decoded), proposal.Author, approvals)
	result, err := e.enact(&proposal.Decoded, act, exec, out)
	if err != nil {
		return "", err
	}

	proposal.State = request.ProposalEnacted
	proposal.Approvals = approvals
	proposal.EnactedUS = e.dateUS(exec.TimeUS)
	proposal.Rejections = rejections
	reg.MoveToRecord(proposal)

	// The proposals that this one has made void are marked now, or reverting the change would revive them.
	reg.Review(e.basis(exec.TimeUS))
	return result, nil
}

// basis returns the basis at the given agreed time. Proposals are dated by the clocks, which is what people expect.
func (e *Engine) basis(timeUS int64) *clienttable.Basis {
	return &clienttable.Basis{NowUS: e.dateUS(timeUS), Settings: e.SettingsDigest(), Admins: e.latestParams().Admins}
}

// Proposals returns the proposals as of the last batch, sorted by serial number. Those that have taken effect are
// included only if enacted is set. Later batches do not modify the result, and neither may the caller.
func (e *Engine) Proposals(enacted bool) (all []request.Proposal) {
	reg := e.clients.Register()
	basis := e.basis(e.lastTimeUS)
	list := reg.Proposals
	if enacted {
		list = slices.Concat(list, reg.Record)
	}

	// The stored states may be out of date. A query must not change the replicated state, so it judges copies.
	for _, p := range list {
		shown := p.Proposal
		shown.State, shown.Approvals = basis.Judge(p)
		all = append(all, shown)
	}

	slices.SortFunc(all, func(a, b request.Proposal) int { return cmp.Compare(a.Serial, b.Serial) })
	return all
}
