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

// A Rehearsal describes what would happen if an administrative operation were executed.
type Rehearsal struct {
	Unauthorized bool  // Unauthorized is set if the signer may not even submit the operation.
	Rejection    error // Rejection is the reason why the operation would have no effect, or nil.

	// If the operation would leave a proposal waiting, Approvals is the number of approvals that the proposal would
	// have, and Needed is the number that it requires. Otherwise both are 0.
	Approvals, Needed int
}

// Rehearse returns what would happen if the next batch had the time nowUS and contained op, signed by signer. It
// makes the same checks as administer, but does not modify the state.
func (e *Engine) Rehearse(op *request.ConfigOp, signer request.Key, nowUS int64) Rehearsal {
	table := e.clients
	latest := e.latestParams()
	e.run.shares = nil // The state may have changed since they were counted.
	if table.RevokesItself(&op.Grant, signer, latest) {
		return Rehearsal{}
	}

	// A request that its signer may not submit would be skipped with its group, and never reach administer.
	holder := table.Holder(signer)
	isGrant := request.IsGrant(op)
	allowedAsHolder := holder != nil && (latest.RulesVersion == 0 || isGrant)
	if !slices.Contains(e.cfg.Admins, signer) && !allowedAsHolder {
		return Rehearsal{Unauthorized: true, Rejection: rules.NotAnAdmin.Err()}
	}

	// Other replicas do not run this rehearsal, so it reviews a copy of the register.
	exec := &consensus.Exec{N: e.lastN + 1, TimeUS: max(nowUS+e.leadUS(), e.lastTimeUS)}
	reviewed := table.Register().Reviewed(e.basis(exec.TimeUS))

	err := e.checkNote(op)
	switch {
	case err != nil:
	case latest.RulesVersion == 0 && !op.Versioned && op.Vote == nil: // The operation would be enacted directly.
	case slices.Contains(latest.Admins, signer):
		return e.rehearseAsAdmin(op, signer, reviewed, exec)
	case !isGrant || op.Organisation != "" || holder == nil:
		err = rules.NotAnAdmin.Err()
	default:
		if desk, ok := e.holderAsAgent(holder, op.Grant.Name); ok {
			return Rehearsal{Rejection: e.checkAgent(op, desk, reviewed, exec.TimeUS)}
		}
		err = e.checkOtherName(holder, &op.Grant)
		if err == nil && e.adminRules().Separate() {
			err = e.checkHolder(holder, &op.Grant, reviewed)
		}
	}

	if err == nil && holder != nil {
		err = e.checkWriterName(holder.Name, &op.Grant, exec.TimeUS)
	}
	if err == nil && holder != nil {
		_, _, err = e.planAllowance(holder.Name, &op.Grant, exec.TimeUS)
	}
	if err == nil {
		_, err = e.rehearse(op, exec)
	}
	return Rehearsal{Rejection: err}
}

// rehearseAsAdmin mirrors the logic of propose, vote and approve, using reg in place of the register.
func (e *Engine) rehearseAsAdmin(
	op *request.ConfigOp, admin publicKey, reg *clienttable.Register, exec *consensus.Exec,
) Rehearsal {
	if a, ok := e.adminAsAgent(op, admin, exec.TimeUS); ok {
		return Rehearsal{Rejection: e.checkAgent(op, a, reg, exec.TimeUS)}
	}

	var proposal *clienttable.Proposal
	var err error
	if op.Vote != nil {
		proposal, err = reg.CheckVote(op.Vote, admin)
	} else {
		proposal, err = e.rehearseProposal(e.withOwner(*op, admin), admin, reg, exec)
	}
	if err != nil {
		return Rehearsal{Rejection: err}
	}
	if op.Vote != nil && (op.Vote.Withdraw || op.Vote.Reject) {
		return Rehearsal{}
	}

	// A raise that is blocked would collect approvals, but never take effect.
	if change := proposal.Decoded.Change; change != nil {
		if err := e.checkTakenEndings(e.latestSettings(), change.Settings, proposal.Decoded.Organisation); err != nil {
			return Rehearsal{Rejection: err}
		}
	}

	approvals := len(proposal.Approvals)
	if !slices.Contains(proposal.Approvals, admin) {
		approvals++
	}
	if needed := e.latestParams().AdminQuorum; approvals < needed {
		return Rehearsal{Approvals: approvals, Needed: needed}
	}

	_, err = e.rehearse(&proposal.Decoded, exec)
	return Rehearsal{Rejection: cmp.Or(e.checkVotedGrant(&proposal.Decoded, proposal.Author), err)}
}

// rehearseProposal returns the proposal that propose would create or reuse.
func (e *Engine) rehearseProposal(
	op *request.ConfigOp, author publicKey, reg *clienttable.Register, exec *consensus.Exec,
) (*clienttable.Proposal, error) {
	encoded, err := e.rehearse(op, exec)
	if err := cmp.Or(e.checkVotedGrant(op, author), err); err != nil {
		return nil, err
	}

	for _, p := range reg.Proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return p, nil
		}
	}

	p := clienttable.NewProposal(request.Proposal{Author: author, Op: encoded, State: request.ProposalOpen})
	if e.adminRules().Separate() {
		return p, reg.MakeRoom(p)
	}
	return p, nil
}
