package execution

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
)

// A state is transferred in pieces: the buckets of the application's state, the clients, and the frontier of the
// history tree. Each piece is verified against a digest that the certified roots cover.

// grantPage takes the place of a page index in a client's piece, to mark the client's grant.
const grantPage = math.MaxUint64

// clientPiece encodes a client for a transfer.
func clientPiece(m *clientState) []byte { return appendClient(nil, m, 0) }

// appendClient appends the encoding of a client, including only the outcomes from batches above since.
func appendClient(b []byte, m *clientState, since uint64) []byte {
	b = m.appendHead(b)
	if m.grant != nil {
		b = crypto.AppendBytes(b, m.grant.Append(crypto.AppendU64(nil, grantPage)))
	}
	for i := range uint64(len(m.pages)) {
		p := m.pages.find(m.low/pageSize + i)
		if p == nil {
			continue
		}
		at := len(b) + 4 // Leave room for the length.
		b = p.appendSince(slices.Grow(b, 64+len(p.buf)+32*len(p.replies))[:at], since)
		if len(b) == at+8 { // The page has no such outcomes, only its index, so leave it out.
			b = b[:at-4]
		} else {
			binary.BigEndian.PutUint32(b[at-4:], uint32(len(b)-at))
		}
	}
	return b
}

var errClientPiece = errors.New("a client's piece has impossible request numbers")

// parseClientPiece decodes a client and verifies it against its leaf.
func (t *clientTable) parseClientPiece(leaf crypto.Digest, piece []byte) (*client, error) {
	c, err := t.parseClient(piece)
	if err != nil {
		return nil, err
	}
	return t.verifyClient(leaf, c)
}

// parseClientDifference is like parseClientPiece, but for the output of clientDifference. find returns this
// replica's state of the named client, or nil.
func (t *clientTable) parseClientDifference(
	leaf crypto.Digest, d []byte, find func(name string) *clientState,
) (*client, error) {
	r := crypto.NewReader(d)
	kept := r.U64()
	c, err := t.parseClient(d[len(d)-r.Len():])
	if err != nil {
		return nil, err
	}
	if own := find(c.name); own != nil {
		t.addOutcomes(c, own, kept)
	}
	return t.verifyClient(leaf, c)
}

func (t *clientTable) verifyClient(leaf crypto.Digest, c *client) (*client, error) {
	if got := t.hashClient(&c.clientState); got != leaf {
		return nil, fmt.Errorf("client %q hashes to %s, but the certified state has %s", c.name, got, leaf)
	}
	c.leaf, c.clean = leaf, true
	return c, nil
}

// decodeClient decodes a client and computes its leaf, without verifying it.
func (t *clientTable) decodeClient(piece []byte) (*client, error) {
	c, err := t.parseClient(piece)
	if err != nil {
		return nil, err
	}
	c.leaf, c.clean = t.hashClient(&c.clientState), true
	return c, nil
}

func (t *clientTable) parseClient(piece []byte) (*client, error) {
	r := crypto.NewReader(piece)
	name := r.Bytes()
	c := newClient(string(name), uint64(t.cfg.ClientWindow))
	c.low, c.lastN = r.U64(), r.U64()
	c.age = c.lastN
	if r.Err() != nil || c.low > request.MaxNumber {
		return nil, errClientPiece
	}
	for r.Len() > 0 && r.Err() == nil {
		part := r.Bytes()
		p := crypto.NewReader(part)
		if p.U64() != grantPage {
			if err := c.addPage(part); err != nil {
				return nil, err
			}
			continue
		}
		g, err := request.ReadGrant(c.name, part[len(part)-p.Len():])
		if err != nil || c.grant != nil {
			return nil, errClientPiece
		}
		c.grant = &g
	}
	if err := r.Done(); err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	return c, nil
}

// addPage decodes a page and adds its outcomes.
func (c *client) addPage(b []byte) error {
	r := crypto.NewReader(b)
	index := r.U64()
	first := c.low / pageSize
	if r.Err() != nil || index < first || index >= first+uint64(len(c.pages)) {
		return errClientPiece
	}
	p := c.writablePage(index * pageSize)
	for r.Len() > 0 && r.Err() == nil {
		x := r.U64()
		// Reject duplicates: a number that appears twice would hash as if it appeared once, but be counted twice.
		if x < c.low || x >= c.low+c.w || x/pageSize != index || c.executed(x) {
			return errClientPiece
		}
		e := reply{n: r.U64(), session: r.U64(), status: request.Status(r.U8())}
		kind := r.U8()
		if kind > 1 {
			return errClientPiece
		}
		c.addReply(x, e)
		if kind == 1 {
			d := r.Digest()
			p.putValue(x%pageSize, true, crypto.AppendU64(d[:], r.U64()))
		} else {
			value := r.Bytes()
			p.putValue(x%pageSize, false, value)
			c.bytes += len(value)
		}
	}
	return r.Done()
}

// appendFrontier encodes the frontier of the history tree, for a transfer or for the disk.
func appendFrontier(b []byte, f *crypto.Frontier) []byte {
	b = crypto.AppendU64(b, f.Size)
	for i := range f.Peaks {
		b = append(b, f.Peaks[i][:]...)
	}
	return b
}

// parseFrontier decodes a frontier and verifies it against the certified root and size.
func parseFrontier(c crypto.ClusterID, root crypto.Digest, size uint64, piece []byte) (f crypto.Frontier, err error) {
	r := crypto.NewReader(piece)
	f.Size = r.U64()
	for r.Len() > 0 && r.Err() == nil && len(f.Peaks) < 64 {
		f.Peaks = append(f.Peaks, r.Digest())
	}
	if err := r.Done(); err != nil {
		return f, fmt.Errorf("history: %w", err)
	}
	if f.Size != size || !f.Valid() || f.Root(c) != root {
		return f, fmt.Errorf("the history, with %d leaves and %d peaks, does not match the certified one",
			f.Size, len(f.Peaks))
	}
	return f, nil
}
