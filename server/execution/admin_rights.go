package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/internal/replica/clienttable"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

type publicKey = request.Key

// cachedParams holds the agreed values of an epoch, because reading settings is expensive and epochs are immutable.
type cachedParams struct {
	epoch  *message.Epoch
	params message.Params
}

// latestParams returns the agreed values of the most recently ordered epoch. The caller must not retain the result.
func (e *Engine) latestParams() *message.Params {
	next := e.epochs.next
	if next == nil {
		return &e.cfg.Params
	}
	if e.latest.epoch != next {
		e.latest = cachedParams{epoch: next, params: e.paramsOf(next)}
	}
	return &e.latest.params
}

func (e *Engine) adminRules() request.AdminRules { return clienttable.AdminRulesOf(e.latestParams()) }

// Administration returns the administrators, and the rules for their client ids, for the next batch.
func (e *Engine) Administration() request.Administration {
	a := request.Administration{AdminRules: e.adminRules(), InForce: e.cfg.RulesVersion, Admins: e.cfg.Admins}
	if a.Separate() {
		a.Quotas = e.clients.AdminQuotas(e.latestParams())
	}
	return a
}

// changeGrant makes or revokes a grant, reports it in out, and returns the result for the client. The other arguments
// are those of clienttable.Table.ChangeGrant.
func (e *Engine) changeGrant(
	g request.Grant, manager string, n uint64, limit clienttable.Limit, out *Output,
) (string, error) {
	losers, err := e.clients.ChangeGrant(g, manager, n, limit)
	if err != nil {
		return "", err
	}
	out.Grants = append(out.Grants, e.clients.GrantOf(g.Name))
	out.Executed.Revoked = append(out.Executed.Revoked, losers...)
	if g.Rights == 0 {
		return rules.Revoked.With(), nil
	}
	return rules.Granted.With(), nil
}

// grantAsHolder executes an administrative request whose signer is not listed under admins. Such a signer is
// normally a holder: a key that has been granted the admin right.
func (e *Engine) grantAsHolder(op *request.ConfigOp, signer publicKey, x *consensus.Exec, out *Output) (string, error) {
	t := e.clients
	g := op.Grant
	if t.RevokesItself(&g, signer, e.latestParams()) {
		return e.revokeOwnName(g, signer, x.N, out)
	}
	holder := t.Holder(signer)
	r := e.adminRules()
	if op.Change != nil || op.Vote != nil || op.Space != nil || op.Organisation != "" || holder == nil {
		return "", rules.NotAnAdmin.Err()
	}
	if r.Separate() {
		t.Register().Review(e.basis(x.TimeUS))
		if err := e.checkHolder(holder, &g, t.Register()); err != nil {
			return "", err
		}
	}
	// While admin_quorum is 1, a holder may change any name, but it manages the name afterwards only if the name is new
	// or already its own.
	manager := ""
	if t.MayManage(holder.Name, g.Name) && t.HasRegister(r) {
		manager = holder.Name
	}
	if err := e.checkWriterName(holder.Name, &g, x.TimeUS); err != nil {
		return "", err
	}
	sinceUS, used, err := e.planAllowance(holder.Name, &g, x.TimeUS)
	if err != nil {
		return "", err
	}
	before := e.standingOf(g.Name)
	owner := OrganisationOf(e, holder.Name)
	result, err := e.changeGrant(g, manager, x.N, e.grantableIDs(&g), out)
	if err == nil && g.Rights != 0 {
		e.setOwner(g.Name, owner)
	}
	if after := e.standingOf(g.Name); after != before {
		a := actBy(kindOf(op), signer)
		a.Holder, a.Client, a.Reason, a.Changes = holder.Name, g.Name, op.Reason, before.compare(after)
		nameMembers(&a, rules.Owners{a.By: owner})
		e.recordAct(a)
		if used > 0 {
			e.setPair(e.allowanceKey(holder.Name), sinceUS, used)
		}
	}
	return result, err
}

// Manager returns the only holder of the admin right who may change a name, apart from the administrators. It
// returns "" if there is none, or if admin_quorum is 1 and every holder may change the name.
func (e *Engine) Manager(name string) string {
	if !e.adminRules().Separate() {
		return ""
	}
	return e.clients.Register().Managers[name]
}

// revokeOwnName executes a self-revocation. The name keeps its manager, who can then give it a new key. Open
// proposals to grant the key become void, because their authors did not know that it was stolen.
func (e *Engine) revokeOwnName(g request.Grant, signer publicKey, n uint64, out *Output) (string, error) {
	a := actBy(request.ActRevoke, signer)
	before := e.standingOf(g.Name)
	result, err := e.changeGrant(g, e.clients.Register().Managers[g.Name], n, e.grantableIDs(&g), out)
	if err == nil {
		a.Client, a.Changes = g.Name, before.compare(e.standingOf(g.Name))
		e.recordAct(a)
		e.clients.Disown(signer)
		r := e.clients.Register()
		for _, p := range r.Proposals {
			if p.State == request.ProposalOpen && p.Decoded.Grant.Key == signer {
				p.State = request.ProposalVoid
				r.Changed = true
			}
		}
	}
	return result, err
}
