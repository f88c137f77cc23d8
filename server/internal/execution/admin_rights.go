package execution

import (
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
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
	changed := e.watchName(g.Name)
	losers, err := e.clients.ChangeGrant(g, manager, n, limit)
	if err != nil {
		return "", err
	}
	changed()

	out.Grants = append(out.Grants, e.clients.GrantOf(g.Name))
	out.Executed.Revoked = append(out.Executed.Revoked, losers...)

	if g.Rights == 0 {
		return rules.Revoked.With(), nil
	}
	return rules.Granted.With(), nil
}

// grantAsHolder executes an administrative request whose signer is not listed under admins. Such a signer is
// normally a holder: a key that has been granted the admin right.
func (e *Engine) grantAsHolder(
	op *request.ConfigOp, signer publicKey, exec *consensus.Exec, out *Output,
) (string, error) {
	table := e.clients
	grant := op.Grant

	// Giving up one's own name does not need the admin right.
	if table.RevokesItself(&grant, signer, e.latestParams()) {
		return e.revokeOwnName(grant, signer, exec.N, out)
	}

	holder := table.Holder(signer)
	admin := e.adminRules()
	isPlainGrant := request.IsGrant(op) && op.Organisation == ""
	if !isPlainGrant || holder == nil {
		return "", rules.NotAnAdmin.Err()
	}

	if desk, ok := e.holderAsAgent(holder, grant.Name); ok {
		return e.grantAsAgent(op, desk, exec, out)
	}
	if err := e.checkOtherName(holder, &grant); err != nil {
		return "", err
	}

	// While administrators need each other's approval, a holder must not offer one of them a way round the others.
	if admin.Separate() {
		table.Register().Review(e.basis(exec.TimeUS))
		if err := e.checkHolder(holder, &grant, table.Register()); err != nil {
			return "", err
		}
	}

	// While admin_quorum is 1, a holder may change any name, but it manages the name afterwards only if the name is new
	// or already its own.
	manager := ""
	if table.MayManage(holder.Name, grant.Name) && table.HasRegister(admin) {
		manager = holder.Name
	}

	if err := e.checkWriterName(holder.Name, &grant, exec.TimeUS); err != nil {
		return "", err
	}
	sinceUS, used, err := e.planAllowance(holder.Name, &grant, exec.TimeUS)
	if err != nil {
		return "", err
	}

	before := e.standingOf(grant.Name)
	owner := e.OrganisationOf(holder.Name)
	result, err := e.changeGrant(grant, manager, exec.N, e.grantableIDs(&grant), out)
	if err == nil && grant.Rights != 0 {
		e.setOwner(grant.Name, owner)
		e.resetRetention(grant.Name, before)
	}

	// A request that changes nothing leaves no act, or a holder could grow the trail without limit by repeating it.
	if after := e.standingOf(grant.Name); after != before {
		act := actBy(kindOf(op), signer)
		act.Holder = holder.Name
		act.Client = grant.Name
		act.Reason = op.Reason
		act.Changes = before.compare(after)
		nameMembers(&act, rules.Owners{act.By: owner})
		e.recordAct(act)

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
	act := actBy(request.ActRevoke, signer)
	before := e.standingOf(g.Name)
	result, err := e.changeGrant(g, e.clients.Register().Managers[g.Name], n, e.grantableIDs(&g), out)
	if err != nil {
		return "", err
	}

	act.Client = g.Name
	act.Changes = before.compare(e.standingOf(g.Name))
	e.recordAct(act)

	e.clients.Disown(signer)
	reg := e.clients.Register()
	for _, p := range reg.Proposals {
		if p.State == request.ProposalOpen && p.Decoded.Grant.Key == signer {
			p.State = request.ProposalVoid
			reg.Changed = true
		}
	}
	return result, nil
}
