package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Tree is a Merkle tree that caches its inner nodes, so that computing a new root only rehashes the paths to the
// leaves that changed.
type Tree struct {
	fanout int
	hash   NodeHasher
	// levels[0] holds the leaves, and the last level holds the root. The last node of a level may have fewer children
	// than the others.
	levels [][]crypto.Digest
	stale  []bitset // the nodes to rehash, by level; stale[0] is always empty
	level  int      // the level that Step is hashing
	next   int      // the index in that level at which Step resumes
	batch  []int    // scratch space for Step
}

// NodeHasher computes level[i] for each index i in at, from the node's children in below. at has no more than
// batchSize elements.
type NodeHasher func(level, below []crypto.Digest, at []int)

// Children returns the children of node i.
func Children(below []crypto.Digest, i, fanout int) []crypto.Digest {
	return below[i*fanout : min((i+1)*fanout, len(below))]
}

// NewTree returns a tree with no leaves. It uses hash to compute inner nodes.
func NewTree(fanout int, hash NodeHasher) *Tree {
	return &Tree{fanout: fanout, hash: hash}
}

// batchSize is the number of buckets or nodes that are hashed together.
const batchSize = crypto.HashesAtOnce

// Resize changes the number of leaves by appending or removing at the end. The caller must then Set any new leaves.
// Step must have completed the root before Resize is called.
func (t *Tree) Resize(size int) {
	oldSize := 0
	if len(t.levels) > 0 {
		oldSize = len(t.levels[0])
	}

	// Resize each level, from the leaves up to the first level that has at most one node.
	height := 0
	for n := size; ; n = (n + t.fanout - 1) / t.fanout {
		if height == len(t.levels) {
			t.levels = append(t.levels, nil)
			t.stale = append(t.stale, nil)
		}
		t.levels[height] = slices.Grow(t.levels[height], max(n-len(t.levels[height]), 0))[:n]
		for len(t.stale[height])*64 < n {
			t.stale[height] = append(t.stale[height], 0)
		}

		height++
		if n <= 1 {
			break
		}
	}
	t.levels = t.levels[:height]
	t.stale = t.stale[:height]

	// Removing leaves changes the nodes that lose children. They are all ancestors of the new last leaf, so setting it
	// again has them rehashed.
	if size > 0 && size < oldSize {
		t.Set(size-1, t.levels[0][size-1])
	}
}

// Set sets leaf i and marks its parent for rehashing.
func (t *Tree) Set(i int, leaf crypto.Digest) {
	t.levels[0][i] = leaf
	if len(t.levels) > 1 {
		t.stale[1].add(i / t.fanout)
	}

	// Step may already have passed the parent, so it has to start again from the bottom.
	t.level = 1
	t.next = 0
}

// Step hashes at most limit nodes, and reports whether the root is complete.
func (t *Tree) Step(limit int) (done bool) {
	for ; t.level < len(t.levels); t.level, t.next = t.level+1, 0 {
		for {
			t.batch = t.stale[t.level].pop(t.next, min(limit, batchSize), t.batch[:0])
			if len(t.batch) == 0 {
				break
			}

			t.hash(t.levels[t.level], t.levels[t.level-1], t.batch)
			if t.level+1 < len(t.levels) {
				for _, i := range t.batch {
					t.stale[t.level+1].add(i / t.fanout)
				}
			}

			t.next = t.batch[len(t.batch)-1]
			limit -= len(t.batch)
			if limit <= 0 {
				return false
			}
		}
	}
	return true
}

// Root returns the root, which is valid once Step has completed. The root of an empty tree is the zero digest.
func (t *Tree) Root() crypto.Digest {
	if len(t.levels) == 0 || len(t.levels[0]) == 0 {
		return crypto.Digest{}
	}
	return t.levels[len(t.levels)-1][0]
}
