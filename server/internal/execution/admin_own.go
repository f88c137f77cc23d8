package execution

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
)

// From version 10 of the rules on, an organisation's administrators and help desks grant and revoke its own names at
// once. A vote can revoke such a name, which bars it, and can grant it only if that organisation proposes to. The
// results are replicated state, so the order of the checks is frozen.

// An agent acts for an organisation without a vote.
type agent struct {
	key          publicKey
	organisation string         // organisation is empty for a help desk that has none, which may then do nothing.
	desk         *request.Grant // desk is nil for an administrator.
}

// adminAsAgent reports whether an administrator's operation needs no vote. A grant does if the name is barred, or if
// the organisation's allowance is used up, which a stolen help desk must not be able to turn against it.
func (e *Engine) adminAsAgent(op *request.ConfigOp, admin publicKey, timeUS int64) (agent, bool) {
	g := &op.Grant
	if !request.IsGrant(op) || !e.isOwnName(g.Name) {
		return agent{}, false
	}

	a := agent{key: admin, organisation: e.organisationOfAdmin(admin)}
	if a.organisation == "" || a.organisation != e.keeperOf(g.Name) {
		return a, false
	}
	_, _, allowed := e.countRegrant(ownAllowanceKey(a.organisation), g, timeUS)
	return a, g.Rights == 0 || (allowed && !e.recordOf(g.Name).barred)
}

// holderAsAgent reports whether these rules decide on a holder's change of a name. They always do for a help desk that
// was appointed without a vote, because a holder's powers over other names take one.
func (e *Engine) holderAsAgent(holder *request.Grant, name string) (agent, bool) {
	if !e.isOwnName(name) && !e.isOwnName(holder.Name) {
		return agent{}, false
	}
	return agent{key: holder.Key, organisation: e.keeperOf(holder.Name), desk: holder}, true
}

// checkDesk refuses what an administrator of a help desk's organisation could do, but the desk cannot.
func (e *Engine) checkDesk(a agent, g *request.Grant) error {
	switch {
	case a.organisation == "":
		return rules.DeskOfNone.Err(a.desk.Name, g.Name)
	case !e.isOwnName(g.Name) || e.keeperOf(g.Name) != a.organisation:
		return rules.DeskNames.Err(a.desk.Name, a.organisation, a.organisation, g.Name)
	case (g.Rights|e.clients.GrantOf(g.Name).Rights)&request.RightAdmin != 0:
		return rules.DeskAndDesk.Err(a.organisation)
	case g.Rights != 0 && e.recordOf(g.Name).barred:
		return rules.NameBarred.Err(g.Name, a.organisation)
	}
	return nil
}

// checkOwnGrant returns an error unless an organisation may make a grant of an own name, with or without a vote.
func (e *Engine) checkOwnGrant(op *request.ConfigOp, organisation string) error {
	g := &op.Grant
	switch keeper := e.keeperOf(g.Name); {
	case keeper == "":
		return rules.EndingClosed.Err(g.Name)
	case keeper != organisation:
		return rules.NotYourName.Err(g.Name, keeper)
	case op.Organisation != "" && op.Organisation != keeper:
		return rules.NameStays.Err(g.Name, op.Organisation)
	case e.isMembersKey(g.Key): // Revoking the name would drop the requests that the member has signed.
		return rules.MembersKey.Err(g.Name)
	}
	return cmp.Or(rules.CheckOwnName(g.Name), e.checkShare(g, organisation))
}

func (e *Engine) isMembersKey(key publicKey) bool {
	latest := e.latestParams()
	isKey := func(replica crypto.PublicKey) bool { return bytes.Equal(replica, key[:]) }
	return slices.Contains(latest.Admins, key) || slices.ContainsFunc(latest.Keys, isKey)
}

// checkAgent returns the reason for refusing an agent's grant or revocation. reviewed is the register, or a copy of it,
// with its proposals up to date.
func (e *Engine) checkAgent(op *request.ConfigOp, a agent, reviewed *clienttable.Register, timeUS int64) error {
	g := &op.Grant
	if a.desk != nil {
		if err := e.checkDesk(a, g); err != nil {
			return err
		}
	}

	if g.Rights != 0 {
		if err := e.checkOwnGrant(op, a.organisation); err != nil {
			return err
		}
		if g.Key != e.clients.GrantOf(g.Name).Key && reviewed.PromisesElsewhere(g) {
			return rules.NameProposed.Err(g.Name)
		}
		if _, _, allowed := e.countRegrant(ownAllowanceKey(a.organisation), g, timeUS); !allowed {
			return rules.OwnRegrantsUsed.Err(a.organisation, rules.MaxRegrants, a.organisation)
		}
	}

	_, err := e.clients.CheckGrant(*g, e.grantableIDs(g))
	return err
}

