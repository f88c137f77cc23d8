package merkle

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// MaxInline is the longest value that stands in its entry; of a longer one the entry has the
// digest, so that its neighbours' changes do not hash it again. It is a format.
const MaxInline = 256

// chunkSize is where a bucket's entries are split: a client that aims all its keys at one bucket
// pays a search among chunks, not a walk over the bucket. Chunks change no digest.
const chunkSize = 4 << 10

// partSize is the most that a split leaves in a part with several entries.
const partSize = chunkSize * 5 / 8

// maxSlack keeps a chunk that is about half empty from being reallocated again and again.
const maxSlack = 128

// noDigest stands in the entry of a long value until a checkpoint needs its digest.
var noDigest crypto.Digest

// chunk is a bucket, or a part of one that was split: its entries sorted by
// key in canonical bytes, without a pointer per entry. An entry is u32 length
// and key, u32 length of the value, and the value or its digest.
type chunk struct {
	data []byte
	more *more // nil for most
}

// more is what few chunks have.
type more struct {
	large []ref   // the long values, in the order of their entries; their bytes never change
	parts []chunk // of a split bucket, none of them empty; the bucket's own data is empty then
	bytes int     // of a bucket's entries as they travel; of a part 0
}

// place is where an entry is in a chunk, or where it belongs.
type place struct {
	offset  int
	size    int // of the entry, 0 if there is none
	large   int // how many entries before it have long values
	isLarge bool
}

// part is the part of the bucket to which key belongs, and its index.
func (b *chunk) part(key []byte) (c *chunk, i int) {
	parts := b.parts()
	if len(parts) == 0 {
		return b, 0
	}
	i, found := slices.BinarySearchFunc(parts, key, func(c chunk, key []byte) int {
		return bytes.Compare(entryKey(c.data), key)
	})
	if !found { // it lies before part i
		i = max(i-1, 0)
	}
	return &parts[i], i
}

func entryKey(e []byte) []byte { return e[4 : 4+binary.BigEndian.Uint32(e)] }

// entrySize is the size of the entry that e begins with, and whether its value is a long one.
func entrySize(e []byte) (size int, isLarge bool) {
	k := int(binary.BigEndian.Uint32(e))
	v := int(binary.BigEndian.Uint32(e[4+k:]))
	if v > MaxInline {
		return 8 + k + len(noDigest), true
	}
	return 8 + k + v, false
}

// find looks for key, entry by entry.
func (c *chunk) find(key []byte) (at place) {
	for at.offset < len(c.data) {
		e := c.data[at.offset:]
		size, isLarge := entrySize(e)
		switch bytes.Compare(entryKey(e), key) {
		case 0:
			at.size, at.isLarge = size, isLarge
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

// bytes is the size of a bucket's entries as they travel, with their values whole.
func (b *chunk) bytes() int {
	if b.more == nil {
		return len(b.data)
	}
	return b.more.bytes
}

// setBytes notes that size.
func (b *chunk) setBytes(size int) {
	if b.more != nil {
		b.more.bytes = size
	}
}

// bytesOf is the size of the entry in a place as it travels.
func (c *chunk) bytesOf(at place) int {
	if !at.isLarge {
		return at.size
	}
	return at.size - len(noDigest) + int(c.more.large[at.large].size)
}

// put puts an entry, or none, in a place, and its value if that is a long one.
func (c *chunk) put(at place, entry []byte, large *ref) {
	if size := len(c.data) + len(entry) - at.size; size > cap(c.data) || size < cap(c.data)/2-maxSlack {
		// The allocator's next size leaves enough room to grow. append would leave much more.
		data := append(slices.Grow([]byte(nil), size), c.data[:at.offset]...)
		c.data = append(append(data, entry...), c.data[at.offset+at.size:]...)
	} else {
		c.data = slices.Replace(c.data, at.offset, at.offset+at.size, entry...)
	}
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

// split splits part c of bucket b, which has index i, if it has more than one entry.
func (b *chunk) split(c *chunk, i int) {
	var large []ref
	if c.more != nil {
		large = c.more.large
	}
	var parts []chunk
	for data := c.data; len(data) > 0; {
		end, longs := 0, 0
		for end < len(data) {
			size, isLarge := entrySize(data[end:])
			if end > 0 && end+size > partSize {
				break
			}
			if end += size; isLarge {
				longs++
			}
		}
		part := chunk{data: bytes.Clone(data[:end])}
		if longs > 0 {
			part.more = &more{large: slices.Clone(large[:longs])}
		}
		parts, data, large = append(parts, part), data[end:], large[longs:]
	}
	switch {
	case len(parts) == 1:
	case c == b:
		*b = chunk{more: &more{parts: parts}}
	default:
		b.more.parts = slices.Replace(b.more.parts, i, i+1, parts...)
	}
}

// drop takes part i, which is empty, out of a bucket.
func (b *chunk) drop(i int) {
	if len(b.parts()) < 2 {
		*b = chunk{}
		return
	}
	b.more.parts = slices.Delete(b.more.parts, i, i+1)
}

// empty reports whether a bucket has no entry.
func (b *chunk) empty() bool { return len(b.data) == 0 && len(b.parts()) == 0 }

// hasLarge reports whether a bucket has long values.
func (b *chunk) hasLarge() (found bool) {
	if b.more != nil {
		b.each(func(part *chunk) { found = found || part.more != nil && len(part.more.large) > 0 })
	}
	return found
}

// each calls f for the bucket's parts in order.
func (b *chunk) each(f func(part *chunk)) {
	if len(b.parts()) == 0 {
		f(b)
		return
	}
	for i := range b.more.parts {
		f(&b.more.parts[i])
	}
}

// appendTo appends the bucket's entries and its long values.
func (b *chunk) appendTo(data []byte, large []ref) ([]byte, []ref) {
	b.each(func(part *chunk) {
		data = append(data, part.data...)
		if part.more != nil {
			large = append(large, part.more.large...)
		}
	})
	return data, large
}

func (b *chunk) parts() []chunk {
	if b.more == nil {
		return nil
	}
	return b.more.parts
}

// unhashed is a long value whose digest is missing in its entry.
type unhashed struct{ entry, value []byte }

// unhashed lists the long values whose entries lack their digests.
func (c *chunk) unhashed(v *values, list []unhashed) []unhashed {
	if c.more == nil || len(c.more.large) == 0 {
		return list
	}
	large := 0
	for at := 0; at < len(c.data); {
		size, isLarge := entrySize(c.data[at:])
		if isLarge {
			in := c.data[at+size-len(noDigest) : at+size]
			if bytes.Equal(in, noDigest[:]) {
				list = append(list, unhashed{in, v.get(c.more.large[large])})
			}
			large++
		}
		at += size
	}
	return list
}
