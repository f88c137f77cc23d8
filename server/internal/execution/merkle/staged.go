package merkle

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Staged holds the buckets in which another state differs from a store's own, until Install swaps them all in at once.
type Staged struct {
	store *Store
	list  []*Bucket // indexed by bucket; nil if the bucket is not staged
}

// NewStaged returns an empty set of buckets for s.
func NewStaged(s *Store) *Staged { return &Staged{store: s, list: make([]*Bucket, NumBuckets)} }

// Leaf returns the digest of bucket i, and whether that bucket is staged.
func (g *Staged) Leaf(i int) (leaf crypto.Digest, ok bool) {
	if g.list[i] == nil {
		return leaf, false
	}
	return g.list[i].leaf, true
}

// Piece returns bucket i in wire format, like Snapshot.Piece. The bucket must be staged.
func (g *Staged) Piece(i int) []byte { return g.store.appendPiece(nil, g.list[i]) }

// Put verifies that piece, the wire format of bucket i, has the digest leaf, and then stages it.
func (g *Staged) Put(i int, leaf crypto.Digest, piece []byte) error {
	t := g.store.tree
	data, large, err := entriesOf(t.c, piece)
	if err != nil {
		return fmt.Errorf("bucket %d: %w", i, err)
	}
	if got := t.bucket(i, &chunk{data: data}); got != leaf {
		return fmt.Errorf("bucket %d hashes to %s, but the certified state has %s", i, got, leaf)
	}

	g.Drop(i)
	g.list[i] = &Bucket{index: i, Entries: slices.Clone(data), large: g.keepValues(i, data, large), leaf: leaf}
	return nil
}

// keepValues stores the long values of the given entries of bucket i, and returns their locations. It shares those that
// the store already has under the same key. After a short absence, a replica lacks a few entries in almost every
// bucket, and would otherwise hold its state twice.
func (g *Staged) keepValues(i int, entries []byte, large [][]byte) []ref {
	values := g.store.values
	refs := make([]ref, 0, len(large))
	for len(refs) < len(large) {
		key := entryKey(entries)
		size, isLarge := entrySize(entries)
		entries = entries[size:]
		if !isLarge {
			continue
		}

		value := large[len(refs)]
		own, _ := g.store.buckets[i].part(key)
		at := own.find(key)
		if at.isLarge && bytes.Equal(values.get(own.large()[at.large]), value) {
			refs = append(refs, values.share(own.large()[at.large]))
		} else {
			refs = append(refs, values.add(value))
		}
	}
	return refs
}

// Drop unstages bucket i, if it is staged.
func (g *Staged) Drop(i int) {
	if b := g.list[i]; b != nil {
		for _, r := range b.large {
			g.store.values.remove(r)
		}
		g.list[i] = nil
	}
}

// Install replaces the store's content with that of base, overlaid with the staged buckets. It invalidates all
// snapshots and leaves g empty.
func (g *Staged) Install(base *Snapshot) {
	store := g.store
	list := store.versions.list
	at := slices.Index(list, base.version)

	// Roll back the buckets that have changed since base. The oldest change to a bucket holds its digest as of base.
	for _, v := range list[at:] {
		for k := range v.buckets {
			c := &v.buckets[k]
			if g.list[c.index] != nil {
				continue
			}

			old := store.versions.content(at, c.index, &store.versions.scratch)
			b := &Bucket{index: old.index, Entries: slices.Clone(old.Entries), leaf: c.leaf}

			// Clearing the versions and emptying the bucket would otherwise free the long values.
			for _, r := range old.large {
				b.large = append(b.large, store.values.share(r))
			}
			g.list[old.index] = b
		}
	}

	// If most of the keys are new, building the index afresh is much quicker than updating it.
	reindex := store.order.wanted != nil && g.size() > 2*store.size

	store.versions.clear()
	for i, b := range g.list {
		if b == nil {
			continue
		}

		if !reindex {
			store.order.replaceBucket(i, &store.buckets[i], b.Entries)
		}
		store.empty(i)
		store.fillBucket(i, b.Entries, b.large)
		store.tree.setLeaf(i, b.leaf)

		// Splitting a bucket copies its entries, so keeping the staged ones until the end would double the state.
		g.list[i] = nil
	}

	// fillBucket has marked the buckets as dirty. They still have to be saved, but their digests are known, so the next
	// checkpoint need not hash them.
	store.unsaved.join(store.dirty)
	clear(store.dirty)
	clear(store.patched)

	if reindex {
		store.CheckpointRoot() // The new root seeds the build.
		store.order.build(store, store.workers())
	}
}

// size returns the wire size of the staged buckets.
func (g *Staged) size() (size int) {
	for _, b := range g.list {
		if b != nil {
			size += wholeSize(b.Entries, b.large)
		}
	}
	return size
}

// empty clears bucket i and frees its long values. The caller must then call fillBucket, which drops the cached sizes.
func (s *Store) empty(i int) {
	b := &s.buckets[i]
	s.size -= b.bytes()

	if len(s.timers.byKey) > 0 || s.HasMarks() {
		b.eachKey(func(key []byte) {
			s.systemBytes -= s.systemSize(i, key)
			if IsTimer(i, key) {
				s.timers.remove(s.timers.byKey[string(key)])
			}
		})
	}

	b.each(func(part *chunk) {
		for _, r := range part.large() {
			s.values.remove(r)
		}
	})
	*b = chunk{}
}
