package execution

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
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
	e.clients.grants.register.review(e.basis(x.TimeUS))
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
		result, err = e.clients.changeGrant(op.Grant, "", x.N, e.grantableIDs(&op.Grant), out)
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
		_, err := e.clients.checkGrant(op.Grant, e.grantableIDs(&op.Grant))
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
	r := &e.clients.grants.register
	for _, p := range r.proposals {
		if p.State == request.ProposalOpen && p.Author == author && bytes.Equal(p.Op, encoded) {
			return e.approve(p, author, x, out)
		}
	}
	p := newProposal(request.Proposal{
		Serial: r.serial + 1, Author: author, Op: encoded, State: request.ProposalOpen, CreatedUS: e.dateUS(x.TimeUS),
	})
	admin := e.adminRules()
	if !e.clients.hasRegister(admin) {
		return e.enact(op, actBy(kindOf(op), author), x, out)
	}
	if admin.Separate() {
		if err := r.makeRoom(p); err != nil {
			return "", err
		}
	}
	r.serial, r.proposals = p.Serial, append(r.proposals, p)
	return e.approve(p, author, x, out)
}

// vote approves, rejects or withdraws a proposal.
//
// Rejections close a proposal only once the remaining administrators are too few to approve it, so they give nobody
// more power than staying silent would.
func (e *Engine) vote(op *request.ConfigOp, admin publicKey, x *consensus.Exec, out *Output) (string, error) {
	r := &e.clients.grants.register
	p, err := r.checkVote(op.Vote, admin)
	switch {
	case err != nil:
		return "", err
	case op.Vote.Withdraw:
		p.State, r.changed = request.ProposalWithdrawn, true
		e.reportAct(p.act(request.ActWithdraw, admin, p.Approvals)).Reason = op.Reason
		return rules.Withdrawn.With(), nil
	case !op.Vote.Reject:
		return e.approve(p, admin, x, out)
	case !slices.Contains(p.Rejections, admin):
		p.Rejections, r.changed = append(slices.Clip(p.Rejections), admin), true
		e.reportAct(p.act(request.ActReject, admin, p.Approvals)).Reason = op.Reason
	}
	distinct := map[publicKey]bool{}
	for _, key := range e.latestParams().Admins {
		distinct[key] = true
	}
	needed := len(distinct) - e.adminRules().Quorum + 1
	if len(p.Rejections) >= needed {
		p.State, r.changed = request.ProposalRejected, true
	}
	return rules.Rejected.With(len(p.Rejections), needed), nil
}

// checkVote returns the proposal that a vote concerns, or the reason for refusing the vote.
func (r *register) checkVote(v *request.Vote, admin publicKey) (*proposal, error) {
	p, err := r.findOpen(v.Proposal)
	switch {
	case err != nil:
	case v.Withdraw && p.Author != admin:
		err = rules.NotTheAuthor.Err(p.id.String())
	case v.Reject && slices.Contains(p.Approvals, admin):
		err = rules.AlreadyApproved.Err(p.id.String())
	}
	return p, err
}

// approve adds an approval to an open proposal, and enacts it if that completes the quorum.
//
// If the proposal cannot be carried out at this moment, it stays open and the approval is not recorded. An
// administrator therefore cannot destroy a proposal by approving it at a bad time.
func (e *Engine) approve(p *proposal, admin publicKey, x *consensus.Exec, out *Output) (string, error) {
	r, approvals := &e.clients.grants.register, p.Approvals
	if !slices.Contains(approvals, admin) {
		approvals = append(slices.Clip(approvals), admin)
	}
	rejections := slices.DeleteFunc(slices.Clone(p.Rejections), func(key publicKey) bool { return key == admin })
	if quorum := e.latestParams().AdminQuorum; len(approvals) < quorum {
		r.changed = r.changed || len(approvals) > len(p.Approvals)
		if len(p.Approvals) == 0 {
			e.reportAct(p.act(request.ActPropose, admin, approvals)).Changes = e.effectOf(&p.op)
		} else if len(approvals) > len(p.Approvals) {
			e.reportAct(p.act(request.ActApprove, admin, approvals))
		}
		p.Approvals, p.Rejections = approvals, rejections
		return "", rules.Waiting.Err(p.id.String(), len(approvals), quorum)
	}
	result, err := e.enact(&p.op, p.act(kindOf(&p.op), p.Author, approvals), x, out)
	if err != nil {
		return "", err
	}
	p.State, p.Approvals, p.EnactedUS = request.ProposalEnacted, approvals, e.dateUS(x.TimeUS)
	p.Rejections = rejections
	r.moveToRecord(p)
	r.review(e.basis(x.TimeUS))
	return result, nil
}

// findOpen returns an open proposal, or the reason why there is none with that id.
func (r *register) findOpen(id request.ProposalID) (*proposal, error) {
	has := func(p *proposal) bool { return p.id == id }
	i := slices.IndexFunc(r.proposals, has)
	switch {
	case i < 0 && slices.ContainsFunc(r.record, has):
		return nil, rules.AlreadyEnacted.Err(id.String())
	case i < 0:
		return nil, rules.NoProposal.Err(id.String())
	case r.proposals[i].State == request.ProposalWithdrawn:
		return nil, rules.AlreadyWithdrawn.Err(id.String())
	case r.proposals[i].State == request.ProposalExpired:
		return nil, rules.AlreadyExpired.Err(id.String())
	case r.proposals[i].State == request.ProposalRejected:
		return nil, rules.AlreadyRejected.Err(id.String())
	case r.proposals[i].State == request.ProposalVoid:
		return nil, rules.AlreadyVoid.Err(id.String())
	}
	return r.proposals[i], nil
}

