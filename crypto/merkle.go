package crypto

import "math/bits"

// MerkleRoot returns the root of a Merkle tree shaped as in RFC 6962, section 2.1, where the left subtree is
// the largest possible full one. The root of an empty tree is the zero digest, and the root of a single leaf is
// the leaf itself. MerkleRoot overwrites the contents of leaves.
func (c ClusterID) MerkleRoot(leaves []Digest) Digest {
	// Hash pairs level by level, carrying an unpaired last node up unchanged. This builds the same tree as the
	// recursive definition.
	if len(leaves) == 0 {
		return Digest{}
	}
	for len(leaves) > 1 {
		k := c.hashLevel(leaves)
		if len(leaves)%2 == 1 {
			leaves[k] = leaves[len(leaves)-1]
			k++
		}
		leaves = leaves[:k]
	}
	return leaves[0]
}

// hashLevel computes the parent of each pair of digests in level. It stores the parents at the start of level,
// and returns their number.
func (c ClusterID) hashLevel(level []Digest) (count int) {
	var children [HashesAtOnce][2 * len(Digest{})]byte
	var bodies [HashesAtOnce][]byte
	count = len(level) / 2
	for first := 0; first < count; first += HashesAtOnce {
		n := min(HashesAtOnce, count-first)
		for i := range n {
			k := 2 * (first + i)
			bodies[i] = append(append(children[i][:0], level[k][:]...), level[k+1][:]...)
		}
		c.HashAll(TagNode, level[first:], nil, bodies[:n])
	}
	return count
}

// Node returns the digest of an inner node.
func (c ClusterID) Node(left, right Digest) Digest {
	return c.Hash(TagNode, left[:], right[:])
}

// Frontier is an append-only Merkle tree that stores only its peaks, the roots of its full subtrees, which
// takes O(log n) digests. The zero value is an empty tree.
type Frontier struct {
	Size  uint64
	Peaks []Digest // largest subtree first
}

// Append adds a leaf.
func (f *Frontier) Append(c ClusterID, leaf Digest) {
	f.Size++
	for i := bits.TrailingZeros64(f.Size); i > 0; i-- {
		last := len(f.Peaks) - 1
		leaf = c.Node(f.Peaks[last], leaf)
		f.Peaks = f.Peaks[:last]
	}
	f.Peaks = append(f.Peaks, leaf)
}

// Root returns the root as defined in RFC 6962.
func (f *Frontier) Root(c ClusterID) Digest {
	if len(f.Peaks) == 0 {
		return Digest{}
	}
	root := f.Peaks[len(f.Peaks)-1]
	for i := len(f.Peaks) - 2; i >= 0; i-- {
		root = c.Node(f.Peaks[i], root)
	}
	return root
}

// Valid reports whether the number of peaks matches the size.
func (f *Frontier) Valid() bool { return len(f.Peaks) == bits.OnesCount64(f.Size) }

// Clone returns a deep copy of f.
func (f *Frontier) Clone() Frontier {
	return Frontier{Size: f.Size, Peaks: append([]Digest(nil), f.Peaks...)}
}
