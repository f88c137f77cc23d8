package execution

import (
	"container/heap"
	"maps"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/message"
)

// If clients have keys, their rights are replicated state. Ordered requests change the rights, and the rights
// determine which groups of a batch are executed. A grant is stored in the client table, in the entry for its name,
// so the table's digest covers it.

// AdminIDs is the number of client ids that the administrators share while admin_quorum is 1. At least that many
// entries of the client table are always reserved for them.
const AdminIDs = 1024

type publicKey = request.Key

// grants indexes the client table by key and by name. It can always be rebuilt from the table.
type grants struct {
	owners   map[publicKey]*client // the entry that holds each key's grant
	holders  map[publicKey]bool    // the keys that have been granted the admin right
	ids      map[string]int        // the number of entries that each name has
	reserved int                   // the total number of entries reserved for granted names
	newIDs   []string              // the name of each entry that the current batch has added
	stale    bool                  // whether the current batch has evicted an entry of a granted name

	register   register
	managedIDs map[string]int // for each holder, the number of entries reserved for the names that it manages

	// These fields cache the result of latestParams.
	settledFor *message.Epoch // the next epoch, as of the last call
	settled    message.Params // the agreed values of that epoch
}

func (a *grants) add(c *client) {
	name := request.NameOf(c.name)
	a.ids[name]++
	a.newIDs = append(a.newIDs, name)
	c.granted = true // If the name had no grant, the client's group would have been skipped.
}

// replace rebuilds the index from the entries of a table.
func (a *grants) replace(table []*client) {
	*a = grants{
		owners: make(map[publicKey]*client), holders: make(map[publicKey]bool),
		ids: make(map[string]int), managedIDs: make(map[string]int),
	}
	known := map[string]bool{request.AdminClient: true}
	var stored *client
	for _, c := range table {
		a.ids[request.NameOf(c.name)]++
		if c.grant != nil {
			known[c.name] = true
		}
		if c.name == registerID {
			stored = c
		}
	}
	a.register = loadRegister(stored)
	for _, c := range table {
		c.granted = known[request.NameOf(c.name)]
		if c.grant == nil {
			continue
		}
		a.reserved += a.reservation(c.grant)
		if manager := a.register.managers[c.name]; manager != "" {
			a.managedIDs[manager] += a.reservation(c.grant)
		}
		a.index(c)
	}
}

// mayEvict reports whether a full table evicts an entry to make room for another.
//
// The entries of granted names normally all fit, but a seal or a restore can lower max_clients. In that case, version
// 0 of the rules evicts them. Later versions let the table grow to the size that was reserved, because eviction would
// lose grants, proposals, and the request numbers that keep signed requests from being executed again.
func (t *clientTable) mayEvict() bool {
	return !t.byAge[0].granted || t.cfg.RulesVersion == 0 && t.grants.register.serial == 0
}

// uncountEvicted removes the entries that a batch has evicted from the index, and returns their names.
//
// A replica that restarts rebuilds the index from the table, so after each batch the index must match what a rebuild
// would produce. Until the batch ends, the evicted entries still count, as they did in earlier releases, whose logs
// may be replayed.
func (t *clientTable) uncountEvicted() (names []string) {
	a := &t.grants
	for _, id := range t.evicted {
		name := request.NameOf(id)
		names = append(names, name)
		a.ids[name]--
		if a.ids[name] == 0 {
			delete(a.ids, name)
		}
		// If the batch granted the name after the eviction, it has reserved too many entries.
		a.stale = a.stale || t.grantOf(name).IDs > 0
	}
	if a.stale {
		t.reindex()
	}
	return names
}

// reindex rebuilds the index of grants at the end of a batch.
func (t *clientTable) reindex() {
	newIDs := t.grants.newIDs
	t.grants.replace(t.byAge)
	t.grants.newIDs = newIDs
	heap.Init(&t.byAge)
}

// index adds the key of an entry's grant to the index, unless the grant has been revoked.
func (a *grants) index(c *client) {
	if c.grant.Rights != 0 {
		a.owners[c.grant.Key] = c
	}
	if c.grant.Rights&request.RightAdmin != 0 {
		a.holders[c.grant.Key] = true
	}
}

// reservation returns the number of entries reserved for a grant's name, or 0 for the zero Grant. It is never less
// than the number that the name already has, because if those entries were evicted, their requests could be executed
// again.
func (a *grants) reservation(g *request.Grant) int {
	if g.IDs == 0 {
		return 0
	}
	return max(int(g.IDs), a.ids[g.Name])
}

// grantOf returns a name's grant, even if it has been revoked, or the zero Grant if the name never had one.
func (t *clientTable) grantOf(name string) request.Grant {
	if c := t.byName[name]; c != nil && c.grant != nil {
		return *c.grant
	}
	return request.Grant{}
}

// authorize reports whether a group's signer may submit it under its client id.
func (e *Engine) authorize(g *request.GroupView) bool {
	name := request.NameOf(g.Client)
	if string(name) == request.AdminClient {
		return e.authorizeAdmin(g)
	}
	c, key := e.clients.byName[string(name)], publicKey(g.Signer())
	unknown := c == nil || c.grant == nil || c.grant.Key != key
	return !unknown && c.grant.Rights&request.RightSubmit != 0
}

// takeID reports whether an authorised group may start using a new client id. added is the number of new ids that the
// batch has already started using under the same name.
func (e *Engine) takeID(g *request.GroupView, name string, added int) bool {
	if name == request.AdminClient {
		return e.takeAdminID(g, added)
	}
	return e.clients.grants.ids[name]+added < int(e.clients.grantOf(name).IDs)
}

