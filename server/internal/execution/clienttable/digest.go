package clienttable

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// Like the store, the client table is digested in small steps while later batches execute. If a client changes in
// the meantime, the checkpoint's copy of it is hashed instead.

const (
	pagesPerLeaf = 4 // hashing this many changed pages costs as much as a client's leaf
	nodesPerLeaf = 8 // hashing this many nodes of the tree costs as much as a client's leaf
)

// firstChange must be called before a client changes. It copies the client if this is its first change since the
// last checkpoint.
func (t *Table) firstChange(c *Client) {
	if len(t.versions) > 0 && c.version != t.version {
		// Only the ring is cloned. The pages keep their old version, which tells writablePage to copy each of them when
		// it first changes.
		c.version = t.version
		frozen := c.clientState
		frozen.pages = slices.Clone(frozen.pages)
		t.versions[len(t.versions)-1].copies[c] = &frozen

		// If the digest in progress has yet to hash the client, it must hash the state at the checkpoint.
		if c.unhashed != nil {
			c.unhashed = &frozen
		}
	}

	if !c.changed {
		c.changed = true
		t.changed = append(t.changed, c)
	}
}

// BeginDigest starts a digest of the current table. It returns the table's version, which has one user, and an
// estimate of the work, measured in client leaves.
func (t *Table) BeginDigest() (v *Version, work int) {
	work = t.updateTree() / nodesPerLeaf

	for _, c := range t.changed {
		c.changed = false
		if !c.evicted && !c.clean {
			c.unhashed = &c.clientState
			t.unhashed = append(t.unhashed, c)
			work += c.hashWork()
		}
	}
	t.changed = emptied(t.changed)

	return t.BeginVersion(), work
}

// hashWork estimates the cost of hashing c, where 1 is the cost of a client with one changed page.
func (c *clientState) hashWork() int { return 1 + c.changedPages()/pagesPerLeaf }

func (c *clientState) changedPages() (changed int) {
	for _, p := range c.pages {
		if p.needsDigest() {
			changed++
		}
	}
	return changed
}

// updateTree gives each client its leaf in the tree, and returns the number of leaves that moved. Adding or
// evicting a client moves the leaves that follow it.
func (t *Table) updateTree() (moved int) {
	old := t.hashed
	t.hashed = t.sortedClients()

	// A sorted list is never modified, so the same slice means the same clients.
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

// updateLeaf hashes c as it was when the digest began, and stores the leaf in c, in its copy and in the tree.
func (t *Table) updateLeaf(c *Client) {
	state := c.unhashed
	state.leaf = t.hashClient(state)
	c.leaf = state.leaf

	// If a copy was hashed, the client may have changed since, and the next digest has to hash it again.
	c.clean = state == &c.clientState
	c.unhashed = nil
	t.tree.Set(c.leafIndex, c.leaf)
}

// Digest hashes about limit leaves, or an equivalent number of pages or tree nodes. It reports whether the digest
// is complete.
func (t *Table) Digest(limit int) (done bool) {
	// The pages of all the chosen clients are hashed before their leaves, so that clients with few changed pages still
	// fill the groups that are hashed at once.
	rest := len(t.unhashed)
	for ; rest > 0 && limit > 0; rest-- {
		state := t.unhashed[rest-1].unhashed
		limit -= state.hashWork()
		t.pages.add(t.cfg.Cluster, state.pages)
	}
	t.pages.flush(t.cfg.Cluster)

	for _, c := range t.unhashed[rest:] {
		t.updateLeaf(c)
	}
	clear(t.unhashed[rest:])
	t.unhashed = t.unhashed[:rest]

	return rest == 0 && t.tree.Step(max(limit, 1)*nodesPerLeaf)
}

// Root returns the root of the digest that was completed last.
func (t *Table) Root() crypto.Digest { return t.tree.Root() }

// hashClient returns a client's leaf. The leaf is a digest of the client's id, the lower bound of its window, the
// last batch that executed one of its requests, the root of its non-empty pages, and its grant, if any.
func (t *Table) hashClient(c *clientState) crypto.Digest {
	t.pages.add(t.cfg.Cluster, c.pages)
	t.pages.flush(t.cfg.Cluster)

	pages := t.pageDigests[:0]
	for i := range uint64(len(c.pages)) {
		if p := c.pages.find(c.low/PageSize + i); p != nil {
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

// hashNodes is the merkle.NodeHasher of the tree over the clients. It builds the same tree as ClusterID.MerkleRoot.
func (t *Table) hashNodes(level, below []crypto.Digest, at []int) {
	for _, i := range at {
		if children := merkle.Children(below, i, 2); len(children) == 1 {
			level[i] = children[0]
		} else {
			level[i] = t.cfg.Cluster.Node(children[0], children[1])
		}
	}
}
