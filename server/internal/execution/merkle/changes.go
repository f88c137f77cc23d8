package merkle

import "slices"

// In a large state each bucket holds kilobytes, yet between two checkpoints most buckets change in only one or two
// entries. Copying every changed bucket would make each checkpoint cost a copy of the state. So a version starts by
// recording a patch that undoes each write, and copies the bucket only once a copy is cheaper than the patches.
//
// Patches point backwards in time: each turns the bucket as it was after a write into the bucket as it was before. To
// read a bucket as of a checkpoint, content therefore starts from a later, complete bucket, and undoes the writes in
// between.

const (
	// minPatched is the size, in bytes, below which a bucket is always copied rather than patched.
	minPatched = 512
	// maxPatches limits the number of patches per bucket and version, and thus the work needed to undo them.
	maxPatches = 16
	// patchOverhead is the size of a patch in bytes, not counting its entry.
	patchOverhead = 40
)

// A change is a version's record of a bucket that changed after its checkpoint: either a copy or a list of patches.
// A bucket is patched only if it has had no long values at any time during the version.
type change struct {
	Bucket        // Bucket holds only the index and the digest, unless the change is a copy.
	last    int32 // last is the position of the newest patch plus one, or 0 for a copy.
	patches int32
	bytes   int // bytes is the memory that the patches occupy.
}

func (c *change) isCopy() bool { return c.last == 0 }

// A patch undoes one write.
type patch struct {
	offset, size uint32 // offset and size locate the new entry in the bucket's entries.
	previous     int32  // previous is the position of the bucket's preceding patch, plus one, or 0.
	old          []byte // old is the entry that was replaced, if any.
}

// A write describes a change to one entry that is about to be made.
type write struct {
	part   int // part is the index of the chunk, if the bucket is split.
	at     place
	size   int // size is the size of the new entry.
	isLong bool
}

// keep is called before a write to bucket i, and preserves what the snapshots need from that bucket.
func (s *Store) keep(i int, w write) {
	firstWrite := !s.dirty.has(i)
	if firstWrite {
		s.firstChange(i)
	}
	if len(s.versions.list) == 0 {
		return // There are no snapshots.
	}

	// Only the newest version records the write. Older snapshots find it there, because they read through all the
	// versions after their own.
	last := len(s.versions.list) - 1
	newest := s.versions.list[last]
	var c *change
	if firstWrite {
		// The leaf is out of date if the digest in progress has yet to hash the bucket. setHashed then corrects it.
		c = newest.add(i, s.tree.levels[0][i])
	} else {
		c = newest.find(i)
	}

	bucket := &s.buckets[i]
	if c.shouldPatch(bucket, w) {
		newest.addPatch(c, bucket, w)
		s.patched.add(i)
		return
	}

	// A copy does not depend on the live bucket, so further writes need no record until the next checkpoint.
	s.patched.remove(i)
	if firstWrite {
		size := 0
		bucket.each(func(part *chunk) { size += len(part.data) })
		newest.setCopy(c, size, bucket.appendTo)
	} else {
		// The live bucket already holds writes made since the checkpoint, which must be undone in the copy.
		s.versions.makeCopy(last, c)
	}
}

// shouldPatch reports whether c should record a write to its bucket as a patch, rather than become a copy.
func (c *change) shouldPatch(bucket *chunk, w write) bool {
	size := bucket.bytes()
	patchBytes := c.bytes + patchOverhead + w.at.size
	cheaperThanCopy := size >= minPatched && c.patches < maxPatches && 2*patchBytes <= size

	// A patch restores only the entries, and not the bucket's list of long values.
	return cheaperThanCopy && !w.isLong && !bucket.hasLarge()
}

// addPatch records in c how to undo a write to its bucket.
func (v *version) addPatch(c *change, bucket *chunk, w write) {
	// The write's offset is relative to its part. The patch needs one that is relative to the whole bucket, because it
	// will be applied to the parts joined together.
	data := bucket.data
	offset := w.at.offset
	if parts := bucket.parts(); len(parts) > 0 {
		data = parts[w.part].data
		for i := range w.part {
			offset += len(parts[i].data)
		}
	}

	// The patches of all buckets share one slice, in which those of each bucket are linked from newest to oldest.
	old := append(v.room(w.at.size), data[w.at.offset:][:w.at.size]...)
	v.patches = append(v.patches, patch{offset: uint32(offset), size: uint32(w.size), previous: c.last, old: old})
	c.last = int32(len(v.patches))
	c.patches++
	c.bytes += patchOverhead + len(old)
}

// setCopy turns c into a copy of its bucket. appendTo supplies the bucket's entries, which take size bytes.
func (v *version) setCopy(c *change, size int, appendTo func(data []byte, large []ref) ([]byte, []ref)) {
	first := len(v.large)
	c.Entries, v.large = appendTo(v.room(size), v.large)
	if last := len(v.large); last > first {
		c.large = v.large[first:last:last]
	}

	// This makes isCopy true. Any patches that c had stay in the version, unused, until it is recycled.
	c.last = 0
}

// makeCopy replaces the patches of c, a change in v.list[at], with a copy of the bucket.
func (v *versions) makeCopy(at int, c *change) {
	b := v.content(at, c.index, &v.scratch)
	v.list[at].setCopy(c, len(b.Entries), b.appendTo)
	v.scratch.shrink()
}

// shrink frees the memory of a scratch bucket if it has grown unusually large.
func (b *Bucket) shrink() {
	if cap(b.Entries) > segmentSize {
		*b = Bucket{}
	}
}

// content returns the entries and long values that bucket i had at the checkpoint of v.list[at]. The result aliases
// either a version's copy or scratch.
func (v *versions) content(at, i int, scratch *Bucket) Bucket {
	// Look for the first copy from this checkpoint on. Whatever happened to the bucket after that copy is irrelevant,
	// so only the versions in v.list[at:end] have patches to undo.
	end := at
	patched := false
	var copied *change
	for ; end < len(v.list); end++ {
		c := v.list[end].find(i)
		if c != nil && c.isCopy() {
			copied = c
			break
		}
		patched = patched || c != nil
	}

	// Start from that copy or, if there is none, from the live bucket. Undoing modifies the entries, so it has to take
	// place in scratch.
	switch {
	case copied == nil:
		scratch.Entries, scratch.large = v.buckets[i].appendTo(scratch.Entries[:0], scratch.large[:0])
	case patched:
		scratch.Entries, scratch.large = copied.appendTo(scratch.Entries[:0], scratch.large[:0])
	default:
		return copied.Bucket
	}

	// A patch's offset is valid only once all later writes have been undone, so go from newest to oldest.
	for _, later := range slices.Backward(v.list[at:end]) {
		if c := later.find(i); c != nil {
			scratch.Entries = later.undo(c, scratch.Entries)
		}
	}
	return Bucket{index: i, Entries: scratch.Entries, large: scratch.large}
}

// undo applies the patches of a change to the entries that the bucket had at the end of the version.
func (v *version) undo(c *change, entries []byte) []byte {
	for at := c.last; at > 0; {
		p := &v.patches[at-1]
		entries = slices.Replace(entries, int(p.offset), int(p.offset+p.size), p.old...)
		at = p.previous
	}
	return entries
}
