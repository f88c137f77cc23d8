package clienttable

import (
	"container/heap"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// If clients have keys, their rights are replicated state. Ordered requests change the rights, and the rights
// determine which groups of a batch are executed. A grant is stored in the client table, in the entry for its name,
// so the table's digest covers it.

// AdminIDs is the number of client ids that the administrators share while admin_quorum is 1. At least that many
// entries of the client table are always reserved for them.
const AdminIDs = 1024

// grants indexes the client table by key and by name. It can always be rebuilt from the table.
type grants struct {
	owners   map[request.Key]*Client // the entry that holds each key's grant
	holders  map[request.Key]bool    // the keys that have been granted the admin right
	ids      map[string]int          // the number of entries that each name has
	reserved int                     // the total number of entries reserved for granted names
	newIDs   []string                // the name of each entry that the current batch has added
	stale    bool                    // whether the current batch has evicted an entry of a granted name

	register   Register
	managedIDs map[string]int // for each holder, the number of entries reserved for the names that it manages
}

func (a *grants) add(c *Client) {
	name := request.NameOf(c.name)
	a.ids[name]++
	a.newIDs = append(a.newIDs, name)

	// If the name had no grant, the client's group would have been skipped.
	c.granted = true
}

// replace rebuilds the index from the entries of a table.
func (a *grants) replace(table []*Client) {
	*a = grants{
		owners: make(map[request.Key]*Client), holders: make(map[request.Key]bool),
		ids: make(map[string]int), managedIDs: make(map[string]int),
	}

	known := map[string]bool{request.AdminClient: true}
	var registerEntry *Client
	for _, c := range table {
		a.ids[request.NameOf(c.name)]++
		if c.grant != nil {
			known[c.name] = true
		}
		if c.name == registerID {
			registerEntry = c
		}
	}
	a.register = loadRegister(registerEntry)

	// A second pass is needed, because a reservation depends on the final count of the name's entries, and its manager
	// comes from the register.
	for _, c := range table {
		c.granted = known[request.NameOf(c.name)]
		if c.grant == nil {
			continue
		}

		a.reserved += a.reservation(c.grant)
		if manager := a.register.Managers[c.name]; manager != "" {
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
func (t *Table) mayEvict() bool {
	return !t.byAge[0].granted || (t.cfg.RulesVersion == 0 && t.grants.register.Serial == 0)
}

// uncountEvicted removes the entries that a batch has evicted from the index, and returns their names.
//
// A replica that restarts rebuilds the index from the table, so after each batch the index must match what a rebuild
// would produce. Until the batch ends, the evicted entries still count, as they did in earlier releases, whose logs
// may be replayed.
func (t *Table) uncountEvicted() (names []string) {
	index := &t.grants
	for _, id := range t.evicted {
		name := request.NameOf(id)
		names = append(names, name)
		index.ids[name]--
		if index.ids[name] == 0 {
			delete(index.ids, name)
		}

		// If the batch granted the name after the eviction, it has reserved too many entries.
		index.stale = index.stale || t.GrantOf(name).IDs > 0
	}

	if index.stale {
		t.reindex()
	}
	return names
}

// reindex rebuilds the index of grants at the end of a batch.
func (t *Table) reindex() {
	// The new ids cannot be rebuilt from the table, and TakeNewIDs may not have returned them yet.
	newIDs := t.grants.newIDs
	t.grants.replace(t.byAge)
	t.grants.newIDs = newIDs

	// The rebuild may have changed which clients count as granted, and with that their order in the heap.
	heap.Init(&t.byAge)
}

// index adds the key of an entry's grant to the index, unless the grant has been revoked.
func (a *grants) index(c *Client) {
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

// GrantOf returns a name's grant, even if it has been revoked, or the zero Grant if the name never had one.
func (t *Table) GrantOf(name string) request.Grant {
	if c := t.byName[name]; c != nil && c.grant != nil {
		return *c.grant
	}
	return request.Grant{}
}
