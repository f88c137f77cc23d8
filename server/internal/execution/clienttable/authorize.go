package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file decides which groups of a batch are executed if clients have keys.

// Authorize returns the indexes of the groups to skip. A group is skipped if its signer had no right to submit
// it before the batch, or if it would give a name too many ids. A skipped group is neither executed nor answered, and
// does not use up its request numbers. Clients must have keys.
func (t *Table) Authorize(b *message.Batch, latest *message.Params) (skipped []int) {
	// New ids enter the table only when their groups are executed, so they are counted here in the meantime. Otherwise,
	// a single batch could take a name beyond its quota.
	added := map[string]int{}  // the number of new ids in the batch, by name
	known := map[string]bool{} // the set of those ids

	for i := range b.Groups {
		g := &b.Groups[i]
		if t.takeSelfRevocation(g, latest) {
			continue
		}
		if !t.authorize(g, latest) {
			skipped = append(skipped, i)
			continue
		}

		// A retired id gets no entry, so it needs no quota. Its requests are answered as expired.
		isNewID := t.Find(g.Client) == nil && !known[string(g.Client)] && !t.isRetired(string(g.Client))
		if !isNewID {
			continue
		}

		name := string(request.NameOf(g.Client))
		if !t.takeID(g, name, added[name], latest) {
			skipped = append(skipped, i)
			continue
		}
		added[name]++
		known[string(g.Client)] = true
	}
	return skipped
}

// OverQuota returns those of the skipped groups whose signers had the right to submit them, but no client id to spare.
// That includes the groups of a holder of the admin right who takes too much of what it shares with the administrators.
func (t *Table) OverQuota(b *message.Batch, skipped []int, latest *message.Params) []int {
	return slices.DeleteFunc(slices.Clone(skipped), func(i int) bool {
		g := &b.Groups[i]
		return !t.authorize(g, latest) && !t.isOpenToHolder(g, latest)
	})
}

// isOpenToHolder reports whether a holder of the admin right has signed g, under an administrative id that is open to
// its key. No correct replica admits a group under the id of another key.
func (t *Table) isOpenToHolder(g *request.GroupView, latest *message.Params) bool {
	key := request.Key(g.Signer())
	isAdministrative := string(request.NameOf(g.Client)) == request.AdminClient
	return isAdministrative && t.grants.holders[key] && AdminRulesOf(latest).Allow(key, string(g.Client))
}

// authorize reports whether a group's signer may submit it under its client id.
func (t *Table) authorize(g *request.GroupView, latest *message.Params) bool {
	name := request.NameOf(g.Client)
	if string(name) == request.AdminClient {
		return t.authorizeAdmin(g, latest)
	}

	c := t.byName[string(name)]
	key := request.Key(g.Signer())
	unknown := c == nil || c.grant == nil || c.grant.Key != key
	return !unknown && c.grant.Rights&request.RightSubmit != 0
}

// takeID reports whether an authorised group may start using a new client id. added is the number of new ids that the
// batch has already started using under the same name.
func (t *Table) takeID(g *request.GroupView, name string, added int, latest *message.Params) bool {
	if name == request.AdminClient {
		return t.takeAdminID(g, added, latest)
	}
	return t.grants.ids[name]+added < int(t.GrantOf(name).IDs)
}

// authorizeAdmin reports whether the signer of g, a group under the name "admin", may submit it.
func (t *Table) authorizeAdmin(g *request.GroupView, latest *message.Params) bool {
	key := request.Key(g.Signer())
	adminRules := AdminRulesOf(latest)
	if slices.Contains(t.cfg.Admins, key) {
		return adminRules.Allow(key, string(g.Client))
	}

	// Any other signer must be a holder of the admin right, who from version 1 on may only look after clients.
	if !t.grants.holders[key] || !t.sparesAdmins(g, 0, latest) {
		return false
	}
	mayBeSent := adminRules.Version == 0 || idempotency.HolderMaySend(g, t.cfg.RulesVersion)
	return adminRules.Allow(key, string(g.Client)) && mayBeSent
}

