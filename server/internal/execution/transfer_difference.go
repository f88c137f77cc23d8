package execution

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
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

	all = make([]crypto.Digest, len(own))
	rest := m.Digests
	for i := range all {
		switch {
		case m.Same[i/8]&(1<<(i%8)) != 0:
			all[i] = own[i]
		case len(rest) == 0:
			return nil, false
		default:
			all[i] = rest[0]
			rest = rest[1:]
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
	case m.Component == message.Clients && m.Since > 0 && int(i) < c.clients.Len():
		d = c.clients.Difference(int(i), m.Since)
		if len(d) <= fragment {
			return d, len(d)
		}
	}
	return nil, 0
}
