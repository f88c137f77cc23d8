package clienttable

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// PageSize is the number of consecutive request numbers that share a digest in the client table, so that a request
// rehashes one page rather than the client's whole window. It is part of the state format.
const PageSize = 64

// pageRing holds the pages of a client's window. Its length is W/PageSize+1, and page i is stored at i modulo that
// length. Pages are allocated on first use.
type pageRing []*page

// find returns the page with the given index, or nil if that page has no outcomes.
func (r pageRing) find(index uint64) *page {
	p := r[index%uint64(len(r))]
	if p == nil || p.index != index || p.set == 0 {
		return nil
	}
	return p
}

// page holds the outcomes of PageSize consecutive request numbers of one client. All results share one buffer, so
// even a table of a million replies is little work for the garbage collector.
//
// A checkpoint's copy of a client (see Version) shares the client's pages. The shared part of a page is never
// modified, but new outcomes may be appended to the same memory, because the copy's slices keep their old lengths.
// So a client that only appends after a checkpoint copies no outcomes.
type page struct {
	index   uint64        // the page covers the numbers from index*PageSize up
	set     uint64        // bit i is set if number i of the page has been executed
	kept    uint64        // bit i is set if number i has a non-empty result that is not a tombstone
	digest  crypto.Digest // valid only if clean is set
	version uint64        // the client's version when the page was created; if that is outdated, a copy shares it

	replies   []reply // the removed replies, followed by the live ones in ascending order of number
	buf       []byte
	live      uint32 // the number of bytes in buf that belong to a live reply
	removed   uint8  // the number of leading replies that have been removed
	shared    uint8  // the number of leading replies that are shared with a copy
	bufShared bool   // whether buf is, or was, shared with a copy
	clean     bool
	saved     bool // whether the page is on disk or in the save in progress
}

// reply is the outcome of one request number. For a tombstone, page.buf holds the digest and size of the result
// instead of the result itself.
type reply struct {
	n, session uint64
	// at and size locate the result in page.buf. Until the result is known, at is the request's index in its batch.
	at, size  uint32
	status    request.Status
	tombstone bool
}

const (
	tombstoneSize = len(crypto.Digest{}) + 8
	keepBuffer    = 1 << 10 // the capacity of the largest buffer that an empty page keeps
	compactAbove  = 512     // buf is compacted once its dead bytes exceed its live bytes by this many
)

// needsDigest reports whether p is a non-empty page that has changed since it was last hashed.
func (p *page) needsDigest() bool { return p != nil && !p.clean && p.set != 0 }

// replyIndex returns the index in p.replies of the reply for number i.
func (p *page) replyIndex(i uint64) int { return int(p.removed) + bits.OnesCount64(p.set&(1<<i-1)) }

// reply returns the outcome of number i, which must have been executed.
func (p *page) reply(i uint64) *reply { return &p.replies[p.replyIndex(i)] }

// unshare prepares the reply at the given index for a change, by copying p.replies if that reply is shared.
func (p *page) unshare(at int) {
	if at < int(p.shared) {
		p.replies = slices.Clone(p.replies[p.removed:])
		p.removed = 0
		p.shared = 0
	}
}

// mark adds the outcome of number i.
func (p *page) mark(i uint64, r reply) {
	at := p.replyIndex(i)
	if at == len(p.replies) {
		// Appending is safe even if the replies are shared, because a copy does not see beyond its own length.
		p.replies = append(p.replies, r)
	} else {
		// Unsharing may drop the removed replies, so the index has to be computed again afterwards.
		p.unshare(at)
		p.replies = slices.Insert(p.replies, p.replyIndex(i), r)
	}
	p.set |= 1 << i
}

// value returns the result of number i, or the bytes of its tombstone. The slice aliases p.buf.
func (p *page) value(i uint64) []byte { return p.valueOf(p.reply(i)) }

func (p *page) valueOf(r *reply) []byte {
	if r.size == 0 {
		return nil
	}
	return p.buf[r.at : r.at+r.size]
}

