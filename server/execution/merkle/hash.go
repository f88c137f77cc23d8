package merkle

import (
	"crypto/sha256"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// bucketTree is the tree over the buckets. The zero digest stands for a node with no key below it.
type bucketTree struct {
	*Tree
	pending bitset // buckets to hash, as they were at the checkpoint
	from    int    // where step continues in it
	at      []int  // scratch

	c      crypto.ClusterID
	values *values
	// What the digests of buckets begin with, and a buffer, which spares an allocation for each.
	bucketPrefix, buf []byte
	unhashed          []unhashed        // scratch
	work              []hashing         // scratch
	restored          [batchSize]Bucket // scratch
	touched           uint64
}

func newBucketTree(c crypto.ClusterID, v *values) *bucketTree {
	t := &bucketTree{
		pending: newBitset(), c: c, values: v,
		bucketPrefix: c.AppendPrefix(nil, crypto.TagBucket),
	}
	t.Tree = NewTree(Fanout, t.nodes)
	t.Resize(NumBuckets)
	return t
}

func (t *bucketTree) leaf(i int, b *chunk) { t.setLeaf(i, t.bucket(i, b)) }

func (t *bucketTree) setLeaf(i int, d crypto.Digest) {
	t.pending.remove(i)
	t.Set(i, d)
}

// step hashes at most limit buckets or nodes, and reports whether the root is complete. changed is
// Store.changed.
func (t *bucketTree) step(buckets []chunk, changed func(i int, scratch *Bucket) (*change, []byte), limit int) (done bool) {
	for limit > 0 {
		t.at = t.pending.pop(t.from, min(batchSize, limit), t.at[:0])
		if len(t.at) == 0 {
			return t.Step(limit)
		}
		t.from = t.at[len(t.at)-1]
		limit -= len(t.at)
		list := t.unhashed[:0]
		work := t.work[:0]
		for k, i := range t.at {
			c, entries := changed(i, &t.restored[k])
			work = append(work, hashing{index: i, data: entries, change: c})
		}
		t.prefetch(buckets, work)
		for k := range work {
			w := &work[k]
			if w.change != nil {
				continue
			}
			b := &buckets[w.index]
			b.each(func(part *chunk) { list = part.unhashed(t.values, list) })
			w.data = b.data
		}
		t.fillIn(list)
		t.leaves(buckets, work)
		for k := range work {
			t.restored[k].shrink()
		}
		clear(work)
		t.work = work
	}
	return false
}

// hashing is a bucket that is being hashed.
type hashing struct {
	index  int
	data   []byte  // its entries, if they lie in one piece
	change *change // nil: it has not changed
}

// leaves hashes at most batchSize buckets whose long values are hashed: together, where each lies in one piece.
func (t *bucketTree) leaves(buckets []chunk, work []hashing) {
	var (
		whole         [batchSize]*hashing
		indices       [batchSize][2]byte
		heads, bodies [batchSize][]byte
		sums          [batchSize]crypto.Digest
	)
	n := 0
	for k := range work {
		switch w := &work[k]; {
		case len(w.data) == 0 && w.change != nil: // it was empty
			t.setHashed(w, crypto.Digest{})
		case len(w.data) == 0: // empty or split
			t.leaf(w.index, &buckets[w.index])
		default:
			whole[n], heads[n], bodies[n] = w, crypto.AppendU16(indices[n][:0], uint16(w.index)), w.data
			n++
		}
	}
	t.c.HashAll(crypto.TagBucket, sums[:], heads[:n], bodies[:n])
	for i, w := range whole[:n] {
		t.setHashed(w, sums[i])
	}
}

func (t *bucketTree) setHashed(w *hashing, d crypto.Digest) {
	t.setLeaf(w.index, d)
	if w.change != nil {
		w.change.leaf = d
	}
}

// prefetch brings what is hashed into the processor's caches.
func (t *bucketTree) prefetch(buckets []chunk, work []hashing) {
	var sum uint64
	for k := range work {
		w := &work[k]
		if w.change != nil {
			sum += touch(w.data)
			continue
		}
		b := &buckets[w.index]
		sum += touch(b.data)
		if b.more != nil {
			for _, r := range b.more.large {
				sum += uint64(t.values.get(r)[0])
			}
		}
	}
	t.touched = sum
}

// hashValues puts the digests of long values into the entries that lack them.
func (t *bucketTree) hashValues(part *chunk) { t.fillIn(part.unhashed(t.values, t.unhashed[:0])) }

// fillIn does the same for a list of such entries.
func (t *bucketTree) fillIn(list []unhashed) {
	for part := range slices.Chunk(list, batchSize) {
		var bodies [batchSize][]byte
		var sums [batchSize]crypto.Digest
		for i := range part {
			bodies[i] = part[i].value
		}
		t.c.HashAll(crypto.TagValue, sums[:], nil, bodies[:len(part)])
		for i := range part {
			copy(part[i].entry, sums[i][:])
		}
	}
	clear(list)
	t.unhashed = list
}

// bucket digests a bucket: its index and its entries.
func (t *bucketTree) bucket(i int, b *chunk) crypto.Digest {
	buf := crypto.AppendU16(append(t.buf[:0], t.bucketPrefix...), uint16(i))
	empty := len(buf)
	b.each(func(part *chunk) {
		t.hashValues(part)
		buf = append(buf, part.data...)
	})
	t.buf = buf
	if len(buf) == empty {
		return crypto.Digest{}
	}
	return sha256.Sum256(buf)
}

// nodes implements NodeHasher.
func (t *bucketTree) nodes(level, below []crypto.Digest, at []int) {
	var (
		filled [batchSize]int // those of at with a key below them
		bodies [batchSize][]byte
		sums   [batchSize]crypto.Digest
	)
	b, n := slices.Grow(t.buf[:0], len(at)*Fanout*sha256.Size), 0
	for _, i := range at {
		start, empty := len(b), true
		for _, d := range Children(below, i, Fanout) {
			empty = empty && d.IsZero()
			b = append(b, d[:]...)
		}
		if level[i] = (crypto.Digest{}); !empty {
			filled[n], bodies[n] = i, b[start:]
			n++
		}
	}
	t.buf = b
	t.c.HashAll(crypto.TagNode, sums[:], nil, bodies[:n])
	for k, i := range filled[:n] {
		level[i] = sums[k]
	}
}

// Parents returns the digests of the nodes above the given ones, which are all children of each.
func Parents(c crypto.ClusterID, children []crypto.Digest) []crypto.Digest {
	t := bucketTree{c: c}
	nodes := make([]crypto.Digest, (len(children)+Fanout-1)/Fanout)
	at := make([]int, 0, batchSize)
	for i := range nodes {
		if at = append(at, i); len(at) == batchSize || i == len(nodes)-1 {
			t.nodes(nodes, children, at)
			at = at[:0]
		}
	}
	return nodes
}

// RootOf returns the root of the tree over the digests of a whole level, such as those of all buckets.
func RootOf(c crypto.ClusterID, level []crypto.Digest) crypto.Digest {
	for len(level) > 1 {
		level = Parents(c, level)
	}
	return level[0]
}
