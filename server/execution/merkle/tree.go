package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Tree is a Merkle tree that keeps its inner nodes: a new root costs only the paths to changed leaves.
type Tree struct {
	fanout int
	hash   NodeHasher
	// levels[0] are the leaves, the last level is the root. The last node of a level may have
	// fewer children than the others.
	levels [][]crypto.Digest
	stale  []bitset // by level: nodes to hash again; none of levels[0]
	level  int      // that Step hashes
	next   int      // where Step continues in it
	batch  []int    // scratch
}

// NodeHasher sets the nodes of a level at up to batchSize indices, from their children in the level below.
type NodeHasher func(level, below []crypto.Digest, at []int)

// Children returns the children of node i.
func Children(below []crypto.Digest, i, fanout int) []crypto.Digest {
	return below[i*fanout : min((i+1)*fanout, len(below))]
}

// NewTree returns a tree without leaves, whose inner nodes are made by hash.
func NewTree(fanout int, hash NodeHasher) *Tree {
	return &Tree{fanout: fanout, hash: hash}
}

// batchSize is how many buckets or nodes are taken from a set at once.
const batchSize = crypto.HashesAtOnce

// Resize appends leaves, which the caller then sets, or removes the last. The tree is complete before.
func (t *Tree) Resize(size int) {
	old, k := 0, 0
	if len(t.levels) > 0 {
		old = len(t.levels[0])
	}
	for n := size; ; n = (n + t.fanout - 1) / t.fanout {
		if k == len(t.levels) {
			t.levels, t.stale = append(t.levels, nil), append(t.stale, nil)
		}
		t.levels[k] = slices.Grow(t.levels[k], max(n-len(t.levels[k]), 0))[:n]
		for len(t.stale[k])*64 < n {
			t.stale[k] = append(t.stale[k], 0)
		}
		if k++; n <= 1 {
			break
		}
	}
	t.levels, t.stale = t.levels[:k], t.stale[:k]
	if size > 0 && size < old {
		t.Set(size-1, t.levels[0][size-1]) // a node above it lost a child
	}
}

// Set sets a leaf.
func (t *Tree) Set(i int, leaf crypto.Digest) {
	t.levels[0][i] = leaf
	if len(t.levels) > 1 {
		t.stale[1].add(i / t.fanout)
	}
	t.level, t.next = 1, 0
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
			if limit -= len(t.batch); limit <= 0 {
				return false
			}
		}
	}
	return true
}

// Root returns the root once Step has completed it: without leaves, the zero digest.
func (t *Tree) Root() crypto.Digest {
	if len(t.levels) == 0 || len(t.levels[0]) == 0 {
		return crypto.Digest{}
	}
	return t.levels[len(t.levels)-1][0]
}
