package clienttable

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A stored grant lacks its narrow rights, which are kept in a system entry. That division is part of the replicated
// state. In memory, a grant has all its rights.

func narrowKey(name string) []byte { return append([]byte{'r'}, name...) }

// saveNarrowRights stores the narrow rights of the grants and revocations that have been made since the last call.
func (t *Table) saveNarrowRights() {
	for _, g := range t.regranted {
		key := narrowKey(g.Name)
		narrow := uint64(g.Rights & request.NarrowRights)

		// A missing system entry reads as 0, so a name that has never had narrow rights adds nothing to the state.
		if t.number(key) != narrow {
			t.setNumber(key, narrow)
		}
	}
	t.regranted = nil
}

// loadNarrowRights gives the grants of clients the narrow rights that the system entries hold.
func (t *Table) loadNarrowRights(clients []*Client) {
	for _, c := range clients {
		if c.grant != nil {
			// A transfer keeps the entries whose leaves match, and their narrow rights may be outdated.
			g := *c.grant
			g.Rights = g.Rights&^request.NarrowRights | request.Rights(t.number(narrowKey(c.name)))
			c.grant = &g
		}
	}
}

// number returns the number in a system entry, or 0 if there is no such entry.
func (t *Table) number(key []byte) uint64 {
	if v, ok := t.cfg.Store.Mark(key); ok {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// setNumber stores a number in a system entry. The format has room for a second number, which is always 0.
func (t *Table) setNumber(key []byte, x uint64) {
	t.cfg.Store.ForceMark(key, crypto.AppendU64(crypto.AppendU64(nil, x), 0))
}