// putValue replaces the result or tombstone of number i.
func (p *page) putValue(i uint64, tombstone bool, value []byte) {
	p.unshare(p.replyIndex(i))
	r := p.reply(i)
	p.live += uint32(len(value)) - r.size
	r.at = uint32(len(p.buf))
	r.size = uint32(len(value))
	r.tombstone = tombstone

	// The old bytes may be shared, so the value is always appended. The buffer is doubled here, because append would
	// grow a large one by only a quarter.
	if len(value) > cap(p.buf)-len(p.buf) {
		p.buf = append(make([]byte, 0, 2*len(p.buf)+len(value)), p.buf...)
	}
	p.buf = append(p.buf, value...)

	if tombstone || len(value) == 0 {
		p.kept &^= 1 << i
	} else {
		p.kept |= 1 << i
	}
	p.compact()
}

// removeBelow removes the numbers below number i, and returns the total size of their results in bytes.
func (p *page) removeBelow(i uint64) (bytes int) {
	// The replies are only counted as removed and not moved, because a copy may share them.
	gone := p.set & (1<<i - 1)
	for left := gone; left != 0; left &= left - 1 {
		r := &p.replies[p.removed]
		if lowestBit := left & -left; p.kept&lowestBit != 0 {
			bytes += int(r.size)
		}
		p.live -= r.size
		p.removed++
	}
	p.set &^= gone
	p.kept &^= gone

	if p.set == 0 {
		if p.shared > 0 {
			// Shared memory cannot be reused. The next page in this slot will probably need the same capacity.
			p.replies = make([]reply, 0, cap(p.replies))
		}
		p.replies = p.replies[:0]
		p.removed = 0
		p.shared = 0
	}

	p.compact()
	return bytes
}

// compact reclaims the space of removed results.
func (p *page) compact() {
	live := int(p.live)
	switch {
	case live == 0 && cap(p.buf) <= keepBuffer:
		if p.bufShared {
			p.buf = make([]byte, 0, cap(p.buf))
			p.bufShared = false
		}
		p.buf = p.buf[:0]
	case live == 0:
		p.buf = nil
		p.bufShared = false
	case len(p.buf)-live > live+compactAbove:
		// Moving the results changes the offsets in the replies, which a copy must not see.
		p.unshare(int(p.removed))

		// Leave room for the tombstones, or the first of them would double the buffer again.
		buf := make([]byte, 0, live+min(live, PageSize*tombstoneSize))
		for k := int(p.removed); k < len(p.replies); k++ {
			r := &p.replies[k]
			if value := p.valueOf(r); len(value) > 0 {
				r.at = uint32(len(buf))
				buf = append(buf, value...)
			}
		}
		p.buf = buf
		p.bufShared = false
	}
}

// putTombstone replaces the result of number i with the digest and size of value.
func (p *page) putTombstone(c crypto.ClusterID, i uint64, value []byte) {
	var buf [tombstoneSize]byte
	d := c.ValueDigest(value)
	copy(buf[:], d[:])
	binary.BigEndian.PutUint64(buf[len(d):], uint64(len(value)))
	p.putValue(i, true, buf[:])
}

// append appends the canonical encoding of the page: its index, followed by its outcomes in ascending order of number.
func (p *page) append(b []byte) []byte { return p.appendSince(b, 0) }

// appendSince is like append, but includes only the outcomes from batches above since.
func (p *page) appendSince(b []byte, since uint64) []byte {
	b = crypto.AppendU64(b, p.index)

	// The live replies are in the same order as the bits of p.set, so the loop steps through both together.
	for k, left := int(p.removed), p.set; left != 0; k, left = k+1, left&(left-1) {
		r := &p.replies[k]
		if r.n <= since {
			continue
		}

		b = crypto.AppendU64(b, p.index*PageSize+uint64(bits.TrailingZeros64(left)))
		b = crypto.AppendU64(b, r.n)
		b = crypto.AppendU64(b, r.session)
		b = append(b, byte(r.status))
		if r.tombstone {
			b = append(b, 1)
			b = append(b, p.valueOf(r)...)
			continue
		}
		b = append(b, 0)
		b = crypto.AppendBytes(b, p.valueOf(r))
	}
	return b
}
