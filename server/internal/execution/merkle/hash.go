package merkle

import (
	"crypto/sha256"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/wait"
)

// bucketTree is the Merkle tree over the buckets. A node with no keys below it has the zero digest.
type bucketTree struct {
	*Tree
	pending bitset // the buckets still to be hashed, as of the last checkpoint
	from    int    // the index in pending at which step resumes
	at      []int  // scratch space for step

	c      crypto.ClusterID
	values *values
	// bucketPrefix is the prefix of the hash input of every bucket. buf is reused to avoid an allocation per digest.
	bucketPrefix, buf []byte
	unhashed          []unhashed        // scratch space
	work              []hashing         // scratch space
	restored          [batchSize]Bucket // scratch space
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

// leaf hashes b, and makes the result the digest of bucket i.
func (t *bucketTree) leaf(i int, b *chunk) { t.setLeaf(i, t.bucket(i, b)) }

func (t *bucketTree) setLeaf(i int, d crypto.Digest) {
	t.pending.remove(i)
	t.Set(i, d)
}

// step hashes at most limit buckets or nodes, and reports whether the root is complete. The function changed is
// always Store.changed.
func (t *bucketTree) step(
	buckets []chunk, changed func(i int, scratch *Bucket) (*change, []byte), limit int,
) (done bool) {
	for limit > 0 {
		t.at = t.pending.pop(t.from, min(batchSize, limit), t.at[:0])
		if len(t.at) == 0 {
			// All leaves are up to date, so only the inner nodes remain.
			return t.Step(limit)
		}
		t.from = t.at[len(t.at)-1]
		limit -= len(t.at)

		// The digest is that of the checkpoint, so a bucket that has been written since must be restored first.
		work := t.work[:0]
		for k, i := range t.at {
			c, entries := changed(i, &t.restored[k])
			work = append(work, hashing{index: i, data: entries, change: c})
		}
		t.prefetch(buckets, work)

		// A bucket's digest covers those of its long values, so they come first. A restored bucket has no long values,
		// or firstChange would already have hashed it.
		longValues := t.unhashed[:0]
		for k := range work {
			w := &work[k]
			if w.change != nil {
				continue
			}
			b := &buckets[w.index]
			b.each(func(part *chunk) { longValues = part.unhashed(t.values, longValues) })
			w.data = b.data
		}
		t.fillIn(longValues)
		t.leaves(buckets, work)
		for k := range work {
			t.setHashed(&work[k], work[k].sum)
		}

		// Do not let the scratch space keep large buffers or old buckets alive.
		for k := range work {
			t.restored[k].shrink()
		}
		clear(work)
		t.work = work
	}
	return false
}

// hashInParallel brings the digests of the listed buckets up to date. The store must have no snapshots.
func (t *bucketTree) hashInParallel(buckets []chunk, list []int, workers int) {
	work := make([]hashing, len(list))
	for k, i := range list {
		work[k] = hashing{index: i, data: buckets[i].data}
	}

	// Each worker needs its own scratch space.
	hashers := make([]bucketTree, workers)
	for i := range hashers {
		hashers[i] = bucketTree{c: t.c, values: t.values, bucketPrefix: t.bucketPrefix}
	}

	batches := slices.Collect(slices.Chunk(work, batchSize))
	wait.ForEach(workers, len(batches), func(worker, i int) {
		hasher := &hashers[worker]
		for _, w := range batches[i] {
			buckets[w.index].each(hasher.hashValues)
		}
		hasher.leaves(buckets, batches[i])
	})

	for _, w := range work {
		t.setLeaf(w.index, w.sum)
	}
}

// hashing is a bucket that is being hashed.
type hashing struct {
	index  int
	data   []byte        // the bucket's entries, if they are contiguous in memory
	change *change       // nil if the bucket has not changed since the checkpoint
	sum    crypto.Digest // set by leaves
}

// maxJoinedParts is the number of parts up to which a split bucket is copied, so that it can be hashed in parallel with
// others. A bucket with more parts is hashed alone, because parallel hashing needs inputs of similar length.
const maxJoinedParts = 16

// leaves hashes up to batchSize buckets, whose long values must already have their digests. It leaves the tree
// unchanged.
func (t *bucketTree) leaves(buckets []chunk, work []hashing) {
	var (
		whole         [batchSize]*hashing
		indices       [batchSize][2]byte
		heads, bodies [batchSize][]byte
		sums          [batchSize]crypto.Digest
	)
	n := 0
	for k := range work {
		w := &work[k]
		bucket := &buckets[w.index]
		joinable := w.change == nil && len(bucket.parts()) > 0 && len(bucket.parts()) <= maxJoinedParts
		if joinable {
			joined := &t.restored[k] // This scratch space is free, because the bucket has not changed.
			joined.Entries, joined.large = bucket.appendTo(joined.Entries[:0], joined.large[:0])
			w.data = joined.Entries
		}

		switch {
		case len(w.data) == 0 && w.change != nil: // The bucket was empty at the checkpoint.
			w.sum = crypto.Digest{}
		case len(w.data) == 0: // The bucket is empty, or has too many parts.
			w.sum = t.bucket(w.index, bucket)
		default:
			whole[n] = w
			heads[n] = crypto.AppendU16(indices[n][:0], uint16(w.index))
			bodies[n] = w.data
			n++
		}
	}

	t.c.HashAll(crypto.TagBucket, sums[:], heads[:n], bodies[:n])
	for i, w := range whole[:n] {
		w.sum = sums[i]
	}
}

// setHashed records the digest that a bucket had at the last checkpoint. If the bucket has changed since, its change
// was created with an older digest, and is corrected too.
func (t *bucketTree) setHashed(w *hashing, d crypto.Digest) {
	t.setLeaf(w.index, d)
	if w.change != nil {
		w.change.leaf = d
	}
}

// prefetch loads the data that is about to be hashed into the processor's caches.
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
		for _, r := range b.large() {
			sum += uint64(t.values.get(r)[0])
		}
	}
	t.touched = sum
}

