package sim

import (
	"bytes"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution"
)

// approvals models a board's proposals. It relies on the engine only for the ids of proposals and for whether
// a request was refused, and counts the signers itself.
type approvals struct {
	requests  []adminRequest // requests holds the administrators' requests in the batch being checked.
	proposals map[request.ProposalID]*modelProposal
	settings  []byte // settings holds the settings of the last change that had enough approvals.
}

// An adminRequest is a request of KindConfig that a batch executes.
type adminRequest struct {
	key    requestKey
	signer request.Key
	op     []byte
}

type modelProposal struct {
	op      request.ConfigOp
	author  request.Key
	signers map[request.Key]bool
}

// checkApprovals checks that a batch changes grants and settings only as a quorum of the board has approved,
// and that no administrator can hinder such a quorum (I28). It also applies the grants to the model.
func (k *checker) checkApprovals(x *consensus.Exec, out *execution.Output) {
	if !k.w.plan.hasBoard() {
		return
	}
	r := &k.history.rights
	revoked := map[string]bool{}
	for _, g := range out.Grants {
		before, exists := r.grants[g.Name]
		revoked[g.Name] = exists && before.Rights == 0
	}

	var grants []request.Grant
	for _, req := range r.requests {
		switch p := k.countApproval(x, req); {
		case p == nil:
		case p.op.Change != nil:
			r.settings = p.op.Change.Settings
			k.w.cover.add("changes approved by a board")
		default:
			grants = append(grants, p.op.Grant)
			r.grants[p.op.Grant.Name] = p.op.Grant
			k.w.cover.add("grants approved by a board")
		}
	}
	r.requests = nil

	// The first batch after a raise begins by lowering the ids of the revoked names, which needs no approval.
	enacted := out.Grants
	for len(enacted) > len(grants) && enacted[0].Rights == 0 && revoked[enacted[0].Name] {
		enacted = enacted[1:]
	}
	same := func(a, b request.Grant) bool { return a.Name == b.Name && a.Key == b.Key && a.Rights == b.Rights }
	if !slices.EqualFunc(enacted, grants, same) {
		k.fail("I28", "batch %d enacts the grants %v, but the board approved %v", x.N, out.Grants, grants)
	}
	if next := out.Executed.Next; next != nil && !bytes.Equal(next.Settings, r.settings) {
		k.fail("I28", "batch %d orders the settings %v, but the board approved %v", x.N, next.Settings, r.settings)
	}
}

// countApproval applies a request to the model. It returns the proposal that should take effect as a result,
// or nil.
func (k *checker) countApproval(x *consensus.Exec, req adminRequest) *modelProposal {
	all := k.history.rights.proposals
	result := k.history.answers[req.key].value
	op, _ := request.ParseConfigOp(req.op) // The batch is valid.
	id, waiting := waitingFor(result)
	refused := !waiting && strings.HasPrefix(string(result), "ERROR ")
	if op.Vote != nil {
		id = op.Vote.Proposal
	} else if waiting && all[id] == nil {
		all[id] = &modelProposal{op: op, author: req.signer, signers: make(map[request.Key]bool)}
	}
	p := all[id]
	switch {
	case refused && op.Vote != nil && !op.Vote.Withdraw && p != nil &&
		p.author != k.w.keys.public(rogue) && p.op.Change == nil:
		k.fail("I28", "batch %d refuses the approval of an honest administrator's grant: %s", x.N, result)
		return nil
	case refused:
		return nil
	case p == nil:
		k.fail("I28", "batch %d answers %q to a request that belongs to no open proposal", x.N, result)
		return nil
	case op.Vote != nil && op.Vote.Withdraw:
		k.fail("I28", "batch %d lets the rogue withdraw proposal %s of another administrator", x.N, id)
		return nil
	}
	p.signers[req.signer] = true
	if waiting != (len(p.signers) < boardQuorum) {
		k.fail("I28", "batch %d answers %q to proposal %s, which %d administrators have approved",
			x.N, result, id, len(p.signers))
		return nil
	}
	if waiting {
		if p.author == k.w.keys.public(rogue) && len(p.signers) == boardQuorum-1 {
			k.w.cover.add("rogue proposals that lack one approval")
		}
		return nil
	}
	delete(all, id)
	return p
}
