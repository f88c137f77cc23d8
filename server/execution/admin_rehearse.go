package execution

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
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
	if e.revokesItself(&op.Grant, signer) {
		return Rehearsal{}
	}
	t, latest := e.clients, e.latestParams()
	isGrant := op.Change == nil && op.Vote == nil && op.Space == nil
	if !slices.Contains(e.cfg.Admins, signer) && (!t.grants.holders[signer] || latest.RulesVersion > 0 && !isGrant) {
		return Rehearsal{Unauthorized: true, Rejection: rules.NotAnAdmin.Err()}
	}
	x := &consensus.Exec{N: e.lastN + 1, TimeUS: max(nowUS+e.leadUS(), e.lastTimeUS)}
	reviewed := t.grants.register.reviewed(e.basis(x.TimeUS))
	err := e.checkNote(op)
	switch {
	case err != nil:
	case latest.RulesVersion == 0 && !op.Versioned && op.Vote == nil:
	case slices.Contains(latest.Admins, signer):
		return e.rehearseAsAdmin(op, signer, reviewed, x)
	case !isGrant || op.Organisation != "" || !t.grants.holders[signer]:
		err = rules.NotAnAdmin.Err()
	case e.adminRules().Separate():
		// checkHolder consults the register, which execution would have reviewed first.
		actual := t.grants.register
		t.grants.register = *reviewed
		err = t.checkHolder(t.grants.owners[signer].grant, &op.Grant)
		t.grants.register = actual
	}
	if err == nil && t.grants.holders[signer] {
		err = e.checkWriterName(t.grants.owners[signer].name, &op.Grant, x.TimeUS)
	}
	if err == nil && t.grants.holders[signer] {
		_, _, err = e.planAllowance(t.grants.owners[signer].name, &op.Grant, x.TimeUS)
	}
	if err == nil {
		_, err = e.rehearse(op, x)
	}
	return Rehearsal{Rejection: err}
}

// reviewed returns a copy of the register in which the proposals are up to date. The copy's proposals may be modified.
func (r *register) reviewed(b *basis) *register {
	c := *r
	c.proposals = make([]*proposal, len(r.proposals))
	for i, p := range r.proposals {
		c.proposals[i] = new(*p)
	}
	c.review(b)
	return &c
}

// rehearseAsAdmin mirrors the logic of propose, vote and approve, using r in place of the register.
func (e *Engine) rehearseAsAdmin(op *request.ConfigOp, admin publicKey, r *register, x *consensus.Exec) Rehearsal {
	var p *proposal
	var err error
	if op.Vote != nil {
		p, err = r.checkVote(op.Vote, admin)
	} else {
		p, err = e.rehearseProposal(e.withOwner(*op, admin), admin, r, x)
	}
	if err != nil || op.Vote != nil && (op.Vote.Withdraw || op.Vote.Reject) {
		return Rehearsal{Rejection: err}
	}
	approvals := len(p.Approvals)
	if !slices.Contains(p.Approvals, admin) {
		approvals++
	}
	if needed := e.latestParams().AdminQuorum; approvals < needed {
		return Rehearsal{Approvals: approvals, Needed: needed}
	}
	_, err = e.rehearse(&p.op, x)
	return Rehearsal{Rejection: err}
}

// rehearseProposal returns the proposal that propose would create or reuse.
func (e *Engine) rehearseProposal(
	op *request.ConfigOp, author publicKey, r *register, x *consensus.Exec,
) (*proposal, error) {
	encoded, err := e.rehearse(op, x)
	if err != nil {
		return nil, err
	}
	for _, p := range r.proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return p, nil
		}
	}
	p := newProposal(request.Proposal{Author: author, Op: encoded, State: request.ProposalOpen})
	if e.adminRules().Separate() {
		return p, r.makeRoom(p)
	}
	return p, nil
}
