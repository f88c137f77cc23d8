package clienttable

import (
	"cmp"
	"container/heap"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// Config configures a Table.
type Config struct {
	// Params points to the agreed values of the current epoch. The table's owner updates them between batches.
	*message.Params

	// Store has the system entries in which the table keeps what its own entries cannot hold. A table that only decodes
	// pieces needs none.
	Store *merkle.Store

	// ResultCache is the size, in bytes, of the cache of results that have been replaced by tombstones.
	ResultCache int

	// Remembers is set if the configuration's epoch began with a state from which no client had ever been evicted.
	Remembers bool
}

// A Table holds, for each client, the request numbers that have been executed and their results. It must be used from
// one goroutine at a time.
type Table struct {
	cfg       Config
	byName    map[string]*Client
	sorted    []*Client   // the clients sorted by id, except those in added; replaced but never modified
	added     []*Client   // the clients added since sorted was built
	removed   bool        // whether sorted or added holds a client that has left the table
	byAge     ageHeap     // the clients in order of eviction
	lastFound *Client     // caches the last result of Find
	cache     resultCache // receives the results that are replaced by tombstones
	grants    grants      // used only if clients have keys
	forgotten forgotten

	// These fields track the digest in progress, which covers the clients as they were when it began.
	tree     *merkle.Tree
	hashed   []*Client // the clients that have leaves in the tree, sorted by id
	unhashed []*Client // the clients whose leaves have yet to be computed
	changed  []*Client // the clients that have changed since the digest began

	pages       pageHasher
	scratch     []byte
	pageDigests []crypto.Digest // scratch space for hashClient

	versions []*Version // oldest first; copies of clients go into the last one
	version  uint64     // the number of the last version

	// These fields describe the batch being executed.
	opened    []*Client       // the distinct clients that have requests in it
	retired   []*Client       // the clients that leave the table at its end
	evicted   []string        // the clients that it has evicted
	regranted []request.Grant // the grants that it has made or revoked

	nextID     uint64   // the last on-disk id that was assigned
	evictedIDs []uint64 // the on-disk ids of the clients evicted since the last save
}

// New returns an empty table.
func New(c Config) *Table {
	t := &Table{cfg: c, cache: resultCache{limit: c.ResultCache, results: make(map[resultKey]*recentResult)}}
	t.Replace(nil)
	return t
}

// Find returns the entry of a client, or nil.
func (t *Table) Find(name []byte) *Client {
	if t.lastFound == nil || t.lastFound.name != string(name) {
		t.lastFound = t.byName[string(name)]
	}
	return t.lastFound
}

// open returns the entry of a client that has a request in batch n, creating it if necessary, ready to be modified.
// known is the result of an earlier call to Find, or nil.
//
// If the table is full, open evicts the client that has gone longest without an executed request, breaking ties by
// id. That choice depends only on replicated data, so all replicas evict the same client.
func (t *Table) open(name []byte, known *Client, n uint64) *Client {
	// The known entry may have been evicted since it was found, to make room for another client.
	c := known
	if c == nil || c.evicted {
		c = t.Find(name)
	}
	if c == nil {
		c = t.add(string(name), n)
	}

	t.firstChange(c)
	return c
}

// add creates the entry of a client whose first request is in batch n, evicting another if necessary.
func (t *Table) add(name string, n uint64) *Client {
	if len(t.byName) >= t.cfg.MaxClients && t.mayEvict() {
		t.evict()
	}

	c := newClient(name, uint64(t.cfg.ClientWindow))
	c.lastN = n
	c.age = n
	c.version = t.version // No existing version contains the client, so none needs a copy of it.

	t.byName[name] = c
	t.added = append(t.added, c)
	if len(t.added) > t.cfg.MaxClients {
		// Sorting drops the evicted clients, which keeps added from growing without bound.
		t.sortedClients()
	}

	if t.cfg.Limits.Signed {
		t.grants.add(c)
	}
	heap.Push(&t.byAge, c)
	return c
}

// sortedClients returns all clients, sorted by id. It sorts lazily, because the list is needed mainly for
// checkpoints, and keeping it sorted would move half of its entries whenever a client is added or evicted.
func (t *Table) sortedClients() []*Client {
	if len(t.added) == 0 && !t.removed {
		return t.sorted
	}

	// The clients are merged into a new slice, because the versions and the digest still refer to the old one.
	slices.SortFunc(t.added, byID)
	list := make([]*Client, 0, len(t.sorted)+len(t.added))
	old := t.sorted
	for _, c := range t.added {
		i, _ := slices.BinarySearchFunc(old, c, byID)
		list = append(list, old[:i]...)
		list = append(list, c)
		old = old[i:]
	}
	list = append(list, old...)

	t.sorted = slices.DeleteFunc(list, func(c *Client) bool { return c.evicted })
	t.added = emptied(t.added)
	t.removed = false
	return t.sorted
}

func (t *Table) evict() {
	// Ages are updated lazily. They only grow, so an outdated age can only place a client too close to the front. The
	// first client at the front whose age is up to date is therefore the oldest.
	c := t.byAge[0]
	for ; c.age != c.lastN; c = t.byAge[0] {
		c.age = c.lastN
		heap.Fix(&t.byAge, 0)
	}
	heap.Pop(&t.byAge)

	t.remove(c)
	t.forgotten.add(c.name)
	t.evicted = append(t.evicted, c.name)
	t.grants.stale = t.grants.stale || c.granted
}

// remove takes a client out of the table. The caller has already removed it from byAge.
func (t *Table) remove(c *Client) {
	t.firstChange(c)
	if c.id > 0 {
		t.evictedIDs = append(t.evictedIDs, c.id)
	}

	delete(t.byName, c.name)
	c.evicted = true
	t.lastFound = nil
	t.removed = true
}

// ageHeap orders clients by their age field, and then by id. Clients with a grant come last, because the requests
// that they signed could be executed again if they were evicted (see Table.mayEvict).
type ageHeap []*Client

func (h ageHeap) Len() int { return len(h) }
func (h ageHeap) Less(i, j int) bool {
	if h[i].granted != h[j].granted {
		return h[j].granted
	}
	return cmp.Or(cmp.Compare(h[i].age, h[j].age), byID(h[i], h[j])) < 0
}
func (h ageHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *ageHeap) Push(x any) { *h = append(*h, x.(*Client)) }

// Pop implements heap.Interface.
func (h *ageHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}

// Replace replaces all clients with those of a verified state, and drops all versions. The new clients must already
// be hashed, and the system entries of that state must already be in the store.
func (t *Table) Replace(clients []*Client) {
	t.loadNarrowRights(clients)
	*t = Table{
		cfg:       t.cfg,
		cache:     t.cache,
		forgotten: t.forgotten,
		version:   t.version,
		nextID:    t.nextID,

		byName: make(map[string]*Client, len(clients)),
		sorted: clients,
		byAge:  slices.Clone(clients),
		tree:   merkle.NewTree(2, t.hashNodes),
	}

	for _, c := range clients {
		t.byName[c.name] = c
	}
	slices.SortFunc(t.sorted, byID)

	// The grants come first, because mayHaveEvicted and the order of the heap depend on which clients have one.
	if t.cfg.Limits.Signed {
		t.grants.replace(clients)
	}
	t.forgotten.unknown = t.forgotten.unknown || t.mayHaveEvicted()
	heap.Init(&t.byAge)
}

func byID(a, b *Client) int { return strings.Compare(a.name, b.name) }

// emptied returns list truncated to length zero. It clears the elements, so that they can be garbage collected.
func emptied[T any](list []T) []T {
	clear(list)
	return list[:0]
}
