package clienttable

import (
	"iter"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// While admin_quorum is above 1, each administrator and each holder has its own quota of client ids, because it could
// otherwise exhaust those of all others.

// AdminRulesOf returns the rules for the administrators' client ids under the agreed values p.
func AdminRulesOf(p *message.Params) request.AdminRules {
	return request.AdminRules{Version: p.RulesVersion, Quorum: max(p.AdminQuorum, 1)}
}

// quotaOf returns a key's quota of client ids, which applies while each key has separate ids.
//
// It counts the ids that the key itself has started to use, rather than the entries with the key's prefix, which
// any holder of the admin right could have created under version 0. The key's request.AdminID is counted from the
// start, so that other uses of the key cannot leave it without an id to vote with.
func (a *grants) quotaOf(key request.Key, p *message.Params) request.Quota {
	q := request.Quota{Used: 1 + a.register.UsedIDs[request.AdminID(key)]}
	switch {
	case slices.Contains(p.Admins, key):
		q.Most = rules.AdminIDsEach(len(p.Admins))
	case a.holders[key]:
		q.Most = rules.HolderIDs
	}
	return q
}

// AdminQuotas returns the quota of every key that has one, indexed by the key's request.AdminID.
func (t *Table) AdminQuotas(p *message.Params) map[string]request.Quota {
	a := &t.grants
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
func (t *Table) reservedForAdmins(p *message.Params, newHolders int) int {
	entries := t.grants.ids[request.AdminClient]
	if !AdminRulesOf(p).Separate() {
		return max(AdminIDs, entries)
	}

	// These two ids are charged to no quota.
	for _, id := range []string{request.AdminClient, registerID} {
		if t.byName[id] == nil {
			entries++
		}
	}

	// Each key may still use the rest of its quota. Its own id counts as used even before it has an entry.
	for id, q := range t.AdminQuotas(p) { //maporder: a sum
		entries += max(q.Most-q.Used, 0)
		if t.byName[id] == nil {
			entries++
		}
	}
	return max(AdminIDs, entries+newHolders*rules.HolderIDs)
}

// Reserved returns the number of entries that are reserved for all names under the agreed values p.
func (t *Table) Reserved(p *message.Params) int { return t.grants.reserved + t.reservedForAdmins(p, 0) }

// Quotas yields the quota of client ids of each name that has rights, in no particular order.
func (t *Table) Quotas() iter.Seq2[string, request.Quota] {
	return func(yield func(string, request.Quota) bool) {
		for _, c := range t.grants.owners { //maporder: the order is unspecified
			if !yield(c.name, request.Quota{Used: t.grants.ids[c.name], Most: int(c.grant.IDs)}) {
				return
			}
		}
	}
}

// IDsOf returns how many client ids a name has used.
func (t *Table) IDsOf(name string) int { return t.grants.ids[name] }

// ReservedFor returns the number of entries that are reserved for a name.
func (t *Table) ReservedFor(name string) int { return t.grants.reservation(new(t.GrantOf(name))) }

// AdminIDsOf returns how many client ids of its own a key has used under the name "admin".
func (t *Table) AdminIDsOf(key request.Key) int {
	id := request.AdminID(key)
	used := t.grants.register.UsedIDs[id]
	if t.byName[id] != nil {
		used++
	}
	return used
}
