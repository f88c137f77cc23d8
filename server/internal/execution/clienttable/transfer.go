package clienttable

import (
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/pbft-go/pbft/crypto"
)

// A lagging replica already has most of the table that it fetches. It keeps the clients whose leaves match, and asks
// only for the newer outcomes of the others.

// Match returns a client for each of the given leaves, or nil where it has to be fetched. It looks in v, and among the
// clients that have been fetched already, of which some may be nil.
func (v *Version) Match(leaves []crypto.Digest, fetched []*Client) []*Client {
	byLeaf := make(map[crypto.Digest]*Client, len(fetched))
	for _, c := range slices.Concat(v.clients, fetched) {
		if c != nil {
			byLeaf[v.stateOf(c).leaf] = c
		}
	}

	list := make([]*Client, len(leaves))
	for i, leaf := range leaves {
		list[i] = byLeaf[leaf]
	}
	return list
}

// Rewind prepares a completed result of Match for Replace. The clients that Match took from v may have changed since,
// and Rewind puts their state in v in their place.
func (v *Version) Rewind(list []*Client, leaves []crypto.Digest) {
	for i, c := range list {
		if state := v.stateOf(c); state != &c.clientState {
			// A copy holds only the replicated state. Encoding and parsing it rebuilds the rest of a Client.
			old, err := v.table.ParsePiece(state.leaf, appendClient(nil, state, 0))
			if err != nil {
				panic(fmt.Sprintf("execution: the checkpoint's copy of a client has changed (a bug: please report it): %v", err))
			}
			list[i] = old
			c = old
		}
		if c.leaf != leaves[i] {
			panic("execution: the leaf of a staged client differs from the verified one (a bug: please report it)")
		}

		// Whatever the old table had noted about digests and saves does not apply to the new one.
		c.changed = false
		c.unhashed = nil
		c.saved = false
		c.onDisk = 0
	}
}

// Holds reports whether c is an entry of the table, rather than a client that has been fetched.
func (t *Table) Holds(c *Client) bool { return t.byName[c.name] == c }

// Difference encodes client i of v for a peer that already has the outcomes up to batch since. The encoding starts
// with the lowest number among those outcomes whose result is still kept, which tells the peer that the results
// below it have become tombstones.
func (v *Version) Difference(i int, since uint64) []byte {
	state := v.stateOf(v.clients[i])

	kept := uint64(math.MaxUint64)
	for i := range uint64(len(state.pages)) {
		p := state.pages.find(state.low/PageSize + i)
		if p == nil {
			continue
		}
		for left := p.kept; left != 0 && kept == math.MaxUint64; left &= left - 1 {
			if k := uint64(bits.TrailingZeros64(left)); p.reply(k).n <= since {
				kept = p.index*PageSize + k
			}
		}
	}
	return appendClient(crypto.AppendU64(nil, kept), state, since)
}

// ParseDifference is like ParsePiece, but for a peer's Difference since the batch of v.
func (v *Version) ParseDifference(leaf crypto.Digest, d []byte) (*Client, error) {
	t := v.table
	r := crypto.NewReader(d)
	kept := r.U64()
	c, err := t.parseClient(d[len(d)-r.Len():])
	if err != nil {
		return nil, err
	}

	// Neither the peer's part nor this replica's own has to be trusted, because the leaf verifies them together.
	if i, ok := slices.BinarySearchFunc(v.clients, c, byID); ok {
		t.addOutcomes(c, v.stateOf(v.clients[i]), kept)
	}
	return t.verifyClient(leaf, c)
}

// addOutcomes completes c with the outcomes that Difference omitted. It takes them from own, which is this
// replica's copy of the client. The results of numbers below kept become tombstones.
func (t *Table) addOutcomes(c *Client, own *clientState, kept uint64) {
	for i := range uint64(len(own.pages)) {
		p := own.pages.find(own.low/PageSize + i)
		if p == nil {
			continue
		}
		for left := p.set; left != 0; left &= left - 1 {
			k := uint64(bits.TrailingZeros64(left))
			x := p.index*PageSize + k
			if x < c.low || x >= c.low+c.w || c.executed(x) {
				continue
			}

			r := p.reply(k)
			value := p.value(k)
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
