package execution

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/register"
	"github.com/pbft-go/pbft/server/consensus"
)

// Under version 1 of the rules, every grant or change that an administrator asks for is a proposal. It takes effect
// as soon as admin_quorum administrators have approved it, with its author counting as the first
// (docs/administrators.md). All results are replicated state; see package rules.
//
// The administrators and the quorum are those of the most recently ordered epoch, even if it has not begun yet.
// Otherwise an administrator whom a change removes, or deprives of the power to act alone, could undo that change
// before the current epoch ends.

// administer executes an operation of KindConfig that signer has signed, and returns its result.
func (e *Engine) administer(op *request.ConfigOp, signer publicKey, x *consensus.Exec, out *Output) string {
	if err := e.checkNote(op); err != nil {
		return rules.Refusal(err)
	}
	latest := e.latestParams()
	if latest.RulesVersion == 0 && !op.Versioned && op.Vote == nil {
		return resultOf(e.enact(op, actBy(kindOf(op), signer), x, out))
	}
	if !slices.Contains(latest.Admins, signer) {
		return resultOf(e.grantAsHolder(op, signer, x, out))
	}
	e.clients.Register().Review(e.basis(x.TimeUS))
	if op.Vote != nil {
		return resultOf(e.vote(op, signer, x, out))
	}
	return resultOf(e.propose(e.withOwner(*op, signer), signer, x, out))
}

func resultOf(result string, refusal error) string {
	if refusal != nil {
		return rules.Refusal(refusal)
	}
	return result
}

// enact carries out a grant or a change, and records it as act a. If it is refused, nothing has changed.
func (e *Engine) enact(op *request.ConfigOp, a request.Act, x *consensus.Exec, out *Output) (result string, err error) {
	if err := e.checkNote(op); err != nil { // The organisation may have left since the proposal was made.
		return "", err
	}
	before := e.latestSettings()
	if op.Change != nil {
		result, err = e.change(op, x, out)
		a.Changes = compareSettings(before, e.latestSettings())
	} else if op.Space != nil {
		a.Changes = e.effectOf(op)
		result, err = e.changeSpace(op.Space)
	} else {
		a.Client, a.Changes = op.Grant.Name, e.effectOf(op)
		result, err = e.changeGrant(op.Grant, "", x.N, e.grantableIDs(&op.Grant), out)
	}
	if err != nil {
		return "", err
	}
	e.renewAllowance(&op.Grant)
	if op.Grant.Rights != 0 {
		e.setOwner(op.Grant.Name, op.Organisation)
	}
	a.Reason = op.Reason
	nameMembers(&a, rules.OwnersOf(before))
	e.recordAct(a)
	if op.Change != nil {
		e.settleClients(before, op.Organisation, a, x.N, out)
	}
	return result, nil
}

// rehearse returns an operation in the form in which it would be carried out now, or the reason why it
// would be refused. Approvers thus see exactly the settings that the cluster would get.
func (e *Engine) rehearse(op *request.ConfigOp, x *consensus.Exec) ([]byte, error) {
	if op.Space != nil {
		_, err := e.planSpace(op.Space)
		return op.Wrap(op.Space.AppendOp(nil)), err
	}
	if op.Change == nil {
		_, err := e.clients.CheckGrant(op.Grant, e.grantableIDs(&op.Grant))
		return op.Wrap(op.Grant.AppendOp(nil)), cmp.Or(e.checkNote(op), err)
	}
	next, err := e.planChange(op, x)
	if err != nil {
		return nil, err
	}
	return op.Wrap((&request.Change{From: op.Change.From, Settings: next.Settings}).AppendOp(nil)), nil
}

// propose creates a proposal and approves it on behalf of its author. If the author already has an identical proposal
// open, that one is used instead.
//
// It never reuses an identical proposal by another author, who could then withdraw it at the last moment.
func (e *Engine) propose(op *request.ConfigOp, author publicKey, x *consensus.Exec, out *Output) (string, error) {
	encoded, err := e.rehearse(op, x)
	if err != nil {
		return "", err
	}
	r := e.clients.Register()
	for _, p := range r.Proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return e.approve(p, author, x, out)
		}
	}
	p := register.NewProposal(request.Proposal{
		Serial: r.Serial + 1, Author: author, Op: encoded, State: request.ProposalOpen, CreatedUS: e.dateUS(x.TimeUS),
	})
	admin := e.adminRules()
	if !e.clients.HasRegister(admin) {
		return e.enact(op, actBy(kindOf(op), author), x, out)
	}
	if admin.Separate() {
		if err := r.MakeRoom(p); err != nil {
			return "", err
		}
	}
	r.Serial = p.Serial
	r.Proposals = append(r.Proposals, p)
	return e.approve(p, author, x, out)
}