// grantAsAgent executes an agent's grant or revocation.
func (e *Engine) grantAsAgent(op *request.ConfigOp, a agent, exec *consensus.Exec, out *Output) (string, error) {
	reg := e.clients.Register()
	reg.Review(e.basis(exec.TimeUS))
	if err := e.checkAgent(op, a, reg, exec.TimeUS); err != nil {
		return "", err
	}

	g := op.Grant
	before := e.standingOf(g.Name)
	sinceUS, used, _ := e.countRegrant(ownAllowanceKey(a.organisation), &g, exec.TimeUS)
	result, err := e.changeGrant(g, "", exec.N, e.grantableIDs(&g), out)

	// A request that changes nothing leaves no act, or an agent could grow the trail without limit by repeating it.
	after := e.standingOf(g.Name)
	if after == before {
		return result, err
	}

	if used > 0 {
		e.setPair(ownAllowanceKey(a.organisation), sinceUS, used)
	}
	e.resetRetention(g.Name, before)

	// A proposed revocation stays open, or the organisation could dodge the vote.
	reg.VoidGrantsOf(g.Name)

	act := actBy(kindOf(op), a.key)
	act.Client = g.Name
	act.Reason = op.Reason
	act.Changes = before.compare(after)
	if a.desk != nil {
		act.Holder = a.desk.Name
	}
	nameMembers(&act, rules.Owners{act.By: a.organisation})
	e.recordAct(act)
	return result, nil
}

// checkVotedGrant refuses a proposal for a grant that not even a quorum may make. It accepts all other operations.
func (e *Engine) checkVotedGrant(op *request.ConfigOp, author publicKey) error {
	g := &op.Grant
	switch {
	case g.Rights == 0:
		return nil
	case e.isOwnName(g.Name):
		return e.checkOwnGrant(op, e.organisationOfAdmin(author))
	}
	return cmp.Or(e.checkMove(g.Name, op.Organisation), e.checkShare(g, commonShare))
}

// onlyBars reports whether a vote on g would bar a name that has no rights at the moment. It must be able to, or the
// name's organisation could dodge it by briefly revoking the name itself.
func (e *Engine) onlyBars(g *request.Grant) bool {
	record := e.recordOf(g.Name)
	return g.Rights == 0 && record.own && !record.barred && e.clients.GrantOf(g.Name).Rights == 0
}

// enactGrant makes or revokes a grant that the administrators have approved, and adds any bar to act.
func (e *Engine) enactGrant(g request.Grant, act *request.Act, n uint64, out *Output) (result string, err error) {
	if e.onlyBars(&g) {
		result = rules.Revoked.With()
	} else if result, err = e.changeGrant(g, "", n, e.grantableIDs(&g), out); err != nil {
		return "", err
	}

	if record := e.recordOf(g.Name); record.own && record.barred != (g.Rights == 0) {
		words := map[bool]string{false: "no", true: "yes"}
		act.Changes = append(act.Changes,
			request.Difference{Name: "barred", Before: words[record.barred], After: words[!record.barred]})
		record.barred = !record.barred
		e.setRecord(g.Name, record)
	}
	return result, nil
}

// checkOtherName refuses what version 10 takes from a holder that the administrators have appointed, when it grants a
// name that is nobody's own.
func (e *Engine) checkOtherName(holder, g *request.Grant) error {
	if g.Rights == 0 {
		return nil
	}

	isConfined := e.cfg.RulesVersion >= rules.OwnClientsSince && e.adminRules().Separate() && e.keyHost.Organisations() > 0
	if isConfined && e.clients.GrantOf(g.Name).IDs == 0 {
		if organisation := e.keeperOf(holder.Name); organisation != "" {
			return rules.DeskNames.Err(holder.Name, organisation, organisation, g.Name)
		}
		if rules.EndingOf(g.Name) != "" { // It would keep a future organisation from its name.
			return rules.DeskOfNone.Err(holder.Name, g.Name)
		}
	}
	return cmp.Or(e.checkMove(g.Name, e.OrganisationOf(holder.Name)), e.checkShare(g, commonShare))
}
