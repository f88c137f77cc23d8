package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// CheckVote returns the proposal that a vote concerns, or the reason for refusing the vote.
func (r *Register) CheckVote(v *request.Vote, admin request.Key) (*Proposal, error) {
	p, err := r.findOpen(v.Proposal)
	switch {
	case err != nil:
	case v.Withdraw && p.Author != admin:
		err = rules.NotTheAuthor.Err(p.ID.String())
	case v.Reject && slices.Contains(p.Approvals, admin):
		err = rules.AlreadyApproved.Err(p.ID.String())
	}
	return p, err
}

// findOpen returns an open proposal, or the reason why there is none with that id.
func (r *Register) findOpen(id request.ProposalID) (*Proposal, error) {
	has := func(p *Proposal) bool { return p.ID == id }
	i := slices.IndexFunc(r.Proposals, has)
	switch {
	case i < 0 && slices.ContainsFunc(r.Record, has):
		return nil, rules.AlreadyEnacted.Err(id.String())
	case i < 0:
		return nil, rules.NoProposal.Err(id.String())
	case r.Proposals[i].State == request.ProposalWithdrawn:
		return nil, rules.AlreadyWithdrawn.Err(id.String())
	case r.Proposals[i].State == request.ProposalExpired:
		return nil, rules.AlreadyExpired.Err(id.String())
	case r.Proposals[i].State == request.ProposalRejected:
		return nil, rules.AlreadyRejected.Err(id.String())
	case r.Proposals[i].State == request.ProposalVoid:
		return nil, rules.AlreadyVoid.Err(id.String())
	}
	return r.Proposals[i], nil
}

// MakeRoom checks that a new proposal fits within its author's quota. It drops as many of the author's closed
// proposals as necessary, oldest first.
func (r *Register) MakeRoom(next *Proposal) error {
	usage := func(counts func(*Proposal) bool) (n, size int, fits bool) {
		n = 1
		size = len(next.Op)
		for _, p := range r.Proposals {
			if p.Author == next.Author && counts(p) {
				n++
				size += len(p.Op)
			}
		}
		return n, size, n <= rules.MaxProposals && size <= rules.MaxProposalBytes
	}
	isOpen := func(p *Proposal) bool { return p.State == request.ProposalOpen }
	if n, size, fits := usage(isOpen); !fits {
		return rules.TooManyProposals.Err(rules.MaxProposals, rules.MaxProposalBytes, n, size)
	}
	for {
		if _, _, fits := usage(func(*Proposal) bool { return true }); fits {
			return nil
		}
		i := slices.IndexFunc(r.Proposals, func(p *Proposal) bool { return p.Author == next.Author && !isOpen(p) })
		r.Proposals = slices.Delete(r.Proposals, i, i+1)
	}
}

// MoveToRecord records a proposal that has taken effect. The other proposals on its subject become void.
func (r *Register) MoveToRecord(done *Proposal) {
	r.Changed = true
	r.Proposals = slices.DeleteFunc(r.Proposals, func(p *Proposal) bool { return p == done })
	for _, p := range r.Proposals {
		if p.State == request.ProposalOpen && sameSubject(&done.Decoded, &p.Decoded) {
			p.State = request.ProposalVoid
		}
	}
	r.Record = append(r.Record, done)
	size := 0
	for i, p := range slices.Backward(r.Record) {
		size += p.Size()
		if size > rules.MaxRecordBytes {
			r.Record = slices.Delete(r.Record, 0, i+1)
			return
		}
	}
}

// sameSubject reports whether two operations concern the same name, the same space, or the program.
func sameSubject(a, b *request.ConfigOp) bool {
	if a.Program != nil {
		return b.Program != nil
	}
	if a.Space != nil && b.Space != nil {
		return a.Space.Prefix == b.Space.Prefix
	}
	return a.Grant.Name != "" && a.Grant.Name == b.Grant.Name
}

// Preempts reports whether replacing the grant old with g would take a name or a key that an open proposal is about
// to assign.
//
// A proposal does not stop a holder from changing a name that it already manages, and such a change does not void the
// proposal. The holder and the proposal's author therefore cannot block each other.
func (r *Register) Preempts(old, g *request.Grant) bool {
	return slices.ContainsFunc(r.Proposals, func(p *Proposal) bool {
		wanted := &p.Decoded.Grant
		return p.State == request.ProposalOpen && wanted.Rights != 0 &&
			((wanted.Name == g.Name && old.IDs == 0) || (wanted.Name != g.Name && wanted.Key == g.Key && old.Key != g.Key))
	})
}

// PromisesElsewhere reports whether an open proposal is about to give the key of g to another name.
func (r *Register) PromisesElsewhere(g *request.Grant) bool {
	return slices.ContainsFunc(r.Proposals, func(p *Proposal) bool {
		wanted := &p.Decoded.Grant
		return p.State == request.ProposalOpen && wanted.Rights != 0 && wanted.Name != g.Name && wanted.Key == g.Key
	})
}

// VoidGrantsOf voids the open proposals to grant a name, but not those to revoke it.
func (r *Register) VoidGrantsOf(name string) {
	for _, p := range r.Proposals {
		if wanted := &p.Decoded.Grant; p.State == request.ProposalOpen && wanted.Rights != 0 && wanted.Name == name {
			p.State = request.ProposalVoid
			r.Changed = true
		}
	}
}
