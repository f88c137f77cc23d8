package merkle

import (
	"bytes"
	"slices"

	"github.com/pbft-go/pbft/server/statemachine"
)

// spaceIndex holds the spaces and their sizes. It is a cache, which is dropped when a bucket is replaced as a whole.
type spaceIndex struct {
	list       statemachine.Spaces
	generation uint64
	used       []int // the wire size of each space; nil until SpaceBytes is called
}

// SetSpaces tells the store which spaces are in force. generation must differ from that of the previous spaces.
func (s *Store) SetSpaces(list statemachine.Spaces, generation uint64) {
	// The sizes depend only on the prefixes. Keeping them across other changes saves a scan of the whole store.
	if !slices.EqualFunc(list, s.spaces.list, func(a, b statemachine.Space) bool { return a.Prefix == b.Prefix }) {
		s.spaces.used = nil
	}

	s.spaces.list = list
	s.spaces.generation = generation
}

// Spaces implements statemachine.SpaceView.
func (s *Store) Spaces() (statemachine.Spaces, uint64) { return s.spaces.list, s.spaces.generation }

// SpaceBytes implements statemachine.SpaceView. The first call after a change of the prefixes scans the whole store.
func (s *Store) SpaceBytes(space int) int {
	if s.spaces.used == nil {
		s.spaces.used = make([]int, len(s.spaces.list))
		for i := range s.buckets {
			s.buckets[i].eachFrom(nil, func(key []byte, size int) bool {
				s.spaces.count(i, key, size)
				return true
			})
		}
	}
	return s.spaces.used[space]
}

// count records that the entry for key in bucket i grows by the given number of bytes.
func (x *spaceIndex) count(i int, key []byte, grow int) {
	if x.used == nil || grow == 0 {
		return
	}
	if space := x.list.Find(key); space >= 0 && !IsMark(i, key) {
		x.used[space] += grow
	}
}

// KeysOutside returns the number of the application's keys that do not begin with prefix. It scans the whole store.
func KeysOutside(s *Store, prefix []byte) int {
	return s.count(func(i int, key []byte) bool { return !bytes.HasPrefix(key, prefix) && BucketOf(key) == i })
}

// BucketOf has no secret, so a client can aim its keys at the bucket of somebody else's key. The upper part of each
// bucket is therefore rationed. These numbers are part of version 3 of the rules.
const (
	rationedFrom         = 32 << 20 // the size from which a bucket is rationed
	rationedFromNoSpaces = 60 << 20 // the same for a store without spaces
	ration               = 64 << 10 // what one space may always hold in the bucket; all spaces add at most 16 MiB

	// If it is more, a space may instead hold a quarter of what remains free below this size.
	sharedUpTo, sharedUpToNoSpaces = 47 << 20, 63 << 20
)

// SetRationing says whether the buckets of s are rationed, as they are in a new store.
func SetRationing(s *Store, on bool) { s.unrationed = !on }

// exceedsRation reports whether an entry of the given wire size would take too much of bucket i. Outside the spaces,
// keys share a ration if they are equal up to the first slash.
func (s *Store) exceedsRation(i int, key []byte, size int) bool {
	bucket := &s.buckets[i]
	spaces := s.spaces.list
	if bucket.bytes()+size <= rationedFrom || s.unrationed {
		return false
	}

	c, _ := bucket.part(key)
	grow := size - c.bytesOf(c.find(key))
	switch after := bucket.bytes() + grow; {
	case grow <= 0, after <= rationedFrom:
		return false
	case len(spaces) == 0 && (after <= rationedFromNoSpaces || size > rationedFrom):
		// Without spaces, rationing begins later, and a single huge value may fill a bucket.
		return false
	case len(spaces) > 0 && after > MaxBucket-ration:
		// The last of the room is kept for timers, because one timer of the application may work for all spaces.
		return !IsTimer(i, key)
	}

	// Find the prefix whose keys share a ration with this one. A key that has neither a space nor a slash has a ration
	// to itself.
	prefix := key[:bytes.IndexByte(key, '/')+1]
	if space := spaces.Find(key); space >= 0 {
		prefix = []byte(spaces[space].Prefix)
	} else if len(prefix) == 0 {
		return size > ration
	}

	top := sharedUpTo
	if len(spaces) == 0 {
		top = sharedUpToNoSpaces
	}
	allowed := max(ration, (top-bucket.bytes()-grow)/4)

	// The bucket is sorted, so the keys with the prefix are adjacent, and the scan can stop at the first other key.
	held := grow
	bucket.eachFrom(prefix, func(key []byte, size int) bool {
		within := bytes.HasPrefix(key, prefix)
		if within && !IsMark(i, key) {
			held += size
		}
		return within && held <= allowed
	})
	return held > allowed
}

// eachFrom calls f with the key and wire size of each entry of the bucket from start on, until f returns false.
func (b *chunk) eachFrom(start []byte, f func(key []byte, size int) bool) {
	for c, part := b.part(start); ; c = &b.parts()[part] {
		for at := c.find(start); at.offset < len(c.data); at.offset += at.size {
			at.size, at.isLarge = entrySize(c.data[at.offset:])
			if !f(entryKey(c.data[at.offset:]), c.bytesOf(at)) {
				return
			}
			if at.isLarge {
				at.large++
			}
		}

		part++
		if part >= len(b.parts()) {
			return
		}
	}
}
