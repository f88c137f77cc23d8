package merkle

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// MaxInline is the size, in bytes, of the longest value that is stored directly in its entry. The entry of a longer
// value holds the value's digest instead, so that changes to neighbouring entries do not cause the value to be
// rehashed. MaxInline is part of the state format.
const MaxInline = 256

// chunkSize is the size, in bytes, above which a chunk is split. If a client aims all its keys at one bucket, a
// lookup then costs a binary search over the chunks rather than a scan of the whole bucket. Splitting does not
// affect any digest.
const chunkSize = 4 << 10

// partSize is the maximum size, in bytes, of a part that a write splits off, unless the part has a single entry.
const partSize = chunkSize * 5 / 8

// maxSlack is the number of unused bytes that a chunk may have beyond half of its capacity before it is shrunk. It
// keeps a chunk that is about half empty from being reallocated over and over.
const maxSlack = 128

// noDigest is the placeholder in the entry of a long value until a checkpoint needs the real digest.
var noDigest crypto.Digest

// chunk is a bucket, or one part of a bucket that has been split. It stores its entries back to back in their
// canonical encoding, sorted by key, so there is no pointer per entry. An entry consists of the key's length (u32),
// the key, the value's length (u32), and the value or its digest.
type chunk struct {
	data []byte
	more *more // nil for most chunks
}

// more holds the fields that only a few chunks need.
type more struct {
	// large refers to the long values, in the order of their entries. The bytes of a long value never change.
	large []ref
	// parts holds the parts of a split bucket, none of which is empty. The bucket's own data is then empty.
	parts []chunk
	// bytes is the wire size of the bucket. It is 0 in a part.
	bytes int
}

// place is the position of an entry in a chunk, or the position at which it would be inserted.
type place struct {
	offset  int
	size    int // the size of the entry in bytes, or 0 if there is none
	large   int // the number of preceding entries that have long values
	isLarge bool
}

// part returns the part of bucket b that key belongs to, and its index. An unsplit bucket is its own only part.
func (b *chunk) part(key []byte) (c *chunk, i int) {
	parts := b.parts()
	if len(parts) == 0 {
		return b, 0
	}

	i, found := slices.BinarySearchFunc(parts, key, func(c chunk, key []byte) int {
		return bytes.Compare(entryKey(c.data), key)
	})
	if !found {
		// The key sorts before part i, so it belongs to the preceding part, if there is one.
		i = max(i-1, 0)
	}
	return &parts[i], i
}

func entryKey(e []byte) []byte { return e[4 : 4+binary.BigEndian.Uint32(e)] }

// entrySize returns the size of the first entry in e, and whether that entry has a long value.
func entrySize(e []byte) (size int, isLarge bool) {
	k := int(binary.BigEndian.Uint32(e))
	v := int(binary.BigEndian.Uint32(e[4+k:]))
	if v > MaxInline {
		return 8 + k + len(noDigest), true
	}
	return 8 + k + v, false
}

// find locates key by linear search.
func (c *chunk) find(key []byte) (at place) {
	for at.offset < len(c.data) {
		e := c.data[at.offset:]
		size, isLarge := entrySize(e)
		switch bytes.Compare(entryKey(e), key) {
		case 0:
			at.size = size
			at.isLarge = isLarge
			return at
		case 1:
			return at
		}

		if isLarge {
			at.large++
		}
		at.offset += size
	}
	return at
}

// bytes returns the wire size of the bucket.
func (b *chunk) bytes() int {
	if b.more == nil {
		return len(b.data)
	}
	return b.more.bytes
}

// setBytes records the wire size of the bucket.
func (b *chunk) setBytes(size int) {
	if b.more != nil {
		b.more.bytes = size
	}
}

// bytesOf returns the wire size of the entry at the given place.
func (c *chunk) bytesOf(at place) int {
	if !at.isLarge {
		return at.size
	}
	return at.size - len(noDigest) + int(c.more.large[at.large].size)
}

// put replaces whatever is at the given place with entry, which is nil for a deletion. large refers to the entry's
// long value, if it has one.
func (c *chunk) put(at place, entry []byte, large *ref) {
	size := len(c.data) + len(entry) - at.size
	if size > cap(c.data) || size < cap(c.data)/2-maxSlack {
		// The buffer is too small, or would be left mostly unused. Rounding up to the allocator's next size class leaves
		// enough room to grow; append would leave far more.
		data := slices.Grow([]byte(nil), size)
		data = append(data, c.data[:at.offset]...)
		data = append(data, entry...)
		c.data = append(data, c.data[at.offset+at.size:]...)
	} else {
		c.data = slices.Replace(c.data, at.offset, at.offset+at.size, entry...)
	}

	// An entry finds its long value by position alone, so the list must stay in step with the entries.
	switch {
	case large == nil && !at.isLarge:
	case large == nil:
		c.more.large = slices.Delete(c.more.large, at.large, at.large+1)
	case at.isLarge:
		c.more.large[at.large] = *large
	default:
		if c.more == nil {
			c.more = &more{}
		}
		c.more.large = slices.Insert(c.more.large, at.large, *large)
	}
}

