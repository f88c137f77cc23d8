package execution

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/register"
	"github.com/pbft-go/pbft/server/consensus"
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
	t, latest := e.clients, e.latestParams()
	if t.RevokesItself(&op.Grant, signer, latest) {
		return Rehearsal{}
	}
	holder := t.Holder(signer)
	isGrant := op.Change == nil && op.Vote == nil && op.Space == nil
	if !slices.Contains(e.cfg.Admins, signer) && (holder == nil || (latest.RulesVersion > 0 && !isGrant)) {
		return Rehearsal{Unauthorized: true, Rejection: rules.NotAnAdmin.Err()}
	}
	x := &consensus.Exec{N: e.lastN + 1, TimeUS: max(nowUS+e.leadUS(), e.lastTimeUS)}
	reviewed := t.Register().Reviewed(e.basis(x.TimeUS))
	err := e.checkNote(op)
	switch {
	case err != nil:
	case latest.RulesVersion == 0 && !op.Versioned && op.Vote == nil:
	case slices.Contains(latest.Admins, signer):
		return e.rehearseAsAdmin(op, signer, reviewed, x)
	case !isGrant || op.Organisation != "" || holder == nil:
		err = rules.NotAnAdmin.Err()
	case e.adminRules().Separate():
		err = e.checkHolder(holder, &op.Grant, reviewed)
	}
	if err == nil && holder != nil {
		err = e.checkWriterName(holder.Name, &op.Grant, x.TimeUS)
	}
	if err == nil && holder != nil {
		_, _, err = e.planAllowance(holder.Name, &op.Grant, x.TimeUS)
	}
	if err == nil {
		_, err = e.rehearse(op, x)
	}
	return Rehearsal{Rejection: err}
}

// rehearseAsAdmin mirrors the logic of propose, vote and approve, using r in place of the register.
func (e *Engine) rehearseAsAdmin(
	op *request.ConfigOp, admin publicKey, r *register.Register, x *consensus.Exec,
) Rehearsal {
	var p *register.Proposal
	var err error
	if op.Vote != nil {
		p, err = r.CheckVote(op.Vote, admin)
	} else {
		p, err = e.rehearseProposal(e.withOwner(*op, admin), admin, r, x)
	}
	if err != nil || (op.Vote != nil && (op.Vote.Withdraw || op.Vote.Reject)) {
		return Rehearsal{Rejection: err}
	}
	approvals := len(p.Approvals)
	if !slices.Contains(p.Approvals, admin) {
		approvals++
	}
	if needed := e.latestParams().AdminQuorum; approvals < needed {
		return Rehearsal{Approvals: approvals, Needed: needed}
	}
	_, err = e.rehearse(&p.Decoded, x)
	return Rehearsal{Rejection: err}
}

// rehearseProposal returns the proposal that propose would create or reuse.
func (e *Engine) rehearseProposal(
	op *request.ConfigOp, author publicKey, r *register.Register, x *consensus.Exec,
) (*register.Proposal, error) {
	encoded, err := e.rehearse(op, x)
	if err != nil {
		return nil, err
	}
	for _, p := range r.Proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return p, nil
		}
	}
	p := register.NewProposal(request.Proposal{Author: author, Op: encoded, State: request.ProposalOpen})
	if e.adminRules().Separate() {
		return p, r.MakeRoom(p)
	}
	return p, nil
}
