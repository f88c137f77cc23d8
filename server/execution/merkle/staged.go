package merkle

import (
	"fmt"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// Staged has buckets that are to replace those of a store, all at once: what another state has,
// and the store has not.
type Staged struct {
	store *Store
	list  []*Bucket // by index; nil: none
}

// NewStaged returns an empty set of buckets for s.
func NewStaged(s *Store) *Staged { return &Staged{store: s, list: make([]*Bucket, NumBuckets)} }

// Leaf returns the digest of bucket i, if it is there.
func (g *Staged) Leaf(i int) (leaf crypto.Digest, ok bool) {
	if g.list[i] == nil {
		return leaf, false
	}
	return g.list[i].leaf, true
}

// Piece returns bucket i, which is there, as Snapshot.Piece does.
func (g *Staged) Piece(i int) []byte { return g.store.piece(g.list[i]) }

// Put puts bucket i, as Snapshot.Piece made it elsewhere, once that is seen to have the given digest.
func (g *Staged) Put(i int, leaf crypto.Digest, piece []byte) error {
	t := g.store.tree
	data, large, err := entriesOf(t.c, piece)
	if err != nil {
		return fmt.Errorf("bucket %d: %w", i, err)
	}
	if got := t.bucket(i, &chunk{data: data}); got != leaf {
		return fmt.Errorf("bucket %d hashes to %s, the certified state has %s", i, got, leaf)
	}
	b := &Bucket{index: i, Entries: data, leaf: leaf}
	for _, v := range large {
		b.large = append(b.large, g.store.values.add(v))
	}
	g.Drop(i)
	g.list[i] = b
	return nil
}

// Drop takes bucket i out, if it is there.
func (g *Staged) Drop(i int) {
	if b := g.list[i]; b != nil {
		for _, r := range b.large {
			g.store.values.remove(r)
		}
		g.list[i] = nil
	}
}

// Install makes the state of a snapshot, but with the staged buckets, the present one. It ends all
// snapshots, and leaves the set empty.
func (g *Staged) Install(base *Snapshot) {
	s := g.store
	list := s.versions.list
	at := slices.Index(list, base.version)
	for _, v := range list[at:] { // what changed since then, oldest changes first
		for k := range v.buckets {
			c := &v.buckets[k]
			if g.list[c.index] != nil {
				continue
			}
			old := s.versions.content(at, c.index, &s.versions.scratch)
			b := &Bucket{index: old.index, Entries: slices.Clone(old.Entries), leaf: c.leaf}
			for _, r := range old.large {
				b.large = append(b.large, s.values.add(s.values.get(r)))
			}
			g.list[old.index] = b
		}
	}
	s.versions.clear()
	for i, b := range g.list {
		if b != nil {
			s.empty(i)
			s.fillBucket(i, b.Entries, b.large)
			s.tree.setLeaf(i, b.leaf)
			if s.unsaved != nil {
				s.unsaved.add(i)
			}
		}
	}
	clear(s.dirty)
	clear(s.patched)
	clear(g.list)
}

// empty empties bucket i.
func (s *Store) empty(i int) {
	b := &s.buckets[i]
	s.size -= b.bytes()
	if b.more != nil {
		b.each(func(part *chunk) {
			if part.more != nil {
				for _, r := range part.more.large {
					s.values.remove(r)
				}
			}
		})
	}
	*b = chunk{}
}
