package execution

import (
	"container/heap"
	"crypto/ed25519"
	"maps"
	"slices"

	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/internal/rules"
	"github.com/pbft-go/pbft/server/message"
)

// If clients have keys, their rights are replicated state: ordered requests change them, and
// they decide which groups of a batch are executed. A grant is in the entry of its name in the
// client table, and so in its digest.

// AdminIDs is how many client ids administrators may use together.
const AdminIDs = 1024

type publicKey = [ed25519.PublicKeySize]byte

// grants is an index of the client table by key and by name.
type grants struct {
	owners   map[publicKey]*client // by the key of their grant
	ids      map[string]int        // how many entries each name has
	reserved int                   // how many entries all names together may have
	newIDs   []string              // names that got an entry in the batch that is being executed
}

func (a *grants) add(c *client) {
	name := request.NameOf(c.name)
	a.ids[name]++
	a.newIDs = append(a.newIDs, name)
	c.granted = true // else its group would have been skipped
}

// replace builds the index for a new table.
func (a *grants) replace(table []*client) {
	*a = grants{owners: make(map[publicKey]*client), ids: make(map[string]int)}
	known := map[string]bool{request.AdminClient: true}
	for _, c := range table {
		a.ids[request.NameOf(c.name)]++
		if c.grant != nil {
			known[c.name] = true
		}
	}
	a.reserved = max(AdminIDs, a.ids[request.AdminClient])
	for _, c := range table {
		c.granted = known[request.NameOf(c.name)]
		if c.grant == nil {
			continue
		}
		a.reserved += a.reservation(c.grant)
		if c.grant.Rights != 0 {
			a.owners[c.grant.Key] = c
		}
	}
}

// reservation returns how many entries a name may have. Those that it has stay, or requests that
// were executed under them could be executed again.
func (a *grants) reservation(g *request.Grant) int { return max(int(g.IDs), a.ids[g.Name]) }

// authorize reports whether a group's signer may submit under its client id, and how many ids
// the name may have.
func (t *clientTable) authorize(g *request.GroupView) (ids int, ok bool) {
	key := publicKey(g.Signer())
	name := request.NameOf(g.Client)
	if string(name) == request.AdminClient {
		owner := t.grants.owners[key]
		return AdminIDs, slices.Contains(t.cfg.Admins, key) || owner != nil && owner.grant.Rights&request.RightAdmin != 0
	}
	c := t.byName[string(name)]
	if c == nil || c.grant == nil || c.grant.Key != key || c.grant.Rights&request.RightSubmit == 0 {
		return 0, false
	}
	return int(c.grant.IDs), true
}

// authorizeBatch returns the indexes of the groups to skip: those that their signers may not
// submit, by the state before the batch, and those that would give a name one id too many.
// Nothing of them is executed or answered, and no number is used up.
func (e *Engine) authorizeBatch(b *message.Batch) (skipped []int) {
	t := e.clients
	added := map[string]int{}  // new ids of the batch, by name
	known := map[string]bool{} // the same, by id
	for i := range b.Groups {
		g := &b.Groups[i]
		ids, ok := t.authorize(g)
		if ok && t.find(g.Client) == nil && !known[string(g.Client)] {
			name := string(request.NameOf(g.Client))
			if ok = t.grants.ids[name]+added[name] < ids; ok {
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

// changeGrant makes or revokes a grant from the batch after n on. It returns the client's result,
// which is replicated state: its text and the order of the checks are frozen (see package rules).
func (t *clientTable) changeGrant(g request.Grant, n uint64, most int, out *Output) (result string) {
	c, version := t.byName[g.Name], t.cfg.RulesVersion
	var old request.Grant
	if c != nil && c.grant != nil {
		old = *c.grant
	}
	switch owner := t.grants.owners[g.Key]; {
	case g.Rights == 0 && old.Rights == 0:
		return rules.Refusal(rules.NothingGranted.In(version).Err(g.Name))
	case g.Rights == 0:
		g.IDs = old.IDs
	case owner != nil && owner.name != g.Name:
		return rules.Refusal(rules.KeyTaken.In(version).Err(owner.name))
	}
	before := 0
	if old.IDs > 0 {
		before = t.grants.reservation(&old)
	}
	more := t.grants.reservation(&g) - before
	if c == nil && t.grants.ids[g.Name] >= int(g.IDs) {
		more++ // the name has ids name/… from before the keys, and now an entry of its own
	}
	if t.grants.reserved+more > most {
		return rules.Refusal(rules.TooManyIDs.In(version).Err(g.IDs, g.Name, most, most-t.grants.reserved+before))
	}
	t.grants.reserved += more
	if (c == nil || c.grant == nil) && t.grants.ids[g.Name] > 0 {
		for _, x := range t.byAge { // no entry of the name from before the cluster had keys is evicted
			x.granted = x.granted || request.NameOf(x.name) == g.Name
		}
		heap.Init(&t.byAge)
	}
	c = t.open([]byte(g.Name), c, n)
	if old.Rights != 0 {
		delete(t.grants.owners, old.Key)
	}
	if g.Rights != 0 {
		t.grants.owners[g.Key] = c
	}
	c.grant, c.clean, c.saved = &g, false, false
	out.Grants = append(out.Grants, g)
	if old.Rights != 0 && (old.Key != g.Key || old.Rights&^g.Rights != 0) {
		out.Executed.Revoked = append(out.Executed.Revoked, g.Name, request.AdminClient) // it may have been an administrator
	}
	if g.Rights == 0 {
		return rules.Revoked.With()
	}
	return rules.Granted.With()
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
