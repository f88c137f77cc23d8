package execution

import (
	"slices"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// This file decides who may submit what under the name "admin", and what holders may do. A holder is a key that has
// been granted the admin right. While admin_quorum is above 1, each key has its own quota of every resource that it
// could otherwise exhaust.

// latestParams returns the agreed values of the most recently ordered epoch. The caller must not retain the result.
func (e *Engine) latestParams() *message.Params {
	next, a := e.epochs.next, &e.clients.grants
	if next == nil {
		return &e.cfg.Params
	}
	if a.settledFor != next { // Reading settings is expensive, and epochs are immutable.
		a.settledFor, a.settled = next, e.paramsOf(next)
	}
	return &a.settled
}

func adminRulesOf(p *message.Params) request.AdminRules {
	return request.AdminRules{Version: p.RulesVersion, Quorum: max(p.AdminQuorum, 1)}
}

func (e *Engine) adminRules() request.AdminRules { return adminRulesOf(e.latestParams()) }

// Administration returns the administrators, and the rules for their client ids, for the next batch.
func (e *Engine) Administration() request.Administration {
	a := request.Administration{AdminRules: e.adminRules(), InForce: e.cfg.RulesVersion, Admins: e.cfg.Admins}
	if a.Separate() {
		a.Quotas = e.clients.grants.quotas(e.latestParams())
	}
	return a
}

// quotaOf returns a key's quota of client ids, which applies while each key has separate ids.
//
// It counts the ids that the key itself has started to use, rather than the entries with the key's prefix, which
// any holder of the admin right could have created under version 0. The key's request.AdminID is counted from the
// start, so that other uses of the key cannot leave it without an id to vote with.
func (a *grants) quotaOf(key publicKey, p *message.Params) request.Quota {
	q := request.Quota{Used: 1 + a.register.usedIDs[request.AdminID(key)]}
	switch {
	case slices.Contains(p.Admins, key):
		q.Most = rules.AdminIDsEach(len(p.Admins))
	case a.holders[key]:
		q.Most = rules.HolderIDs
	}
	return q
}

// quotas returns the quota of every key that has one, indexed by the key's request.AdminID.
func (a *grants) quotas(p *message.Params) map[string]request.Quota {
	all := make(map[string]request.Quota, len(p.Admins)+len(a.holders))
	for key := range a.holders { //maporder: the result is a map
		all[request.AdminID(key)] = a.quotaOf(key, p)
	}
	for _, key := range p.Admins {
		all[request.AdminID(key)] = a.quotaOf(key, p)
	}
	return all
}

// reservedForAdmins returns the number of entries in the client table that the name "admin" may eventually occupy
// under the agreed values p. newHolders is the number of keys that are about to be granted the admin right.
func (t *clientTable) reservedForAdmins(p *message.Params, newHolders int) int {
	n := t.grants.ids[request.AdminClient]
	if !adminRulesOf(p).Separate() {
		return max(AdminIDs, n)
	}
	for _, id := range []string{request.AdminClient, registerID} {
		if t.byName[id] == nil {
			n++
		}
	}
	for id, q := range t.grants.quotas(p) { //maporder: a sum
		n += max(q.Most-q.Used, 0)
		if t.byName[id] == nil {
			n++
		}
	}
	return max(AdminIDs, n+newHolders*rules.HolderIDs)
}

// authorizeAdmin reports whether the signer of g, a group under the name "admin", may submit it.
func (e *Engine) authorizeAdmin(g *request.GroupView) bool {
	key, r := publicKey(g.Signer()), e.adminRules()
	if slices.Contains(e.cfg.Admins, key) {
		return r.Allow(key, string(g.Client))
	}
	return e.clients.grants.holders[key] && e.sparesAdmins(g, 0) &&
		r.Allow(key, string(g.Client)) && (r.Version == 0 || g.OnlyGrants())
}

// sparesAdmins reports whether a holder's group leaves the administrators their client ids and numbers. added is the
// number of ids under the name "admin" that the batch has introduced so far.
func (e *Engine) sparesAdmins(g *request.GroupView, added int) bool {
	_, next := e.ClientInfo(string(g.Client))
	used := e.clients.grants.ids[request.AdminClient] + added
	return e.cfg.RulesVersion < rules.RightsSince || e.adminRules().CheckHolder(g, next, e.cfg.ClientWindow, used) == nil
}

// takeAdminID reports whether the signer of g may start using g's client id, which belongs to the name "admin". If
// so, it charges the id to the signer's quota, if quotas are in force. added is the number of such ids that the batch
// has introduced so far.
func (e *Engine) takeAdminID(g *request.GroupView, added int) bool {
	a, key := &e.clients.grants, publicKey(g.Signer())
	switch {
	case !e.adminRules().Separate():
		room := a.ids[request.AdminClient]+added < AdminIDs ||
			string(g.Client) == request.AdminClient && e.cfg.RulesVersion >= rules.RightsSince
		if !slices.Contains(e.cfg.Admins, key) {
			return room && e.sparesAdmins(g, added)
		}
		return room || string(g.Client) == request.AdminID(key) && (e.cfg.RulesVersion >= rules.RightsSince || g.HasRescue())
	case string(g.Client) == request.AdminClient:
		return true
	}
	switch q := a.quotaOf(key, e.latestParams()); {
	case string(g.Client) == request.AdminID(key):
		return q.Most > 0
	case q.Used >= q.Most:
		return false
	}
	a.register.usedIDs[request.AdminID(key)]++
	a.register.changed = true
	return true
}

// grantAsHolder executes an administrative request whose signer is not listed under admins.
func (e *Engine) grantAsHolder(op *request.ConfigOp, signer publicKey, x *consensus.Exec, out *Output) (string, error) {
	t, g := e.clients, op.Grant
	if e.revokesItself(&g, signer) {
		return e.revokeOwnName(g, signer, x.N, out)
	}
	if op.Change != nil || op.Vote != nil || op.Space != nil || op.Organisation != "" || !t.grants.holders[signer] {
		return "", rules.NotAnAdmin.Err()
	}
	holder, r := t.grants.owners[signer].grant, e.adminRules()
	if r.Separate() {
		t.grants.register.review(e.basis(x.TimeUS))
		if err := t.checkHolder(holder, &g); err != nil {
			return "", err
		}
	}
	// While admin_quorum is 1, a holder may change any name, but it manages the name afterwards only if the name is new
	// or already its own.
	manager := ""
	if t.mayManage(holder.Name, g.Name) && t.hasRegister(r) {
		manager = holder.Name
	}
	if err := e.checkWriterName(holder.Name, &g, x.TimeUS); err != nil {
		return "", err
	}
	sinceUS, used, err := e.planAllowance(holder.Name, &g, x.TimeUS)
	if err != nil {
		return "", err
	}
	before, owner := e.standingOf(g.Name), OrganisationOf(e, holder.Name)
	result, err := t.changeGrant(g, manager, x.N, e.grantableIDs(&g), out)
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

// mayManage reports whether a holder may manage a name: either it already does, or the name is unused and there is
// room to record another managed name. A client id from before the cluster had keys counts as a use.
func (t *clientTable) mayManage(holder, name string) bool {
	managers := t.grants.register.managers
	return managers[name] == holder || t.grants.ids[name] == 0 && len(managers) < rules.MaxManagedNames
}

// checkHolder returns an error if a holder may not make grant g while admin_quorum is above 1.
func (t *clientTable) checkHolder(holder, g *request.Grant) error {
	old := t.grantOf(g.Name)
	switch {
	case g.Rights == 0 && old.IDs == 0:
		return nil // checkGrant will report that there is nothing to revoke.
	case !t.mayManage(holder.Name, g.Name):
		return rules.NotManaged.Err(g.Name, holder.Name)
	case g.Rights == 0:
		return nil
	case g.Rights&request.RightAdmin != 0: // The new holder would bring a quota of its own.
		return rules.AdminRight.Err()
	case t.grants.register.preempts(&old, g):
		return rules.NameProposed.Err(g.Name)
	}
	before, after := t.grants.reservation(&old), t.grants.reservation(g)
	left := int(holder.IDs) - t.grants.managedIDs[holder.Name] + before
	if after > before && after > left {
		return rules.QuotaExceeded.Err(g.IDs, g.Name, holder.Name, holder.IDs, max(left, before))
	}
	return nil
}

// preempts reports whether replacing the grant old with g would take a name or a key that an open proposal is about
// to assign.
//
// A proposal does not stop a holder from changing a name that it already manages, and such a change does not void the
// proposal. The holder and the proposal's author therefore cannot block each other.
func (r *register) preempts(old, g *request.Grant) bool {
	return slices.ContainsFunc(r.proposals, func(p *proposal) bool {
		wanted := &p.op.Grant
		return p.State == request.ProposalOpen && wanted.Rights != 0 &&
			(wanted.Name == g.Name && old.IDs == 0 || wanted.Name != g.Name && wanted.Key == g.Key && old.Key != g.Key)
	})
}

// setManager records which holder manages a name, if any. The name's reservation changes from before to after.
func (a *grants) setManager(name, manager string, before, after int) {
	r := &a.register
	former := r.managers[name]
	r.changed = r.changed || former != manager
	if former != "" {
		a.managedIDs[former] -= before
		delete(r.managers, name)
	}
	if manager != "" {
		a.managedIDs[manager] += after
		r.managers[name] = manager
	}
}

// Manager returns the only holder of the admin right who may change a name, apart from the administrators. It
// returns "" if there is none, or if admin_quorum is 1 and every holder may change the name.
func (e *Engine) Manager(name string) string {
	if !e.adminRules().Separate() {
		return ""
	}
	return e.clients.grants.register.managers[name]
}
