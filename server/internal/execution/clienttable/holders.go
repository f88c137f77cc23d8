package clienttable

import (
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A holder is a key that has been granted the admin right. It may grant rights to others, and manages their names.

// Holder returns the grant of a holder, which the caller must not modify, or nil if the key is not a holder.
func (t *Table) Holder(key request.Key) *request.Grant {
	if !t.grants.holders[key] {
		return nil
	}
	return t.grants.owners[key].grant
}

// MayManage reports whether a holder may manage a name: either it already does, or the name is unused and there is
// room to record another managed name. A client id from before the cluster had keys counts as a use.
func (t *Table) MayManage(holder, name string) bool {
	managers := t.grants.register.Managers
	return managers[name] == holder || (t.grants.ids[name] == 0 && len(managers) < rules.MaxManagedNames)
}

// CheckHolder returns an error if a holder may not make grant g while admin_quorum is above 1. reviewed is the
// register, or a copy of it, with its proposals up to date.
func (t *Table) CheckHolder(holder, g *request.Grant, reviewed *Register) error {
	old := t.GrantOf(g.Name)
	switch {
	case g.Rights == 0 && old.IDs == 0:
		return nil // CheckGrant will report that there is nothing to revoke.
	case !t.MayManage(holder.Name, g.Name):
		return rules.NotManaged.Err(g.Name, holder.Name)
	case g.Rights == 0:
		return nil
	case g.Rights&request.RightAdmin != 0:
		// The new holder would bring a quota of its own.
		return rules.AdminRight.Err()
	case reviewed.Preempts(&old, g):
		return rules.NameProposed.Err(g.Name)
	}

	// The names that a holder manages share the holder's own number of ids. A grant that reserves no more than before
	// is allowed even if that number is already exceeded.
	before := t.grants.reservation(&old)
	after := t.grants.reservation(g)
	left := int(holder.IDs) - t.grants.managedIDs[holder.Name] + before
	if after > before && after > left {
		return rules.QuotaExceeded.Err(g.IDs, g.Name, holder.Name, holder.IDs, max(left, before))
	}
	return nil
}

// setManager records which holder manages a name, if any. The name's reservation changes from before to after.
func (a *grants) setManager(name, manager string, before, after int) {
	r := &a.register
	former := r.Managers[name]
	r.Changed = r.Changed || former != manager

	if former != "" {
		a.managedIDs[former] -= before
		delete(r.Managers, name)
	}
	if manager != "" {
		a.managedIDs[manager] += after
		r.Managers[name] = manager
	}
}
