package execution

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// Every write of a program is noted, even if nobody mirrors it. The notes therefore lie in a few buffers that are used
// again for each batch, and that have no pointers for the collector to follow.

const (
	// maxReusedNotes is the size of the largest notes whose buffers are kept for the next batch, in bytes.
	maxReusedNotes = 4 << 20
	// minSlots is the size of the smallest hash table of notes.
	minSlots = 16
)

// overwrites holds what the keys that batch n has written held before it. It has one note for each key.
type overwrites struct {
	n     uint64
	notes []note
	data  []byte
}

// A note has its key in data[key:value], and that key's earlier value in data[value:end].
type note struct {
	key, value, end uint32
	existed         bool
}

func (o *overwrites) keyOf(n note) []byte { return o.data[n.key:n.value] }

func (o *overwrites) versionOf(n note) version {
	return version{value: o.data[n.value:n.end:n.end], exists: n.existed}
}

func (o *overwrites) bytes() int { return len(o.data) + noteOverhead*len(o.notes) }

func (o *overwrites) overflows() bool { return o.bytes() > maxBatchChanges }

// A notebook collects the overwrites of the batch that is being executed.
type notebook struct {
	overwrites

	// slots is a hash table with linear probing, at most half full. A slot holds the index of a note plus one, or 0.
	slots   []uint32
	encoded []byte // encoded is the buffer for the batch's changes.
}

// noteSeed is random, so that clients cannot choose keys that collide. No result depends on it.
var noteSeed = maphash.MakeSeed()

// begin prepares for batch n, which is likely to write about as many keys as the last one.
func (o *notebook) begin(n uint64) {
	expected := len(o.notes)
	o.overwrites = overwrites{n: n, notes: o.notes[:0], data: o.data[:0]}
	o.rehash(expected)
}

// end gives up the buffers of a batch that was unusually large.
func (o *notebook) end() {
	if o.bytes()+cap(o.encoded) > maxReusedNotes {
		*o = notebook{}
	}
}

// note records what the store holds under a key, unless the batch has written that key before.
func (o *notebook) note(key []byte, store *merkle.Store) {
	slot := o.slotOf(key)
	if *slot != 0 || o.overflows() {
		return
	}

	value, existed := store.Get(key)
	n := note{key: uint32(len(o.data)), existed: existed}
	n.value = n.key + uint32(len(key))
	n.end = n.value + uint32(len(value))
	o.data = append(append(o.data, key...), value...)
	o.notes = append(o.notes, n)

	*slot = uint32(len(o.notes))
	if 2*len(o.notes) > len(o.slots) {
		o.rehash(2 * len(o.notes))
	}
}

// slotOf returns the slot that holds the note for a key, or else the empty one where it belongs.
func (o *notebook) slotOf(key []byte) *uint32 {
	mask := uint64(len(o.slots) - 1)
	for i := maphash.Bytes(noteSeed, key); ; i++ {
		slot := &o.slots[i&mask]
		if *slot == 0 || bytes.Equal(o.keyOf(o.notes[*slot-1]), key) {
			return slot
		}
	}
}

// rehash builds a table with room for the given number of notes.
func (o *notebook) rehash(room int) {
	size := max(1<<bits.Len(uint(2*room)), minSlots)
	o.slots = slices.Grow(o.slots[:0], size)[:size]
	clear(o.slots)

	for i, n := range o.notes {
		*o.slotOf(o.keyOf(n)) = uint32(i + 1)
	}
}
