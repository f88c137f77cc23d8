package etcd

import (
	"cmp"
	"math"
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// An ordinal identifies one version of a key. It packs the position of the record, and whether the record is a
// deletion, into a number that sorts in the order of the history. The zero ordinal means that there is no version.
type ordinal uint64

// never is later than all versions.
const never ordinal = math.MaxUint64

// From its lowest bit up, an ordinal holds the flag of a deletion, 16 bits of index, and the revision. Runs and results
// contain ordinals, so this layout is part of the rules.
const (
	deletedBit    = 1
	indexShift    = 1
	revisionShift = indexShift + 16
)

func newOrdinal(p op.Position, deleted bool) ordinal {
	s := ordinal(p.Revision)<<revisionShift | ordinal(p.Index)<<indexShift
	if deleted {
		s |= deletedBit
	}
	return s
}

// ordinalAt returns an ordinal that is greater than those of all records before p, and no greater than those of the
// records from p on.
func ordinalAt(p op.Position) ordinal { return newOrdinal(p, false) }

func (s ordinal) position() op.Position {
	return op.Position{Revision: int64(s >> revisionShift), Index: uint16(s >> indexShift)}
}

// exists reports whether s is a version in which the key has a value.
func (s ordinal) exists() bool { return s != 0 && s&deletedBit == 0 }

// An item lists the versions of one key that have not been swept. It refers to a place in a leaf, so it is valid only
// until a key is added to the index or removed from it.
type item struct {
	*slot
	leaf *node
	i    int // i is the index of the slot in the leaf.
}

// A slot is the fixed-size part of an item. It must not contain pointers; see leaf.go.
type slot struct {
	// keyStart and keyEnd delimit the key in the leaf's buffer. They are equal if the key is in the overflow.
	keyStart, keyEnd uint32

	last ordinal
	// If last is a deletion by a run, ended is the version that it deleted. Otherwise ended is 0. It is kept apart from
	// the older versions so that a large deletion need not grow a slice for each key.
	ended ordinal
	// size is the charge of the last version, and lease is the id of its lease. Both are 0 for a deletion. place is the
	// key's place in that lease's list. They let a range be deleted without reading its records.
	size, place int32
	lease       int64
	// create and version belong to the last version. They let a range be compared or sorted without reading its records.
	create, version int64
	// deletedIn is the serial number of the last operation that planned to delete the key.
	deletedIn uint64
}

// found reports whether the index has the key that was passed to index.find. That key may have been deleted.
func (it item) found() bool { return it.slot != nil }

func (it item) key() string { return it.leaf.key(it.i) }

// older returns the versions before ended and last, oldest first.
func (it item) older() []ordinal {
	if it.leaf.overflows == nil {
		return nil
	}
	return it.leaf.overflows[it.i].older
}

// around returns the versions on either side of s. before is the last version below s, or 0 if there is none. next is
// the first version at or above s, or the constant never.
func (it item) around(s ordinal) (before, next ordinal) {
	if it.last < s {
		return it.last, never
	}
	if it.ended != 0 && it.ended < s {
		return it.ended, it.last
	}

	older := it.older()
	i, _ := slices.BinarySearch(older, s)
	next = cmp.Or(it.ended, it.last)
	if i < len(older) {
		next = older[i]
	}
	if i > 0 {
		before = older[i-1]
	}
	return before, next
}

// versions returns all versions, oldest first. The result may share memory with the index.
func (it item) versions() []ordinal {
	if it.ended != 0 {
		return append(it.older(), it.ended, it.last)
	}
	return append(it.older(), it.last)
}

// dropOldest forgets the oldest version. It reports false, and does nothing, if only the last one is left.
func (it item) dropOldest() bool {
	switch older := it.older(); {
	case len(older) > 1:
		it.leaf.overflow(it.i).older = older[1:]
	case len(older) == 1:
		it.leaf.overflow(it.i).older = nil
		it.leaf.dropEmptyOverflows()
	case it.ended != 0:
		it.ended = 0
	default:
		return false
	}
	return true
}