// hashValues computes the missing digests of a chunk's long values and writes them into their entries.
func (t *bucketTree) hashValues(part *chunk) { t.fillIn(part.unhashed(t.values, t.unhashed[:0])) }

// fillIn computes the digests of the listed values and writes them into their entries.
func (t *bucketTree) fillIn(list []unhashed) {
	digestValues(t.c, list)
	clear(list)
	t.unhashed = list
}

// digestValues is like fillIn, but does not keep the list as scratch space.
func digestValues(c crypto.ClusterID, list []unhashed) {
	for part := range slices.Chunk(list, batchSize) {
		var bodies [batchSize][]byte
		var sums [batchSize]crypto.Digest
		for i := range part {
			bodies[i] = part[i].value
		}

		c.HashAll(crypto.TagValue, sums[:], nil, bodies[:len(part)])
		for i := range part {
			copy(part[i].entry, sums[i][:])
		}
	}
}

// bucket returns the digest of bucket i, which covers its index and its entries. It is zero for an empty bucket.
func (t *bucketTree) bucket(i int, b *chunk) crypto.Digest {
	buf := crypto.AppendU16(append(t.buf[:0], t.bucketPrefix...), uint16(i))
	headerSize := len(buf)
	b.each(func(part *chunk) {
		t.hashValues(part)
		buf = append(buf, part.data...)
	})
	t.buf = buf

	if len(buf) == headerSize {
		return crypto.Digest{}
	}
	return sha256.Sum256(buf)
}

// nodes implements NodeHasher.
func (t *bucketTree) nodes(level, below []crypto.Digest, at []int) {
	var (
		filled [batchSize]int // the indexes in at whose subtrees are not empty
		bodies [batchSize][]byte
		sums   [batchSize]crypto.Digest
	)
	buf := slices.Grow(t.buf[:0], len(at)*Fanout*sha256.Size)
	n := 0
	for _, i := range at {
		start := len(buf)
		empty := true
		for _, d := range Children(below, i, Fanout) {
			empty = empty && d.IsZero()
			buf = append(buf, d[:]...)
		}

		level[i] = crypto.Digest{}
		if !empty {
			filled[n] = i
			bodies[n] = buf[start:]
			n++
		}
	}
	t.buf = buf

	t.c.HashAll(crypto.TagNode, sums[:], nil, bodies[:n])
	for k, i := range filled[:n] {
		level[i] = sums[k]
	}
}

// Parents returns the digests of the parents of the given nodes. children must include every child of each parent.
func Parents(c crypto.ClusterID, children []crypto.Digest) []crypto.Digest {
	t := bucketTree{c: c}
	nodes := make([]crypto.Digest, (len(children)+Fanout-1)/Fanout)
	at := make([]int, 0, batchSize)
	for i := range nodes {
		at = append(at, i)
		if len(at) == batchSize || i == len(nodes)-1 {
			t.nodes(nodes, children, at)
			at = at[:0]
		}
	}
	return nodes
}

// RootOf computes the root from the digests of one complete level of the tree, such as those of all buckets.
func RootOf(c crypto.ClusterID, level []crypto.Digest) crypto.Digest {
	for len(level) > 1 {
		level = Parents(c, level)
	}
	return level[0]
}