// evenParts is the limit for splitting a chunk that a write has made too large.
func evenParts([]byte) int { return partSize }

// mixedParts is the limit for splitting a bucket that is loaded or fetched as a whole. It imitates the mix of sizes
// that writes produce, in which small parts are more common than large ones. Parts of equal size would all outgrow the
// same size class of the allocator, and leave gaps in the heap that nothing fills.
func mixedParts(firstKey []byte) int {
	return chunkSize - int(max(fingerprint(1, firstKey)%partSize, fingerprint(2, firstKey)%partSize))
}

// split splits c, which is part i of bucket b, unless it has only one entry. limit returns the maximum size of a part.
func (b *chunk) split(c *chunk, i int, limit func(firstKey []byte) int) {
	large := c.large()
	var parts []chunk
	for data := c.data; len(data) > 0; {
		// A part always takes its first entry, even if that alone exceeds the limit.
		most := limit(entryKey(data))
		end := 0
		longs := 0
		for end < len(data) {
			size, isLarge := entrySize(data[end:])
			if end > 0 && end+size > most {
				break
			}
			end += size
			if isLarge {
				longs++
			}
		}

		part := chunk{data: bytes.Clone(data[:end])}
		if longs > 0 {
			part.more = &more{large: slices.Clone(large[:longs])}
		}

		parts = append(parts, part)
		data = data[end:]
		large = large[longs:]
	}

	switch {
	case len(parts) == 1:
		// A single entry cannot be split.
	case c == b:
		// The bucket is being split for the first time.
		*b = chunk{more: &more{parts: parts}}
	default:
		b.more.parts = slices.Replace(b.more.parts, i, i+1, parts...)
	}
}

// drop removes part i, which must be empty, from the bucket.
func (b *chunk) drop(i int) {
	if len(b.parts()) < 2 {
		*b = chunk{}
		return
	}
	b.more.parts = slices.Delete(b.more.parts, i, i+1)
}

// empty reports whether the bucket has no entries.
func (b *chunk) empty() bool { return len(b.data) == 0 && len(b.parts()) == 0 }

// hasLarge reports whether the bucket has any long values.
func (b *chunk) hasLarge() (found bool) {
	b.each(func(part *chunk) { found = found || len(part.large()) > 0 })
	return found
}

// each calls f for each of the bucket's parts, in order.
func (b *chunk) each(f func(part *chunk)) {
	if len(b.parts()) == 0 {
		f(b)
		return
	}
	for i := range b.more.parts {
		f(&b.more.parts[i])
	}
}

// appendTo appends the bucket's entries to data and its long values to large.
func (b *chunk) appendTo(data []byte, large []ref) ([]byte, []ref) {
	b.each(func(part *chunk) {
		data = append(data, part.data...)
		large = append(large, part.large()...)
	})
	return data, large
}

func (b *chunk) parts() []chunk {
	if b.more == nil {
		return nil
	}
	return b.more.parts
}

// unhashed is a long value whose digest has not been computed yet. entry is the space for the digest in the chunk.
type unhashed struct{ entry, value []byte }

// unhashed appends to list the chunk's long values whose digests have not been computed yet.
func (c *chunk) unhashed(v *values, list []unhashed) []unhashed {
	eachLong(c.data, c.large(), func(at int, r ref) {
		if in := c.data[at : at+len(noDigest)]; bytes.Equal(in, noDigest[:]) {
			list = append(list, unhashed{entry: in, value: v.get(r)})
		}
	})
	return list
}

// eachLong calls f for each of the long values of some entries, with the offset of its digest.
func eachLong(entries []byte, large []ref, f func(at int, r ref)) {
	for end := 0; len(large) > 0; {
		size, isLarge := entrySize(entries[end:])
		end += size
		if isLarge {
			f(end-len(noDigest), large[0])
			large = large[1:]
		}
	}
}

func (c *chunk) large() []ref {
	if c.more == nil {
		return nil
	}
	return c.more.large
}
