package execution

import (
	"encoding/binary"
	"math"
	"math/bits"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/execution/merkle"
	"github.com/pbft-go/pbft/server/message"
)

// A lagging replica already has most of the state. So its requests describe what it has, and the answers omit those
// digests, bucket entries and client outcomes. The replica verifies the piece that it assembles just like a whole
// piece. If verification fails, it fetches the whole piece.

// nodeLevel is the level of the nodes whose grandchildren are buckets.
const nodeLevel = merkle.BucketLevel - 1

// appendDigestPrints appends the first two bytes of each digest, from which a peer can tell which digests differ.
func appendDigestPrints(b []byte, list []crypto.Digest) []byte {
	for i := range list {
		b = append(b, list[i][:2]...)
	}
	return b
}

// omitSame removes from m the digests whose first two bytes match the peer's prints, and marks them in m.Same.
func omitSame(m *message.Nodes, prints []byte) {
	if len(prints) == 0 || len(prints) != 2*len(m.Digests) {
		return
	}
	m.Same = make([]byte, (len(m.Digests)+7)/8)
	kept := m.Digests[:0]
	for i := range m.Digests {
		if d := m.Digests[i]; d[0] == prints[2*i] && d[1] == prints[2*i+1] {
			m.Same[i/8] |= 1 << (i % 8)
		} else {
			kept = append(kept, d)
		}
	}
	m.Digests = kept
}

// addSame reverses omitSame, taking the omitted digests from own. It returns false if m does not account for
// exactly len(own) digests.
func addSame(m *message.Nodes, own []crypto.Digest) (all []crypto.Digest, ok bool) {
	if len(m.Same) == 0 {
		return m.Digests, len(m.Digests) == len(own)
	}
	if len(m.Same) != (len(own)+7)/8 {
		return nil, false
	}
	all, rest := make([]crypto.Digest, len(own)), m.Digests
	for i := range all {
		switch {
		case m.Same[i/8]&(1<<(i%8)) != 0:
			all[i] = own[i]
		case len(rest) == 0:
			return nil, false
		default:
			all[i], rest = rest[0], rest[1:]
		}
	}
	return all, len(rest) == 0
}

// printSeed returns the seed for the fingerprints of bucket entries. No client can predict it before the state is
// final.
func printSeed(s *message.State) uint64 { return binary.BigEndian.Uint64(s.AppRoot[:]) }

// difference returns the parts of piece i that the peer lacks, or nil if the whole piece should be sent. cost is the
// number of bytes to charge against the answer's limit. A bucket is charged at its full size, because all of it is
// read.
func (e *Engine) difference(
	c *checkpoint, m *message.FetchPieces, i uint32, has merkle.Fingerprints,
) (d []byte, cost int) {
	switch {
	case m.Component == message.Application && !has.Empty() && i < merkle.NumBuckets:
		piece := c.snapshot.Piece(int(i))
		if d, ok := has.Difference(printSeed(c.state), piece, fragment); ok {
			return d, len(piece)
		}
	case m.Component == message.Clients && m.Since > 0 && int(i) < len(c.clients.clients):
		d = clientDifference(e.clients.clientAt(c.clients, c.clients.clients[i]), m.Since)
		if len(d) <= fragment {
			return d, len(d)
		}
	}
	return nil, 0
}

// clientDifference encodes a client for a peer that already has the outcomes up to batch since. The encoding starts
// with the lowest number among those outcomes whose result is still kept, which tells the peer that the results
// below it have become tombstones.
func clientDifference(m *clientState, since uint64) []byte {
	kept := uint64(math.MaxUint64)
	for i := range uint64(len(m.pages)) {
		p := m.pages.find(m.low/pageSize + i)
		if p == nil {
			continue
		}
		for left := p.kept; left != 0 && kept == math.MaxUint64; left &= left - 1 {
			if k := uint64(bits.TrailingZeros64(left)); p.reply(k).n <= since {
				kept = p.index*pageSize + k
			}
		}
	}
	return appendClient(crypto.AppendU64(nil, kept), m, since)
}

// addOutcomes completes c with the outcomes that clientDifference omitted. It takes them from own, which is this
// replica's copy of the client. The results of numbers below kept become tombstones.
func (t *clientTable) addOutcomes(c *client, own *clientState, kept uint64) {
	for i := range uint64(len(own.pages)) {
		p := own.pages.find(own.low/pageSize + i)
		if p == nil {
			continue
		}
		for left := p.set; left != 0; left &= left - 1 {
			k := uint64(bits.TrailingZeros64(left))
			x, r, value := p.index*pageSize+k, p.reply(k), p.value(k)
			if x < c.low || x >= c.low+c.w || c.executed(x) {
				continue
			}
			c.addReply(x, reply{n: r.n, session: r.session, status: r.status})
			to := c.pages.find(p.index)
			switch {
			case r.tombstone:
				to.putValue(k, true, value)
			case len(value) > 0 && x < kept:
				to.putTombstone(t.cfg.Cluster, k, value)
			default:
				to.putValue(k, false, value)
				c.bytes += len(value)
			}
		}
	}
}