// makeRoom checks that a new proposal fits within its author's quota. It drops as many of the author's closed
// proposals as necessary, oldest first.
func (r *register) makeRoom(next *proposal) error {
	usage := func(counts func(*proposal) bool) (n, size int, fits bool) {
		n, size = 1, len(next.Op)
		for _, p := range r.proposals {
			if p.Author == next.Author && counts(p) {
				n, size = n+1, size+len(p.Op)
			}
		}
		return n, size, n <= rules.MaxProposals && size <= rules.MaxProposalBytes
	}
	isOpen := func(p *proposal) bool { return p.State == request.ProposalOpen }
	if n, size, fits := usage(isOpen); !fits {
		return rules.TooManyProposals.Err(rules.MaxProposals, rules.MaxProposalBytes, n, size)
	}
	for {
		if _, _, fits := usage(func(*proposal) bool { return true }); fits {
			return nil
		}
		i := slices.IndexFunc(r.proposals, func(p *proposal) bool { return p.Author == next.Author && !isOpen(p) })
		r.proposals = slices.Delete(r.proposals, i, i+1)
	}
}

// moveToRecord records a proposal that has taken effect. The other proposals for its name or its space become void.
func (r *register) moveToRecord(done *proposal) {
	r.changed = true
	r.proposals = slices.DeleteFunc(r.proposals, func(p *proposal) bool { return p == done })
	for _, p := range r.proposals {
		if p.State == request.ProposalOpen && sameSubject(&done.op, &p.op) {
			p.State = request.ProposalVoid
		}
	}
	r.record = append(r.record, done)
	size := 0
	for i, p := range slices.Backward(r.record) {
		size += p.Size()
		if size > rules.MaxRecordBytes {
			r.record = slices.Delete(r.record, 0, i+1)
			return
		}
	}
}

// A basis holds everything that open proposals depend on, apart from the grants. A rejoin affects none of it.
type basis struct {
	nowUS    int64
	settings crypto.Digest
	admins   []publicKey
}

// basis returns the basis at the given agreed time. Proposals are dated by the clocks, which is what people expect.
func (e *Engine) basis(timeUS int64) *basis {
	return &basis{e.dateUS(timeUS), e.SettingsDigest(), e.latestParams().Admins}
}

func (b *basis) removed(key publicKey) bool { return !slices.Contains(b.admins, key) }

// judge returns the current state of a proposal, and the approvals that still count.
func (b *basis) judge(p *proposal) (request.ProposalState, []publicKey) {
	switch {
	case p.State != request.ProposalOpen:
	case b.nowUS-p.CreatedUS >= rules.ProposalLifetime.Microseconds():
		return request.ProposalExpired, p.Approvals
	case b.removed(p.Author), p.op.Change != nil && p.op.Change.From != b.settings:
		return request.ProposalVoid, p.Approvals
	case slices.ContainsFunc(p.Approvals, b.removed):
		return p.State, slices.DeleteFunc(slices.Clone(p.Approvals), b.removed)
	}
	return p.State, p.Approvals
}

// review brings the states of the proposals up to date. It runs before each request from an administrator, because
// time passes and because sealing or restoring a cluster changes its settings. It runs again after each proposal
// takes effect, so that reverting a change later does not revive the proposals that it voided.
func (r *register) review(b *basis) {
	before := len(r.proposals)
	r.proposals = slices.DeleteFunc(r.proposals, func(p *proposal) bool {
		return b.nowUS-p.CreatedUS >= rules.ProposalMemory.Microseconds()
	})
	r.changed = r.changed || len(r.proposals) < before
	for _, p := range r.proposals {
		state, approvals := b.judge(p)
		r.changed = r.changed || state != p.State || len(approvals) < len(p.Approvals)
		p.State, p.Approvals = state, approvals
		if state == request.ProposalOpen && slices.ContainsFunc(p.Rejections, b.removed) {
			p.Rejections, r.changed = slices.DeleteFunc(slices.Clone(p.Rejections), b.removed), true
		}
	}
}

// redate runs when the clocks have been set back to nowUS. A proposal with a later date would outlive its lifetime by
// the error of the clocks.
func (r *register) redate(nowUS int64) {
	for _, p := range r.proposals {
		if p.CreatedUS > nowUS {
			p.CreatedUS, r.changed = nowUS, true
		}
	}
}

// Proposals returns the proposals as of the last batch, sorted by serial number. Those that have taken effect are
// included only if enacted is set. Later batches do not modify the result, and neither may the caller.
func (e *Engine) Proposals(enacted bool) (all []request.Proposal) {
	r, b := &e.clients.grants.register, e.basis(e.lastTimeUS)
	list := r.proposals
	if enacted {
		list = slices.Concat(list, r.record)
	}
	for _, p := range list {
		shown := p.Proposal
		shown.State, shown.Approvals = b.judge(p)
		all = append(all, shown)
	}
	slices.SortFunc(all, func(a, b request.Proposal) int { return cmp.Compare(a.Serial, b.Serial) })
	return all
}
