package etcd

import "slices"

// If each key had pointers of its own, one garbage collection would spend hundreds of milliseconds on a million keys.
// All replicas allocate alike, so they would tend to slow down at the same time. A leaf therefore keeps its items in
// slots, which have no pointers, and packs their keys into one buffer.

// maxPackedKey is the length of the longest key that is packed. It bounds the cost of copying a leaf's buffer.
const maxPackedKey = 256

// An overflow holds the parts of an item that do not fit into its slot. Most items have none.
type overflow struct {
	key   string    // key is set only if it is too long to be packed.
	older []ordinal // older holds the versions before those in the slot, oldest first.
}

// key returns the key of item i. The string stays valid after the leaf changes, and keeps the whole buffer alive.
func (n *node) key(i int) string {
	s := &n.slots[i]
	if s.keyStart == s.keyEnd && n.overflows != nil {
		return n.overflows[i].key
	}
	return n.packed.String()[s.keyStart:s.keyEnd]
}

func (n *node) item(i int) item { return item{slot: &n.slots[i], leaf: n, i: i} }

// overflow returns the overflow of item i, so that the caller can change it.
func (n *node) overflow(i int) *overflow {
	if n.overflows == nil {
		n.overflows = make([]overflow, len(n.slots))
	}
	return &n.overflows[i]
}

// insertItem inserts an item without versions at index i.
func (n *node) insertItem(i int, key []byte) {
	n.slots = slices.Insert(n.slots, i, slot{})
	if n.overflows != nil {
		n.overflows = slices.Insert(n.overflows, i, overflow{})
	}

	if len(key) > maxPackedKey {
		n.overflow(i).key = string(key)
		return
	}

	// Letting the buffer grow by itself would keep the keys of removed items.
	if n.packed.Len()+len(key) > n.packed.Cap() {
		n.repack(n.packed.String(), n.packedBytes()+len(key))
	}
	n.slots[i].keyStart = uint32(n.packed.Len())
	n.packed.Write(key)
	n.slots[i].keyEnd = uint32(n.packed.Len())
}

// removeItem removes item i. Its key stays until the buffer fills up, or exceeds 1 KiB per remaining item.
func (n *node) removeItem(i int) {
	n.slots = slices.Delete(n.slots, i, i+1)
	if n.overflows != nil {
		n.overflows = slices.Delete(n.overflows, i, i+1)
	}

	if n.packed.Cap() > 4*maxPackedKey*len(n.slots) {
		n.repack(n.packed.String(), 0)
	}
}

// moveItems moves item i and all later items to right, which must be empty.
func (n *node) moveItems(i int, right *node) {
	right.slots = slices.Clone(n.slots[i:])
	n.slots = slices.Clone(n.slots[:i])
	if n.overflows != nil {
		right.overflows = slices.Clone(n.overflows[i:])
		n.overflows = slices.Clone(n.overflows[:i])
	}

	// The slots of both halves still refer to the buffer of n, so n must be repacked last.
	for _, half := range []*node{right, n} {
		half.repack(n.packed.String(), 0)
		half.dropEmptyOverflows()
	}
}

func (n *node) dropEmptyOverflows() {
	if !slices.ContainsFunc(n.overflows, func(o overflow) bool { return o.key != "" || len(o.older) > 0 }) {
		n.overflows = nil
	}
}

// packedBytes returns the total length of the packed keys that are still in use.
func (n *node) packedBytes() (size int) {
	for i := range n.slots {
		size += int(n.slots[i].keyEnd - n.slots[i].keyStart)
	}
	return size
}

// repack copies the keys to a new buffer, with room for spare more bytes. old is the buffer that the slots refer to.
func (n *node) repack(old string, spare int) {
	n.packed.Reset()
	n.packed.Grow(n.packedBytes() + spare)
	for i := range n.slots {
		s := &n.slots[i]
		start := n.packed.Len()
		n.packed.WriteString(old[s.keyStart:s.keyEnd])
		s.keyStart = uint32(start)
		s.keyEnd = uint32(n.packed.Len())
	}
}
