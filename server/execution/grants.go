package execution

import (
	"container/heap"
	"maps"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/message"
)

// If clients have keys, their rights are replicated state: ordered requests change them, and
// they decide which groups of a batch are executed. A grant is in the entry of its name in the
// client table, and so in its digest.

// AdminIDs is how many client ids administrators may use together while admin_quorum is 1. At least
// that many entries of the client table are always reserved for them.
const AdminIDs = 1024

type publicKey = request.Key

// grants is an index of the client table by key and by name.
type grants struct {
	owners   map[publicKey]*client // by the key of their grant
	holders  map[publicKey]bool    // the keys that were granted the right admin
	ids      map[string]int        // how many entries each name has
	reserved int                   // how many entries all granted names together may have
	newIDs   []string              // names that got an entry in the batch that is being executed
	stale    bool                  // that batch has evicted an entry of a granted name

	register   register
	managedIDs map[string]int // by holder, how many entries the names that it manages may have

	settledFor *message.Epoch // the next epoch, as latestParams last saw it
	settled    message.Params // its values
}

func (a *grants) add(c *client) {
	name := request.NameOf(c.name)
	a.ids[name]++
	a.newIDs = append(a.newIDs, name)
	c.granted = true // else its group would have been skipped
}

// replace builds the index for a new table.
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
// The entries of granted names normally all fit, but a seal or a restore can lower max_clients. Version 0
// evicts them then. Later versions let the table grow up to what was reserved, because they would
// otherwise lose grants, proposals, and the numbers that keep signed requests from being executed again.
func (t *clientTable) mayEvict() bool {
	return !t.byAge[0].granted || t.cfg.RulesVersion == 0 && t.grants.register.serial == 0
}

// uncountEvicted removes the entries that a batch has evicted from the index, and returns their names.
//
// A replica that restarts builds the index from the table, so after each batch it must be what that would
// give. Within the batch the entries still count, as they did in the releases whose logs are replayed.
func (t *clientTable) uncountEvicted() (names []string) {
	a := &t.grants
	for _, id := range t.evicted {
		name := request.NameOf(id)
		names = append(names, name)
		a.ids[name]--
		if a.ids[name] == 0 {
			delete(a.ids, name)
		}
		a.stale = a.stale || t.grantOf(name).IDs > 0 // The batch has granted the name since, and reserved too much.
	}
	if a.stale {
		newIDs := a.newIDs
		a.replace(t.byAge)
		a.newIDs = newIDs
		heap.Init(&t.byAge)
	}
	return names
}

// index makes the key of an entry's grant known, unless the grant is revoked.
func (a *grants) index(c *client) {
	if c.grant.Rights != 0 {
		a.owners[c.grant.Key] = c
	}
	if c.grant.Rights&request.RightAdmin != 0 {
		a.holders[c.grant.Key] = true
	}
}

// reservation returns how many entries a name may have. Those that it has stay, or requests that
// were executed under them could be executed again. It returns 0 for the zero Grant.
func (a *grants) reservation(g *request.Grant) int {
	if g.IDs == 0 {
		return 0
	}
	return max(int(g.IDs), a.ids[g.Name])
}

// grantOf returns the grant that a name has or had, or the zero Grant.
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

// takeID reports whether an authorized group may begin to use its client id. added is the number of ids of
// the same name that the batch has begun to use so far.
func (e *Engine) takeID(g *request.GroupView, name string, added int) bool {
	if name == request.AdminClient {
		return e.takeAdminID(g, added)
	}
	return e.clients.grants.ids[name]+added < int(e.clients.grantOf(name).IDs)
}

// authorizeBatch returns the indexes of the groups to skip: those that their signers may not
// submit, by the state before the batch, and those that would give a name one id too many.
// Nothing of them is executed or answered, and no number is used up.
func (e *Engine) authorizeBatch(b *message.Batch) (skipped []int) {
	added := map[string]int{}  // new ids of the batch, by name
	known := map[string]bool{} // the same, by id
	for i := range b.Groups {
		g := &b.Groups[i]
		ok := e.authorize(g)
		if ok && e.clients.find(g.Client) == nil && !known[string(g.Client)] {
			name := string(request.NameOf(g.Client))
			if ok = e.takeID(g, name, added[name]); ok {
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

// An idLimit says how many entries the client table may have, and how many of them are reserved for the
// name admin.
type idLimit struct{ most, admins int }

// checkGrant returns the number of further entries that a grant or a revocation would reserve, or the
// reason for refusing it. That is replicated state: its text and the order of the checks are frozen (see
// package rules).
func (t *clientTable) checkGrant(g request.Grant, limit idLimit) (more int, err error) {
	old, version := t.grantOf(g.Name), t.cfg.RulesVersion
	switch owner := t.grants.owners[g.Key]; {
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
		more++ // the name has ids name/… from before the keys, and now an entry of its own
	}
	if left := limit.most - limit.admins - t.grants.reserved; more > left {
		return 0, rules.TooManyIDs.In(version).Err(g.IDs, g.Name, limit.most, left+before)
	}
	return more, nil
}

// takesFromManager reports whether it means something to revoke a name that has no rights. It does if a
// holder manages the name, who could otherwise escape a revocation by revoking the name for a moment.
func (t *clientTable) takesFromManager(name string) bool {
	return t.cfg.AdminQuorum > 1 && t.grants.register.managers[name] != "" && t.grantOf(name).IDs > 0
}

// changeGrant makes or revokes a grant from the batch after n on, and returns the client's result. manager
// is the holder who manages the name from now on, or "".
func (t *clientTable) changeGrant(g request.Grant, manager string, n uint64, limit idLimit, out *Output) (string, error) {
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
		for _, x := range t.byAge { // no entry of the name from before the cluster had keys is evicted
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
		out.Executed.Revoked = append(out.Executed.Revoked, g.Name)
		if old.Rights&request.RightAdmin != 0 { // Otherwise a holder could keep dropping the administrators' requests.
			out.Executed.Revoked = append(out.Executed.Revoked, request.AdminClient)
		}
	}
	if g.Rights == 0 {
		return rules.Revoked.With(), nil
	}
	return rules.Granted.With(), nil
}

// IDs returns how many client ids each name has used.
func (e *Engine) IDs() map[string]int { return maps.Clone(e.clients.grants.ids) }

// Grants returns all grants, revoked ones too.
func (e *Engine) Grants() (all []request.Grant) {
	for _, c := range e.clients.sortedClients() {
		if c.grant != nil {
			all = append(all, *c.grant)
		}
	}
	return all
}
