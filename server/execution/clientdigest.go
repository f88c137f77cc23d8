package execution

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
)

// The client table is digested like the store: in pieces, while later batches are
// executed. A client that is about to change is hashed first.

// firstChange hashes and copies what checkpoints need of a client that is about to change.
func (t *clientTable) firstChange(c *client) {
	t.updateLeaf(c)
	if len(t.versions) > 0 && c.version != t.version {
		c.version = t.version
		m := c.clientState
		m.pages = slices.Clone(m.pages)
		t.versions[len(t.versions)-1].copies[c] = &m
	}
	if !c.changed {
		c.changed = true
		t.changed = append(t.changed, c)
	}
}

// beginDigest begins to digest the table as it is. It returns how much there is to do, in leaves.
func (t *clientTable) beginDigest() (work int) {
	moved := t.updateTree()
	for _, c := range t.changed {
		if c.changed = false; !c.evicted && !c.clean {
			c.unhashed = true
			t.unhashed = append(t.unhashed, c)
		}
	}
	t.changed = emptied(t.changed)
	return len(t.unhashed) + moved/nodesPerLeaf
}

// updateTree gives the tree a leaf for each client. It returns how many leaves moved: all
// that follow a client that was added or evicted.
func (t *clientTable) updateTree() (moved int) {
	old := t.hashed
	t.hashed = t.sortedClients()
	if len(old) == len(t.hashed) && (len(old) == 0 || &old[0] == &t.hashed[0]) {
		return 0
	}
	t.tree.Resize(len(t.hashed))
	for i, c := range t.hashed {
		if i >= len(old) || old[i] != c {
			c.leafIndex = i
			t.tree.Set(i, c.leaf)
			moved++
		}
	}
	return moved
}

// updateLeaf hashes a client if the digest in progress needs its leaf.
func (t *clientTable) updateLeaf(c *client) {
	if c.unhashed {
		c.leaf, c.clean, c.unhashed = t.hashClient(&c.clientState), true, false
		t.tree.Set(c.leafIndex, c.leaf)
	}
}

// digest makes at most limit leaves, or as many nodes of the tree as take that long. It
// reports whether the digest is complete.
func (t *clientTable) digest(limit int) (done bool) {
	for len(t.unhashed) > 0 && limit > 0 {
		rest := max(len(t.unhashed)-min(limit, merkle.BatchSize), 0)
		batch := t.unhashed[rest:]
		for _, c := range batch {
			if c.unhashed {
				t.pages.add(t.cfg.Cluster, c.pages)
			}
		}
		t.pages.flush(t.cfg.Cluster)
		for _, c := range batch {
			t.updateLeaf(c)
		}
		limit -= len(batch)
		clear(batch)
		t.unhashed = t.unhashed[:rest]
	}
	return len(t.unhashed) == 0 && t.tree.Step(max(limit, 1)*nodesPerLeaf)
}

// hashClient returns the leaf of a client: a digest of its id, low, last execution, the
// root over its pages that are not empty, and its grant, if it has one.
func (t *clientTable) hashClient(c *clientState) crypto.Digest {
	t.pages.add(t.cfg.Cluster, c.pages)
	t.pages.flush(t.cfg.Cluster)
	pages := t.pageDigests[:0]
	for i := range uint64(len(c.pages)) {
		if p := c.pages.find(c.low/pageSize + i); p != nil {
			pages = append(pages, p.digest)
		}
	}
	t.pageDigests = pages
	root := t.cfg.Cluster.MerkleRoot(pages)
	b := append(c.appendHead(t.scratch[:0]), root[:]...)
	if c.grant != nil {
		b = c.grant.Append(b)
	}
	t.scratch = b
	return t.cfg.Cluster.Hash(crypto.TagClient, b)
}

// hashNodes sets nodes of the tree over the clients' leaves, as ClusterID.MerkleRoot has them.
func (t *clientTable) hashNodes(level, below []crypto.Digest, at []int) {
	for _, i := range at {
		if children := merkle.Children(below, i, 2); len(children) == 1 {
			level[i] = children[0]
		} else {
			level[i] = t.cfg.Cluster.Node(children[0], children[1])
		}
	}
}

// clientVersion is the client table at a checkpoint, as far as it differs from the next
// version: a client is copied before its first change after the checkpoint. The store
// does the same with buckets (merkle/versions.go).
type clientVersion struct {
	users   int       // checkpoints and saves that read it
	clients []*client // all clients at the checkpoint, by id
	copies  map[*client]*clientState
	leaves  []crypto.Digest // by id, as far as peers asked for them
}

// beginVersion begins the version of a new checkpoint, which has one user.
func (t *clientTable) beginVersion() *clientVersion {
	v := &clientVersion{users: 1, clients: t.sortedClients(), copies: make(map[*client]*clientState)}
	t.versions = append(t.versions, v)
	t.version++
	return v
}

// release ends one use of a version, and removes the copies that no user needs any more.
func (t *clientTable) release(v *clientVersion) {
	v.users--
	for len(t.versions) > 0 && t.versions[0].users == 0 {
		takeFirst(&t.versions)
	}
	if i := merkle.Surplus(len(t.versions), func(i int) bool { return t.versions[i].users > 0 }); i > 0 {
		into := t.versions[i-1].copies
		for c, m := range t.versions[i].copies { //maporder: each by itself
			if into[c] == nil {
				into[c] = m
			}
		}
		t.versions = slices.Delete(t.versions, i, i+1)
	}
}

// clientAt returns a client as it was at a version's checkpoint. It is valid until the client changes.
func (t *clientTable) clientAt(v *clientVersion, c *client) *clientState {
	for _, later := range t.versions[slices.Index(t.versions, v):] {
		if m := later.copies[c]; m != nil {
			return m
		}
	}
	return &c.clientState
}

// leavesOf returns the leaves of clients first to end of a version whose digest is complete.
func (t *clientTable) leavesOf(v *clientVersion, first, end int) []crypto.Digest {
	leaf := func(i int) crypto.Digest { return t.clientAt(v, v.clients[i]).leaf }
	return cachedDigests(&v.leaves, len(v.clients), first, end, leaf)
}