// sparesAdmins reports whether a holder's group leaves the administrators their client ids and numbers. added is the
// number of ids under the name "admin" that the batch has introduced so far.
func (t *Table) sparesAdmins(g *request.GroupView, added int, latest *message.Params) bool {
	_, next := t.ClientInfo(string(g.Client))
	used := t.grants.ids[request.AdminClient] + added
	return t.cfg.RulesVersion < rules.RightsSince ||
		AdminRulesOf(latest).CheckHolder(g, next, t.cfg.ClientWindow, used) == nil
}

// takeAdminID reports whether the signer of g may start using g's client id, which belongs to the name "admin". If
// so, it charges the id to the signer's quota, if quotas are in force. added is the number of such ids that the batch
// has introduced so far.
func (t *Table) takeAdminID(g *request.GroupView, added int, latest *message.Params) bool {
	if !AdminRulesOf(latest).Separate() {
		return t.mayShareAdminID(g, added, latest)
	}

	// The id "admin" itself is open to all these keys, and is charged to none.
	if string(g.Client) == request.AdminClient {
		return true
	}

	key := request.Key(g.Signer())
	switch quota := t.grants.quotaOf(key, latest); {
	case string(g.Client) == request.AdminID(key):
		// quotaOf has counted this id from the start.
		return quota.Most > 0
	case quota.Used >= quota.Most:
		return false
	}

	t.grants.register.UsedIDs[request.AdminID(key)]++
	t.grants.register.Changed = true
	return true
}

// mayShareAdminID decides for takeAdminID while all keys share one pool of AdminIDs client ids.
func (t *Table) mayShareAdminID(g *request.GroupView, added int, latest *message.Params) bool {
	key := request.Key(g.Signer())
	room := t.grants.ids[request.AdminClient]+added < AdminIDs ||
		(string(g.Client) == request.AdminClient && t.cfg.RulesVersion >= rules.RightsSince)
	if !slices.Contains(t.cfg.Admins, key) {
		return room && t.sparesAdmins(g, added, latest)
	}
	if room {
		return true
	}

	// An administrator gets its own id even if the pool is exhausted, or whoever exhausted it could lock the
	// administrators out. Before rules.RightsSince, this takes an operation from request.Rescue.
	isOwnID := string(g.Client) == request.AdminID(key)
	return isOwnID && (t.cfg.RulesVersion >= rules.RightsSince || g.HasRescue())
}

// A key may revoke its own name without anybody's approval. The request's client id gets no entry in the client table,
// so that it needs no quota. A system entry keeps the request from being replayed if the key is ever granted again.

// RevokesItself reports whether g is a revocation of the signer's own name, and the rules allow that.
func (t *Table) RevokesItself(g *request.Grant, signer request.Key, latest *message.Params) bool {
	owner := t.grants.owners[signer]
	return t.cfg.RulesVersion >= rules.RightsSince && g.Rights == 0 && owner != nil && owner.name == g.Name &&
		!slices.Contains(latest.Admins, signer)
}

// takeSelfRevocation reports whether a group is a new self-revocation, and if so closes its number and all lower ones.
func (t *Table) takeSelfRevocation(g *request.GroupView, latest *message.Params) bool {
	name, number, ok := g.SelfRevocation()
	if !ok || !t.RevokesItself(&request.Grant{Name: name}, request.Key(g.Signer()), latest) {
		return false
	}

	entry := revocationKey(g.Signer())
	if number < t.number(entry) {
		return false
	}
	t.setNumber(entry, number+1)
	return true
}

func revocationKey(key []byte) []byte { return append([]byte{'v'}, key...) }

// Disown makes sure that a key which has revoked itself has its system entry. A holder can also revoke itself under an
// administrative client id, which takeSelfRevocation does not see.
func (t *Table) Disown(key request.Key) {
	if entry := revocationKey(key[:]); t.cfg.RulesVersion >= rules.GuardedGrantsSince && t.number(entry) == 0 {
		t.setNumber(entry, 1)
	}
}
