package clienttable

import (
	"container/heap"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Limit holds the maximum number of entries in the table, and the number of them that are reserved for the name
// "admin".
type Limit struct{ most, admins int }

// LimitFor returns the limit for grant g. The granted ids must fit in both the current epoch and the latest one.
func (t *Table) LimitFor(g *request.Grant, latest *message.Params) Limit {
	newHolders := 0
	if g.Rights&request.RightAdmin != 0 && !t.grants.holders[g.Key] {
		newHolders = 1
	}
	return Limit{most: min(t.cfg.MaxClients, latest.MaxClients), admins: t.reservedForAdmins(latest, newHolders)}
}

// CheckGrant returns the number of additional entries that a grant or a revocation would reserve, or the reason for
// refusing it. The refusal is replicated state, so its text and the order of the checks are frozen (see package
// rules).
func (t *Table) CheckGrant(g request.Grant, limit Limit) (more int, err error) {
	old := t.GrantOf(g.Name)
	version := t.cfg.RulesVersion
	switch owner := t.grants.owners[g.Key]; {
	case g.Rights&request.NarrowRights != 0 && version < rules.RightsSince:
		return 0, rules.NarrowRightsTooEarly.Err()
	case g.Rights == 0 && old.Rights == 0 && !t.takesFromManager(g.Name):
		return 0, rules.NothingGranted.In(version).Err(g.Name)
	case g.Rights == 0:
		g.IDs = t.idsAfterRevocation(&old)
	case owner != nil && owner.name != g.Name:
		return 0, rules.KeyTaken.In(version).Err(owner.name)
	case owner == nil && version >= rules.GuardedGrantsSince && t.number(revocationKey(g.Key[:])) > 0:
		if version >= rules.BarredTextSince {
			return 0, rules.KeyBarred.Err(g.Name)
		}
		return 0, rules.KeyDisowned.Err(g.Name)
	}

	before := t.grants.reservation(&old)
	more = t.grants.reservation(&g) - before
	if t.byName[g.Name] == nil && t.grants.ids[g.Name] >= int(g.IDs) {
		// The name has ids of the form name/… from before clients had keys, and now needs its own entry too.
		more++
	}

	left := limit.most - limit.admins - t.grants.reserved
	if version >= rules.RightsSince {
		// An overfull table must not prevent a revocation.
		left = max(left, 0)
	}
	if more > left {
		return 0, rules.TooManyIDs.In(version).Err(g.IDs, g.Name, limit.most, left+before)
	}
	return more, nil
}

// idsAfterRevocation returns the number of client ids that a grant keeps when it is revoked. The entries that the name
// has used stay in the table. Earlier rules go on reserving the others too.
func (t *Table) idsAfterRevocation(old *request.Grant) uint32 {
	if t.cfg.RulesVersion < rules.OwnClientsSince {
		return old.IDs
	}
	return min(old.IDs, uint32(max(t.grants.ids[old.Name], 1)))
}

// ReleaseUnusedIDs lowers the grants that were revoked under earlier rules to the ids that they have used, as part of
// batch n. It returns those that have changed.
//
// The grants themselves change, because a replica that restarts counts the reservations from them.
func (t *Table) ReleaseUnusedIDs(n uint64) (lowered []request.Grant) {
	for _, old := range t.Grants() {
		g := old
		g.IDs = t.idsAfterRevocation(&old)
		if old.Rights != 0 || g.IDs == old.IDs {
			continue
		}

		before := t.grants.reservation(&old)
		after := t.grants.reservation(&g)
		t.grants.reserved += after - before
		t.grants.setManager(g.Name, t.grants.register.Managers[g.Name], before, after)

		c := t.open([]byte(g.Name), nil, n)
		c.grant = &g
		c.clean = false
		c.saved = false
		lowered = append(lowered, g)
	}
	return lowered
}

// takesFromManager reports whether revoking a name that has no rights still has an effect. It does if a holder
// manages the name, because the holder could otherwise dodge a revocation by briefly revoking the name itself.
func (t *Table) takesFromManager(name string) bool {
	return t.cfg.AdminQuorum > 1 && t.grants.register.Managers[name] != "" && t.GrantOf(name).IDs > 0
}

// ChangeGrant makes or revokes a grant with effect from batch n+1. manager is the holder who will manage the name from
// now on, or "" if there is none. It returns the entries for consensus.Executed.Revoked, or the reason for refusing.
func (t *Table) ChangeGrant(g request.Grant, manager string, n uint64, limit Limit) ([]string, error) {
	more, err := t.CheckGrant(g, limit)
	if err != nil {
		return nil, err
	}

	c := t.byName[g.Name]
	old := t.GrantOf(g.Name)
	if g.Rights == 0 {
		g.IDs = t.idsAfterRevocation(&old)
	}

	before := t.grants.reservation(&old)
	t.grants.reserved += more
	t.grants.setManager(g.Name, manager, before, before+more)

	firstGrant := c == nil || c.grant == nil
	if firstGrant && t.grants.ids[g.Name] > 0 {
		// The name has entries from before clients had keys. Protect them from eviction.
		for _, entry := range t.byAge {
			entry.granted = entry.granted || request.NameOf(entry.name) == g.Name
		}
		heap.Init(&t.byAge)
	}

	c = t.open([]byte(g.Name), c, n)
	if old.Rights != 0 {
		delete(t.grants.owners, old.Key)
		delete(t.grants.holders, old.Key)
	}
	c.grant = &g
	c.clean = false
	c.saved = false
	t.grants.index(c)
	t.regranted = append(t.regranted, g)

	losesKeyOrRights := old.Rights != 0 && (old.Key != g.Key || old.Rights&^g.Rights != 0)
	if losesKeyOrRights {
		return t.losers(&old, &g), nil
	}
	return nil, nil
}

// losers returns the entries for consensus.Executed.Revoked when grant g takes rights or the key away from old.
//
// It avoids the name "admin" as a whole. Otherwise a holder could revoke names over and over, and have the
// administrators' pending requests dropped each time.
func (t *Table) losers(old, g *request.Grant) []string {
	all := []string{old.Name}
	if t.cfg.RulesVersion >= rules.RightsSince && old.Key != g.Key {
		all = append(all, request.OwnerOf(request.RevocationID(old.Key, old.Name))+"/")
	}

	switch {
	case old.Rights&request.RightAdmin == 0:
		return all
	case t.cfg.RulesVersion == 0:
		// A holder may use any of the administrators' ids.
		return append(all, request.AdminClient)
	}
	return append(all, request.AdminClient+"/", request.AdminID(old.Key)+"/")
}
