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

// clientTable makes execution exactly-once: for each client it has the executed numbers
// and their results. It is replicated state: equal at all replicas, part of the
// checkpoint, and changed by execution alone.
type clientTable struct {
	cfg       *Config
	byName    map[string]*client
	sorted    []*client // by id, without those in added; never changed, only replaced
	added     []*client // since sorted was made
	byAge     ageHeap   // for eviction
	lastFound *client
	cache     resultCache // gets the results that become tombstones
	grants    grants      // where clients have keys
	forgotten forgotten

	// The digest in progress is of the clients as they were when it began.
	tree     *merkle.Tree
	hashed   []*client // whose leaves the tree has, by id
	unhashed []*client // whose leaves are missing
	changed  []*client // since the digest began

	pages       pageHasher
	scratch     []byte
	pageDigests []crypto.Digest // scratch

	versions []*clientVersion // oldest first; copies go into the last one
	version  uint64           // number of the last one

	evicted    []string // in the batch that is being executed
	nextID     uint64   // id on disk of the next client that gets one
	evictedIDs []uint64 // ids on disk of the clients evicted since the last save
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

// open finds or makes the entry of a client that executes at n. If the table is full, it
// evicts the client with the smallest (last execution, id): this follows from replicated
// data alone, so all replicas evict the same one. known is what find returned before.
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
	if t.added = append(t.added, c); len(t.added) > t.cfg.MaxClients {
		t.sortedClients() // removes those that are evicted
	}
	if t.cfg.Limits.Signed {
		t.grants.add(c)
	}
	heap.Push(&t.byAge, c)
	return c
}

// sortedClients returns all clients by id. Only checkpoints need them: a list that is
// always sorted would move half of its entries with each client that is added or evicted.
func (t *clientTable) sortedClients() []*client {
	if len(t.added) == 0 { // and none is evicted: that happens only where one is added
		return t.sorted
	}
	slices.SortFunc(t.added, byID)
	list, old := make([]*client, 0, len(t.sorted)+len(t.added)), t.sorted
	for _, c := range t.added {
		i, _ := slices.BinarySearchFunc(old, c, byID)
		list, old = append(append(list, old[:i]...), c), old[i:]
	}
	t.sorted = slices.DeleteFunc(append(list, old...), func(c *client) bool { return c.evicted })
	t.added = emptied(t.added)
	return t.sorted
}

func byID(a, b *client) int { return strings.Compare(a.name, b.name) }

func (t *clientTable) evict() {
	// Ages only grow, so an outdated one puts its client too far to the front: the first
	// client whose age is up to date is the smallest.
	c := t.byAge[0]
	for ; c.age != c.lastN; c = t.byAge[0] {
		c.age = c.lastN
		heap.Fix(&t.byAge, 0)
	}
	heap.Pop(&t.byAge)
	t.firstChange(c)
	if c.id > 0 {
		t.evictedIDs = append(t.evictedIDs, c.id)
	}
	delete(t.byName, c.name)
	t.forgotten.add(c.name)
	t.evicted = append(t.evicted, c.name)
	t.grants.stale = t.grants.stale || c.granted
	c.evicted, t.lastFound = true, nil
}

// ageHeap orders clients by the last execution that it knows of, then by id. Those with
// a grant come last, because what they signed could be executed again if they were evicted
// (see clientTable.mayEvict).
type ageHeap []*client

func (h ageHeap) Len() int { return len(h) }
func (h ageHeap) Less(i, j int) bool {
	if h[i].granted != h[j].granted {
		return h[j].granted
	}
	return cmp.Or(cmp.Compare(h[i].age, h[j].age), byID(h[i], h[j])) < 0
}
func (h ageHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }

// Push and Pop implement heap.Interface.
func (h *ageHeap) Push(x any) { *h = append(*h, x.(*client)) }

// Pop removes the last one.
func (h *ageHeap) Pop() any {
	last := len(*h) - 1
	c := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return c
}

// storeResult stores the result of executed number x (rule 4), unless a later request of the
// batch moved the window past it. Results that are too large, and those of the lowest numbers
// beyond ReplyBytes, become tombstones.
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

// storeTombstone replaces a result by its digest. The cache gets the result.
func (t *clientTable) storeTombstone(c *client, p *page, i uint64, value []byte) {
	r := p.reply(i)
	t.cache.add(c.name, p.index*pageSize+i, r.session, r.n, value)
	p.putTombstone(t.cfg.Cluster, i, value)
}

func (t *clientTable) windows() []consensus.Window { return t.windowsOf(t.sortedClients(), nil) }

// windowsOf returns the windows of clients, and the names of evicted ones.
func (t *clientTable) windowsOf(clients []*client, evicted []string) (out []consensus.Window) {
	out = slices.Grow(out, len(evicted)+len(clients))
	for _, name := range evicted {
		out = append(out, consensus.Window{Client: name, Gone: true})
	}
	bits := make([]uint64, 0, len(clients)*t.cfg.ClientWindow/64)
	for _, c := range clients {
		if at := len(bits); !c.evicted {
			bits = append(bits, c.bits...)
			out = append(out, consensus.Window{Client: c.name, Low: c.low, Bits: bits[at:len(bits):len(bits)]})
		}
	}
	return out
}

// replace replaces all clients by those of a verified state, which are hashed, and drops all versions.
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

// clientSave is one client of a save: to write, or to delete if it is evicted.
type clientSave struct {
	id     uint64
	client *client // nil: evicted
}

// takeUnsaved returns the clients that changed since it was called before, and the evicted
// ones, by id on disk; with all it returns every client. Only it gives clients such ids.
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
