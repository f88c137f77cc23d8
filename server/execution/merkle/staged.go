package merkle

import (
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

	// Without the clone, the bucket would keep room for the long values, which are stored apart.
	if len(large) > 0 {
		data = slices.Clone(data)
	}

	g.Drop(i)
	g.list[i] = &Bucket{index: i, Entries: data, large: g.store.values.addAll(large), leaf: leaf}
	return nil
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

			// The long values are duplicated, because clearing the versions and emptying the bucket will free the
			// originals.
			for _, r := range old.large {
				b.large = append(b.large, store.values.add(store.values.get(r)))
			}
			g.list[old.index] = b
		}
	}

	store.versions.clear()
	for i, b := range g.list {
		if b != nil {
			store.order.replaceBucket(i, &store.buckets[i], b.Entries)
			store.empty(i)
			store.fillBucket(i, b.Entries, b.large)
			store.tree.setLeaf(i, b.leaf)
		}
	}

	// fillBucket has marked the buckets as dirty. They still have to be saved, but their digests are known, so the next
	// checkpoint need not hash them.
	store.unsaved.join(store.dirty)
	clear(store.dirty)
	clear(store.patched)
	clear(g.list)
}

// empty clears bucket i and frees its long values.
func (s *Store) empty(i int) {
	b := &s.buckets[i]
	s.size -= b.bytes()

	if len(s.timers.byKey) > 0 || s.HasMarks() {
		b.eachKey(func(key []byte) {
			s.markBytes -= s.markSize(i, key)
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
