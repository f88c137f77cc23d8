package merkle

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/pbft-go/pbft/internal/base/private"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// spaceIndex holds the spaces and their sizes. It is a cache, which is dropped when a bucket is replaced as a whole.
type spaceIndex struct {
	list       statemachine.Spaces
	generation uint64
	used       []int // the wire size of each space; nil until SpaceBytes is called
	indexed    []int // each space's part of TimerIndexBytes; nil while used is

	// shares holds the wire sizes of the large shares that shareBytes has been asked about.
	shares map[share]int
}

// SetSpaces tells the store which spaces are in force. generation must differ from that of the previous spaces.
func (s *Store) SetSpaces(list statemachine.Spaces, generation uint64) {
	// The sizes depend only on the prefixes. Keeping them across other changes saves a scan of the whole store.
	if !slices.EqualFunc(list, s.spaces.list, func(a, b statemachine.Space) bool { return a.Prefix == b.Prefix }) {
		s.spaces = spaceIndex{}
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
		s.spaces.indexed = make([]int, len(s.spaces.list))
		for i := range s.buckets {
			s.buckets[i].eachFrom(nil, func(key []byte, size int) bool {
				s.spaces.count(i, key, size)
				return true
			})
		}
	}
	return s.spaces.used[space]
}

// meterPart gives the embedded field an unexported name.
type meterPart = private.Part[kvstate.SpaceIndexMeter]

// indexBytesOf returns a space's part of TimerIndexBytes.
func (s *Store) indexBytesOf(space int) int {
	s.SpaceBytes(space) // This measures the spaces if necessary.
	return s.spaces.indexed[space]
}

// count records that the entry for key in bucket i grows by the given number of bytes.
func (x *spaceIndex) count(i int, key []byte, grow int) {
	if x.used == nil || grow == 0 {
		return
	}

	space := x.list.Find(key)
	if space < 0 || IsMark(i, key) {
		return
	}

	x.used[space] += grow
	if IsTimer(i, key) { // A timer has a fixed size, so it has been created or removed.
		x.indexed[space] += cmp.Compare(grow, 0) * (kvstate.IndexOverhead + len(key))
	}
}

// KeysOutside returns the number of the application's keys that do not begin with prefix. It scans the whole store.
func KeysOutside(s *Store, prefix []byte) int {
	return s.count(func(i int, key []byte) bool { return !bytes.HasPrefix(key, prefix) && BucketOf(key) == i })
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
