package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Basis holds everything that open proposals depend on, apart from the grants. A rejoin affects none of it.
type Basis struct {
	NowUS    int64
	Settings crypto.Digest
	Admins   []request.Key
}

func (b *Basis) removed(key request.Key) bool { return !slices.Contains(b.Admins, key) }

// Judge returns the current state of a proposal, and the approvals that still count.
func (b *Basis) Judge(p *Proposal) (request.ProposalState, []request.Key) {
	switch {
	case p.State != request.ProposalOpen:
	case b.NowUS-p.CreatedUS >= rules.ProposalLifetime.Microseconds():
		return request.ProposalExpired, p.Approvals
	case b.removed(p.Author), p.Decoded.Change != nil && p.Decoded.Change.From != b.Settings:
		return request.ProposalVoid, p.Approvals
	case slices.ContainsFunc(p.Approvals, b.removed):
		return p.State, slices.DeleteFunc(slices.Clone(p.Approvals), b.removed)
	}
	return p.State, p.Approvals
}

// Review brings the states of the proposals up to date. It runs before each request from an administrator, because
// time passes and because sealing or restoring a cluster changes its settings. It runs again after each proposal
// takes effect, so that reverting a change later does not revive the proposals that it voided.
func (r *Register) Review(b *Basis) {
	before := len(r.Proposals)
	r.Proposals = slices.DeleteFunc(r.Proposals, func(p *Proposal) bool {
		return b.NowUS-p.CreatedUS >= rules.ProposalMemory.Microseconds()
	})
	r.Changed = r.Changed || len(r.Proposals) < before
	for _, p := range r.Proposals {
		state, approvals := b.Judge(p)
		r.Changed = r.Changed || state != p.State || len(approvals) < len(p.Approvals)
		p.State = state
		p.Approvals = approvals
		if state == request.ProposalOpen && slices.ContainsFunc(p.Rejections, b.removed) {
			p.Rejections = slices.DeleteFunc(slices.Clone(p.Rejections), b.removed)
			r.Changed = true
		}
	}
}

// Redate runs when the clocks have been set back to nowUS. A proposal with a later date would outlive its lifetime by
// the error of the clocks.
func (r *Register) Redate(nowUS int64) {
	for _, p := range r.Proposals {
		if p.CreatedUS > nowUS {
			p.CreatedUS = nowUS
			r.Changed = true
		}
	}
}

// Reviewed returns a copy of the register in which the proposals are up to date. The copy's proposals may be modified.
func (r *Register) Reviewed(b *Basis) *Register {
	c := *r
	c.Proposals = make([]*Proposal, len(r.Proposals))
	for i, p := range r.Proposals {
		c.Proposals[i] = new(*p)
	}
	c.Review(b)
	return &c
}