// vote approves, rejects or withdraws a proposal.
//
// Rejections close a proposal only once the remaining administrators are too few to approve it, so they give nobody
// more power than staying silent would.
func (e *Engine) vote(op *request.ConfigOp, admin publicKey, x *consensus.Exec, out *Output) (string, error) {
	r := e.clients.Register()
	p, err := r.CheckVote(op.Vote, admin)
	switch {
	case err != nil:
		return "", err
	case op.Vote.Withdraw:
		p.State = request.ProposalWithdrawn
		r.Changed = true
		e.reportAct(actOn(p, request.ActWithdraw, admin, p.Approvals)).Reason = op.Reason
		return rules.Withdrawn.With(), nil
	case !op.Vote.Reject:
		return e.approve(p, admin, x, out)
	case !slices.Contains(p.Rejections, admin):
		p.Rejections = append(slices.Clip(p.Rejections), admin)
		r.Changed = true
		e.reportAct(actOn(p, request.ActReject, admin, p.Approvals)).Reason = op.Reason
	}
	distinct := map[publicKey]bool{}
	for _, key := range e.latestParams().Admins {
		distinct[key] = true
	}
	needed := len(distinct) - e.adminRules().Quorum + 1
	if len(p.Rejections) >= needed {
		p.State = request.ProposalRejected
		r.Changed = true
	}
	return rules.Rejected.With(len(p.Rejections), needed), nil
}

// approve adds an approval to an open proposal, and enacts it if that completes the quorum.
//
// If the proposal cannot be carried out at this moment, it stays open and the approval is not recorded. An
// administrator therefore cannot destroy a proposal by approving it at a bad time.
func (e *Engine) approve(p *register.Proposal, admin publicKey, x *consensus.Exec, out *Output) (string, error) {
	r := e.clients.Register()
	approvals := p.Approvals
	if !slices.Contains(approvals, admin) {
		approvals = append(slices.Clip(approvals), admin)
	}
	rejections := slices.DeleteFunc(slices.Clone(p.Rejections), func(key publicKey) bool { return key == admin })
	if quorum := e.latestParams().AdminQuorum; len(approvals) < quorum {
		r.Changed = r.Changed || len(approvals) > len(p.Approvals)
		if len(p.Approvals) == 0 {
			e.reportAct(actOn(p, request.ActPropose, admin, approvals)).Changes = e.effectOf(&p.Decoded)
		} else if len(approvals) > len(p.Approvals) {
			e.reportAct(actOn(p, request.ActApprove, admin, approvals))
		}
		p.Approvals = approvals
		p.Rejections = rejections
		return "", rules.Waiting.Err(p.ID.String(), len(approvals), quorum)
	}
	result, err := e.enact(&p.Decoded, actOn(p, kindOf(&p.Decoded), p.Author, approvals), x, out)
	if err != nil {
		return "", err
	}
	p.State, p.Approvals, p.EnactedUS = request.ProposalEnacted, approvals, e.dateUS(x.TimeUS)
	p.Rejections = rejections
	r.MoveToRecord(p)
	r.Review(e.basis(x.TimeUS))
	return result, nil
}

// basis returns the basis at the given agreed time. Proposals are dated by the clocks, which is what people expect.
func (e *Engine) basis(timeUS int64) *register.Basis {
	return &register.Basis{NowUS: e.dateUS(timeUS), Settings: e.SettingsDigest(), Admins: e.latestParams().Admins}
}

// Proposals returns the proposals as of the last batch, sorted by serial number. Those that have taken effect are
// included only if enacted is set. Later batches do not modify the result, and neither may the caller.
func (e *Engine) Proposals(enacted bool) (all []request.Proposal) {
	r := e.clients.Register()
	b := e.basis(e.lastTimeUS)
	list := r.Proposals
	if enacted {
		list = slices.Concat(list, r.Record)
	}
	for _, p := range list {
		shown := p.Proposal
		shown.State, shown.Approvals = b.Judge(p)
		all = append(all, shown)
	}
	slices.SortFunc(all, func(a, b request.Proposal) int { return cmp.Compare(a.Serial, b.Serial) })
	return all
}
