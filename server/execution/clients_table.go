package execution

import (
	"cmp"
	"container/heap"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// clientTable makes execution exactly-once by holding, for each client, the request numbers that have been executed
// and their results. It is replicated state: it is the same on all replicas, is part of every checkpoint, and is
// changed only by execution.
type clientTable struct {
	cfg       *Config
	byName    map[string]*client
	sorted    []*client   // the clients sorted by id, except those in added; replaced but never modified
	added     []*client   // the clients added since sorted was built
	removed   bool        // whether sorted or added holds a client that has left the table
	byAge     ageHeap     // the clients in order of eviction
	lastFound *client     // caches the last result of find
	cache     resultCache // receives the results that are replaced by tombstones
	grants    grants      // used only if clients have keys
	forgotten forgotten

	// These fields track the digest in progress, which covers the clients as they were when it began.
	tree     *merkle.Tree
	hashed   []*client // the clients that have leaves in the tree, sorted by id
	unhashed []*client // the clients whose leaves have yet to be computed
	changed  []*client // the clients that have changed since the digest began

	pages       pageHasher
	scratch     []byte
	pageDigests []crypto.Digest // scratch space for hashClient

	versions []*clientVersion // oldest first; copies of clients go into the last one
	version  uint64           // the number of the last version

	evicted    []string // the clients evicted by the batch being executed
	nextID     uint64   // the last on-disk id that was assigned
	evictedIDs []uint64 // the on-disk ids of the clients evicted since the last save
}

func newClientTable(c *Config) *clientTable {
	t := &clientTable{cfg: c, cache: resultCache{limit: c.ResultCache, results: make(map[resultKey]*recentResult)}}
	t.replace(nil)
	return t
}

func (t *clientTable) find(name []byte) *client {
	if t.lastFound == nil || t.lastFound.name != string(name) {
		t.lastFound = t.byName[string(name)]
	}
	return t.lastFound
}

// open returns the entry of a client that has a request in batch n, creating it if necessary, ready to be modified.
// known is the result of an earlier call to find, or nil.
//
// If the table is full, open evicts the client that has gone longest without an executed request, breaking ties by
// id. That choice depends only on replicated data, so all replicas evict the same client.
func (t *clientTable) open(name []byte, known *client, n uint64) *client {
	c := known
	if c == nil || c.evicted {
		c = t.find(name)
	}
	if c == nil {
		c = t.add(string(name), n)
	}
	t.firstChange(c)
	return c
}

func (t *clientTable) add(name string, n uint64) *client {
	if len(t.byName) >= t.cfg.MaxClients && t.mayEvict() {
		t.evict()
	}
	c := newClient(name, uint64(t.cfg.ClientWindow))
	c.lastN, c.age, c.version = n, n, t.version
	t.byName[name] = c
	t.added = append(t.added, c)
	if len(t.added) > t.cfg.MaxClients {
		t.sortedClients() // This drops the evicted clients, which keeps added from growing without bound.
	}
	if t.cfg.Limits.Signed {
		t.grants.add(c)
	}
	heap.Push(&t.byAge, c)
	return c
}

// sortedClients returns all clients, sorted by id. It sorts lazily, because the list is needed mainly for
// checkpoints, and keeping it sorted would move half of its entries whenever a client is added or evicted.
func (t *clientTable) sortedClients() []*client {
	if len(t.added) == 0 && !t.removed {
		return t.sorted
	}
	slices.SortFunc(t.added, byID)
	list, old := make([]*client, 0, len(t.sorted)+len(t.added)), t.sorted
	for _, c := range t.added {
		i, _ := slices.BinarySearchFunc(old, c, byID)
		list, old = append(append(list, old[:i]...), c), old[i:]
	}
	t.sorted = slices.DeleteFunc(append(list, old...), func(c *client) bool { return c.evicted })
	t.added, t.removed = emptied(t.added), false
	return t.sorted
}

func byID(a, b *client) int { return strings.Compare(a.name, b.name) }

func (t *clientTable) evict() {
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
func (t *clientTable) remove(c *client) {
	t.firstChange(c)
	if c.id > 0 {
		t.evictedIDs = append(t.evictedIDs, c.id)
	}
	delete(t.byName, c.name)
	c.evicted, t.lastFound, t.removed = true, nil, true
}

// ageHeap orders clients by their age field, and then by id. Clients with a grant come last, because the requests
// that they signed could be executed again if they were evicted (see clientTable.mayEvict).
type ageHeap []*client

func (h ageHeap) Len() int { return len(h) }
func (h ageHeap) Less(i, j int) bool {
	if h[i].granted != h[j].granted {
		return h[j].granted
	}
	return cmp.Or(cmp.Compare(h[i].age, h[j].age), byID(h[i], h[j])) < 0
}
func (h ageHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push implements heap.Interface.
func (h *ageHeap) Push(x any) { *h = append(*h, x.(*client)) }

// Pop implements heap.Interface.
func (h *ageHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}

// storeResult stores the result of executed number x (rule 4 of protocol.md section 4.7), unless a later request
// in the batch has moved the window past x. A result that is too large is replaced by a tombstone, which holds only
// its digest and size. If the client's results then exceed ReplyBytes, more of them become tombstones, starting with
// the lowest number.
func (t *clientTable) storeResult(c *client, x uint64, value []byte) {
	if x < c.low {
		return
	}
	p, i := c.writablePage(x), x%pageSize
	if len(value) > min(t.cfg.MaxCachedResult, t.cfg.ReplyBytes) {
		t.storeTombstone(c, p, i, value)
		return
	}
	p.putValue(i, false, value)
	c.bytes += len(value)
	c.keptFrom = min(c.keptFrom, p.index)
	for c.bytes > t.cfg.ReplyBytes {
		p, i := c.lowestKept()
		c.bytes -= len(p.value(i))
		t.storeTombstone(c, p, i, p.value(i))
	}
}

// storeTombstone replaces a result with its digest, and moves the result to the cache.
func (t *clientTable) storeTombstone(c *client, p *page, i uint64, value []byte) {
	r := p.reply(i)
	t.cache.add(c.name, p.index*pageSize+i, r.session, r.n, value)
	p.putTombstone(t.cfg.Cluster, i, value)
}

func (t *clientTable) windows() []consensus.Window { return t.windowsOf(t.sortedClients(), nil) }

// windowsOf returns the windows of the given clients, preceded by an entry marked Gone for each name in evicted.
func (t *clientTable) windowsOf(clients []*client, evicted []string) (out []consensus.Window) {
	out = slices.Grow(out, len(evicted)+len(clients))
	for _, name := range evicted {
		out = append(out, consensus.Window{Client: name, Gone: true})
	}
	bits := make([]uint64, 0, len(clients)*t.cfg.ClientWindow/64)
	for _, c := range clients {
		if !c.evicted {
			at := len(bits)
			bits = append(bits, c.bits...)
			out = append(out, consensus.Window{Client: c.name, Low: c.low, Bits: bits[at:len(bits):len(bits)]})
		}
	}
	return out
}

// replace replaces all clients with those of a verified state, and drops all versions. The new clients must already
// be hashed.
func (t *clientTable) replace(clients []*client) {
	*t = clientTable{
		cfg: t.cfg, cache: t.cache, forgotten: t.forgotten,
		byName: make(map[string]*client, len(clients)), sorted: clients, byAge: slices.Clone(clients),
		tree: merkle.NewTree(2, t.hashNodes), version: t.version, nextID: t.nextID,
	}
	for _, c := range clients {
		t.byName[c.name] = c
	}
	slices.SortFunc(t.sorted, byID)
	if t.cfg.Limits.Signed {
		t.grants.replace(clients)
	}
	t.forgotten.unknown = t.forgotten.unknown || t.mayHaveEvicted()
	heap.Init(&t.byAge)
}

// clientSave is a client that a save must write, or delete if it has been evicted.
type clientSave struct {
	id     uint64
	client *client // nil if the client has been evicted
}

// takeUnsaved returns the clients that have changed or been evicted since the last call, sorted by on-disk id. If all
// is set, it returns every current client instead. It is the only function that assigns on-disk ids.
func (t *clientTable) takeUnsaved(all bool) (list []clientSave) {
	for _, c := range t.sortedClients() {
		if c.saved && !all {
			continue
		}
		if c.id == 0 {
			t.nextID++
			c.id = t.nextID
		}
		c.saved = true
		list = append(list, clientSave{c.id, c})
	}
	if !all {
		for _, id := range t.evictedIDs {
			list = append(list, clientSave{id: id})
		}
	}
	t.evictedIDs = nil
	slices.SortFunc(list, func(a, b clientSave) int { return cmp.Compare(a.id, b.id) })
	return list
}
