package merkle

// values stores the long values in slabs, each of which is divided into slots of one size. The garbage collector
// then sees a million values as a few thousand pointer-free objects, and freed memory is reused while it is still
// in the processor's caches.
type values struct {
	slabs []slab
	gone  []uint32                  // the unused indexes in slabs
	open  [slotClasses + 1][]uint32 // the slabs that have free slots, by size class

	// shared counts the owners of a value beyond the first. Values are shared only during a state transfer.
	shared map[ref]int32
}

const (
	slotStep    = 512       // slot sizes are multiples of this many bytes
	slotClasses = 128       // the classes reach 64 KiB; a longer value gets a slab of its own
	slabSize    = 256 << 10 // the size of a shared slab, in bytes
)

// slab is a block of memory for values of similar size.
type slab struct {
	data  []byte
	slot  int      // the size of each slot, in bytes
	class int      // the index in values.open, or 0 if the slab holds a single oversized value
	free  []uint16 // the free slots
	live  int      // the number of values in the slab
	at    int      // the position in values.open[class], or -1 if no slot is free
}

// ref is the location of a long value.
type ref struct {
	slab uint32
	slot uint16
	size uint32
}

// add stores a copy of value, and returns its location.
func (v *values) add(value []byte) ref {
	r := v.reserve(len(value))
	copy(v.get(r), value)
	return r
}

// reserve returns the location for a new value of the given size, which the caller must fill in.
func (v *values) reserve(size int) ref {
	class := (size + slotStep - 1) / slotStep
	if class > slotClasses {
		i := v.slab(slab{data: make([]byte, size), slot: size, live: 1, at: -1})
		return ref{slab: i, size: uint32(size)}
	}

	if len(v.open[class]) == 0 {
		v.openSlab(class)
	}
	i := v.open[class][len(v.open[class])-1]
	s := &v.slabs[i]
	r := ref{slab: i, slot: s.free[len(s.free)-1], size: uint32(size)}
	s.free = s.free[:len(s.free)-1]
	s.live++
	if len(s.free) == 0 {
		v.close(i)
	}
	return r
}

// share gives a value one more owner, and returns r. The value is freed once each of its owners has removed it.
func (v *values) share(r ref) ref {
	if v.shared == nil {
		v.shared = make(map[ref]int32)
	}
	v.shared[r]++
	return r
}

// unshare takes an owner from a value that has several.
func (v *values) unshare(r ref) {
	v.shared[r]--
	if v.shared[r] == 0 {
		delete(v.shared, r)
	}

	// A map never shrinks.
	if len(v.shared) == 0 {
		v.shared = nil
	}
}

// slab registers s and returns its index.
func (v *values) slab(s slab) uint32 {
	if last := len(v.gone) - 1; last >= 0 {
		i := v.gone[last]
		v.gone = v.gone[:last]
		v.slabs[i] = s
		return i
	}

	v.slabs = append(v.slabs, s)
	return uint32(len(v.slabs) - 1)
}

// openSlab adds an empty slab to a size class.
func (v *values) openSlab(class int) {
	s := slab{data: make([]byte, slabSize), slot: class * slotStep, class: class, at: len(v.open[class])}
	for i := slabSize/s.slot - 1; i >= 0; i-- {
		s.free = append(s.free, uint16(i))
	}
	v.open[class] = append(v.open[class], v.slab(s))
}

// close removes slab i from the list of slabs that have free slots.
func (v *values) close(i uint32) {
	s := &v.slabs[i]
	list := v.open[s.class]
	last := len(list) - 1

	// The list has no order, so its last slab can fill the gap.
	list[s.at] = list[last]
	v.slabs[list[s.at]].at = s.at
	v.open[s.class] = list[:last]
	s.at = -1
}

// get returns a stored value. Once filled in, it must not be modified.
func (v *values) get(r ref) []byte {
	s := &v.slabs[r.slab]
	at := int(r.slot) * s.slot
	return s.data[at : at+int(r.size) : at+int(r.size)]
}

// remove frees a value. A slab that becomes empty is freed too, unless it is the only one in its class with free slots.
func (v *values) remove(r ref) {
	if v.shared[r] > 0 {
		v.unshare(r)
		return
	}

	s := &v.slabs[r.slab]
	s.live--
	if s.class > 0 {
		s.free = append(s.free, r.slot)
		if s.at < 0 {
			s.at = len(v.open[s.class])
			v.open[s.class] = append(v.open[s.class], r.slab)
		}

		// If the last open slab were freed, adding and removing one value would allocate a slab every time.
		if s.live > 0 || len(v.open[s.class]) == 1 {
			return
		}
		v.close(r.slab)
	}

	*s = slab{}
	v.gone = append(v.gone, r.slab)
}
