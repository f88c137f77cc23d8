package execution

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// pageSize is how many numbers share a digest in the client table, so that a
// request rehashes one page, not the client's whole window. It is a format.
const pageSize = 64

// pageRing has the pages of a client's window: page i is at i mod its length, which is
// W/pageSize+1. Pages are made when they are first used.
type pageRing []*page

// find returns page index if it has an outcome, or nil.
func (r pageRing) find(index uint64) *page {
	p := r[index%uint64(len(r))]
	if p == nil || p.index != index || p.set == 0 {
		return nil
	}
	return p
}

// page has the outcomes of pageSize numbers of one client. All results are in one buffer:
// a table of a million replies is no work for the garbage collector.
//
// A copy of the client (clientVersion) shares its pages. The shared part never changes, but
// new outcomes are appended to the same memory, as the copy ends where the page ended
// then. So a client that only appends after a checkpoint copies nothing.
type page struct {
	index   uint64        // of the numbers index*pageSize and up
	set     uint64        // bit i: number i of the page is executed
	kept    uint64        // bit i: its result is kept, and not empty
	digest  crypto.Digest // of the page, if clean
	version uint64        // that it was made in: copies of later versions share it

	replies   []reply // the removed ones, then those of the executed numbers in rising order
	buf       []byte
	live      uint32 // bytes of buf that belong to a reply
	removed   uint8  // replies at the start that belong to no number any more
	shared    uint8  // replies at the start that a copy has, too
	bufShared bool   // a copy has buf, too, or had it
	clean     bool
	saved     bool // the disk has it, or the save in progress has it
}

// reply is the outcome of one number. Of a tombstone, buf has digest and size of the result.
type reply struct {
	n, session uint64
	at, size   uint32 // in buf; before the result is known, at is the request's index in its batch
	status     request.Status
	tombstone  bool
}

const (
	tombstoneSize = len(crypto.Digest{}) + 8
	keepBuffer    = 1 << 10 // the largest buffer that a page without replies keeps
	compactAbove  = 512     // bytes of buf that may belong to no reply, beside as many as do
)

// needsDigest reports whether p is a page with outcomes that changed since it was hashed.
func (p *page) needsDigest() bool { return p != nil && !p.clean && p.set != 0 }

// replyIndex returns the index in replies for the reply of number i.
func (p *page) replyIndex(i uint64) int { return int(p.removed) + bits.OnesCount64(p.set&(1<<i-1)) }

// reply returns the outcome of number i, which is executed.
func (p *page) reply(i uint64) *reply { return &p.replies[p.replyIndex(i)] }

// unshare copies the replies if the one at the given index is shared: it is about to change.
func (p *page) unshare(at int) {
	if at < int(p.shared) {
		p.replies = slices.Clone(p.replies[p.removed:])
		p.removed, p.shared = 0, 0
	}
}

// mark adds the outcome of number i.
func (p *page) mark(i uint64, r reply) {
	at := p.replyIndex(i)
	if at == len(p.replies) {
		p.replies = append(p.replies, r)
	} else {
		p.unshare(at)
		p.replies = slices.Insert(p.replies, p.replyIndex(i), r)
	}
	p.set |= 1 << i
}

// value returns the result of number i, or a tombstone's bytes, in buf.
func (p *page) value(i uint64) []byte { return p.valueOf(p.reply(i)) }

func (p *page) valueOf(r *reply) []byte {
	if r.size == 0 {
		return nil
	}
	return p.buf[r.at : r.at+r.size]
}

// putValue replaces the bytes of number i.
func (p *page) putValue(i uint64, tombstone bool, value []byte) {
	p.unshare(p.replyIndex(i))
	r := p.reply(i)
	p.live += uint32(len(value)) - r.size
	r.at, r.size, r.tombstone = uint32(len(p.buf)), uint32(len(value)), tombstone
	p.buf = append(p.buf, value...)
	if tombstone || len(value) == 0 {
		p.kept &^= 1 << i
	} else {
		p.kept |= 1 << i
	}
	p.compact()
}

// removeBelow removes the numbers below number i, and returns how many bytes their results had.
func (p *page) removeBelow(i uint64) (bytes int) {
	gone := p.set & (1<<i - 1)
	for left := gone; left != 0; left &= left - 1 {
		r := &p.replies[p.removed]
		if p.kept&(left&-left) != 0 {
			bytes += int(r.size)
		}
		p.live -= r.size
		p.removed++
	}
	p.set &^= gone
	p.kept &^= gone
	if p.set == 0 {
		if p.shared > 0 { // the next page at this place most likely gets as many
			p.replies = make([]reply, 0, cap(p.replies))
		}
		p.replies, p.removed, p.shared = p.replies[:0], 0, 0
	}
	p.compact()
	return bytes
}

// compact releases the room of removed bytes.
func (p *page) compact() {
	live := int(p.live)
	switch {
	case live == 0 && cap(p.buf) <= keepBuffer:
		if p.bufShared {
			p.buf, p.bufShared = make([]byte, 0, cap(p.buf)), false
		}
		p.buf = p.buf[:0]
	case live == 0:
		p.buf, p.bufShared = nil, false
	case len(p.buf)-live > live+compactAbove:
		p.unshare(int(p.removed))
		buf := make([]byte, 0, live)
		for k := int(p.removed); k < len(p.replies); k++ {
			r := &p.replies[k]
			if value := p.valueOf(r); len(value) > 0 {
				r.at = uint32(len(buf))
				buf = append(buf, value...)
			}
		}
		p.buf, p.bufShared = buf, false
	}
}

// putTombstone replaces the bytes of number i by the digest and the size of value.
func (p *page) putTombstone(c crypto.ClusterID, i uint64, value []byte) {
	var buf [tombstoneSize]byte
	d := c.ValueDigest(value)
	copy(buf[:], d[:])
	binary.BigEndian.PutUint64(buf[len(d):], uint64(len(value)))
	p.putValue(i, true, buf[:])
}

// append appends the canonical bytes of the page: its index and its outcomes by rising number.
func (p *page) append(b []byte) []byte { return p.appendSince(b, 0) }

// appendSince does the same for the outcomes of the batches above since alone.
func (p *page) appendSince(b []byte, since uint64) []byte {
	b = crypto.AppendU64(b, p.index)
	for k, left := int(p.removed), p.set; left != 0; k, left = k+1, left&(left-1) {
		r := &p.replies[k]
		if r.n <= since {
			continue
		}
		b = crypto.AppendU64(b, p.index*pageSize+uint64(bits.TrailingZeros64(left)))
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
