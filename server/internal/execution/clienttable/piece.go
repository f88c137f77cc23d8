package clienttable

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// In a state transfer or a backup, each client is one piece, which is verified against its leaf.

// grantPage takes the place of a page index in a client's piece, to mark the client's grant.
const grantPage = math.MaxUint64

// Piece encodes client i of v.
func (v *Version) Piece(i int) []byte { return appendClient(nil, v.stateOf(v.clients[i]), 0) }

// AppendPiece appends the encoding of c as it is now.
func (c *Client) AppendPiece(b []byte) []byte { return appendClient(b, &c.clientState, 0) }

// appendClient appends the encoding of a client, including only the outcomes from batches above since.
func appendClient(b []byte, state *clientState, since uint64) []byte {
	b = state.appendHead(b)
	if state.grant != nil {
		grant := state.grant.Append(crypto.AppendU64(nil, grantPage))
		b = crypto.AppendBytes(b, grant)
	}

	for i := range uint64(len(state.pages)) {
		p := state.pages.find(state.low/PageSize + i)
		if p == nil {
			continue
		}

		// Leave room for the page's length, which is known only once it has been encoded.
		at := len(b) + 4
		b = slices.Grow(b, 64+len(p.buf)+32*len(p.replies))
		b = p.appendSince(b[:at], since)
		if len(b) == at+8 {
			// The page has no such outcomes, only its index, so leave it out.
			b = b[:at-4]
		} else {
			binary.BigEndian.PutUint32(b[at-4:], uint32(len(b)-at))
		}
	}
	return b
}

var errClientPiece = errors.New("a client's piece has impossible request numbers")

// ParsePiece decodes a client and verifies it against its leaf.
func (t *Table) ParsePiece(leaf crypto.Digest, piece []byte) (*Client, error) {
	c, err := t.parseClient(piece)
	if err != nil {
		return nil, err
	}
	return t.verifyClient(leaf, c)
}

func (t *Table) verifyClient(leaf crypto.Digest, c *Client) (*Client, error) {
	if got := t.hashClient(&c.clientState); got != leaf {
		return nil, fmt.Errorf("client %q hashes to %s, but the certified state has %s", c.name, got, leaf)
	}

	c.leaf = leaf
	c.clean = true
	return c, nil
}

// DecodePiece decodes a client and computes its leaf, without verifying it.
func (t *Table) DecodePiece(piece []byte) (*Client, error) {
	c, err := t.parseClient(piece)
	if err != nil {
		return nil, err
	}

	c.leaf = t.hashClient(&c.clientState)
	c.clean = true
	return c, nil
}

func (t *Table) parseClient(piece []byte) (*Client, error) {
	r := crypto.NewReader(piece)
	name := r.Bytes()
	c := newClient(string(name), uint64(t.cfg.ClientWindow))
	c.low = r.U64()
	c.lastN = r.U64()
	c.age = c.lastN
	if r.Err() != nil || c.low > request.MaxNumber {
		return nil, errClientPiece
	}

	for r.Len() > 0 && r.Err() == nil {
		part := r.Bytes()
		partReader := crypto.NewReader(part)
		if partReader.U64() != grantPage {
			if err := c.addPage(part); err != nil {
				return nil, err
			}
			continue
		}

		g, err := request.ReadGrant(c.name, part[len(part)-partReader.Len():])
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
func (c *Client) addPage(b []byte) error {
	r := crypto.NewReader(b)
	index := r.U64()
	first := c.low / PageSize
	if r.Err() != nil || index < first || index >= first+uint64(len(c.pages)) {
		return errClientPiece
	}

	p := c.writablePage(index * PageSize)
	for r.Len() > 0 && r.Err() == nil {
		x := r.U64()
		// Reject duplicates: a number that appears twice would hash as if it appeared once, but be counted twice.
		if x < c.low || x >= c.low+c.w || x/PageSize != index || c.executed(x) {
			return errClientPiece
		}

		outcome := reply{n: r.U64(), session: r.U64(), status: request.Status(r.U8())}
		kind := r.U8()
		if kind > 1 {
			return errClientPiece
		}

		c.addReply(x, outcome)
		if isTombstone := kind == 1; isTombstone {
			d := r.Digest()
			p.putValue(x%PageSize, true, crypto.AppendU64(d[:], r.U64()))
		} else {
			value := r.Bytes()
			p.putValue(x%PageSize, false, value)
			c.bytes += len(value)
		}
	}
	return r.Done()
}