// authorizeBatch returns the indexes of the groups to skip. A group is skipped if its signer had no right to submit
// it before the batch, or if it would give a name too many ids. A skipped group is neither executed nor answered, and
// does not use up its request numbers.
func (e *Engine) authorizeBatch(b *message.Batch) (skipped []int) {
	added := map[string]int{}  // the number of new ids in the batch, by name
	known := map[string]bool{} // the set of those ids
	for i := range b.Groups {
		g := &b.Groups[i]
		if e.takeSelfRevocation(g) {
			continue
		}
		ok := e.authorize(g)
		if ok && e.clients.find(g.Client) == nil && !known[string(g.Client)] && !e.isRetired(string(g.Client)) {
			name := string(request.NameOf(g.Client))
			ok = e.takeID(g, name, added[name])
			if ok {
				added[name]++
				known[string(g.Client)] = true
			}
		}
		if !ok {
			skipped = append(skipped, i)
		}
	}
	return skipped
}

// An idLimit holds the maximum number of entries in the client table, and the number of them that are reserved for
// the name "admin".
type idLimit struct{ most, admins int }

// checkGrant returns the number of additional entries that a grant or a revocation would reserve, or the reason for
// refusing it. The refusal is replicated state, so its text and the order of the checks are frozen (see package
// rules).
func (t *clientTable) checkGrant(g request.Grant, limit idLimit) (more int, err error) {
	old, version := t.grantOf(g.Name), t.cfg.RulesVersion
	switch owner := t.grants.owners[g.Key]; {
	case g.Rights&request.NarrowRights != 0 && version < rules.RightsSince:
		return 0, rules.NarrowRightsTooEarly.Err()
	case g.Rights == 0 && old.Rights == 0 && !t.takesFromManager(g.Name):
		return 0, rules.NothingGranted.In(version).Err(g.Name)
	case g.Rights == 0:
		g.IDs = old.IDs
	case owner != nil && owner.name != g.Name:
		return 0, rules.KeyTaken.In(version).Err(owner.name)
	}
	before := t.grants.reservation(&old)
	more = t.grants.reservation(&g) - before
	if t.byName[g.Name] == nil && t.grants.ids[g.Name] >= int(g.IDs) {
		more++ // The name has ids of the form name/… from before clients had keys, and now needs its own entry too.
	}
	left := limit.most - limit.admins - t.grants.reserved
	if version >= rules.RightsSince {
		left = max(left, 0) // An overfull table must not prevent a revocation.
	}
	if more > left {
		return 0, rules.TooManyIDs.In(version).Err(g.IDs, g.Name, limit.most, left+before)
	}
	return more, nil
}

// takesFromManager reports whether revoking a name that has no rights still has an effect. It does if a holder
// manages the name, because the holder could otherwise dodge a revocation by briefly revoking the name itself.
func (t *clientTable) takesFromManager(name string) bool {
	return t.cfg.AdminQuorum > 1 && t.grants.register.managers[name] != "" && t.grantOf(name).IDs > 0
}

// changeGrant makes or revokes a grant with effect from batch n+1, and returns the result for the client. manager is
// the holder who will manage the name from now on, or "" if there is none.
func (t *clientTable) changeGrant(
	g request.Grant, manager string, n uint64, limit idLimit, out *Output,
) (string, error) {
	more, err := t.checkGrant(g, limit)
	if err != nil {
		return "", err
	}
	c, old := t.byName[g.Name], t.grantOf(g.Name)
	if g.Rights == 0 {
		g.IDs = old.IDs
	}
	before := t.grants.reservation(&old)
	t.grants.reserved += more
	t.grants.setManager(g.Name, manager, before, before+more)
	if (c == nil || c.grant == nil) && t.grants.ids[g.Name] > 0 {
		// The name has entries from before clients had keys. Protect them from eviction.
		for _, x := range t.byAge {
			x.granted = x.granted || request.NameOf(x.name) == g.Name
		}
		heap.Init(&t.byAge)
	}
	c = t.open([]byte(g.Name), c, n)
	if old.Rights != 0 {
		delete(t.grants.owners, old.Key)
		delete(t.grants.holders, old.Key)
	}
	c.grant, c.clean, c.saved = &g, false, false
	t.grants.index(c)
	out.Grants = append(out.Grants, g)
	if old.Rights != 0 && (old.Key != g.Key || old.Rights&^g.Rights != 0) {
		out.Executed.Revoked = append(out.Executed.Revoked, t.losers(&old, &g)...)
	}
	if g.Rights == 0 {
		return rules.Revoked.With(), nil
	}
	return rules.Granted.With(), nil
}

// losers returns the entries for consensus.Executed.Revoked when grant g takes rights or the key away from old.
//
// It avoids the name "admin" as a whole. Otherwise a holder could revoke names over and over, and have the
// administrators' pending requests dropped each time.
func (t *clientTable) losers(old, g *request.Grant) []string {
	all := []string{old.Name}
	if t.cfg.RulesVersion >= rules.RightsSince && old.Key != g.Key {
		all = append(all, request.OwnerOf(request.RevocationID(old.Key, old.Name))+"/")
	}
	switch {
	case old.Rights&request.RightAdmin == 0:
		return all
	case t.cfg.RulesVersion == 0: // A holder may use any of the administrators' ids.
		return append(all, request.AdminClient)
	}
	return append(all, request.AdminClient+"/", request.AdminID(old.Key)+"/")
}

// IDs returns how many client ids each name has used.
func (e *Engine) IDs() map[string]int { return maps.Clone(e.clients.grants.ids) }

// Grants returns all grants, including revoked ones.
func (e *Engine) Grants() (all []request.Grant) {
	for _, c := range e.clients.sortedClients() {
		if c.grant != nil {
			all = append(all, *c.grant)
		}
	}
	return all
}
