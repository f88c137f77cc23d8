package clienttable

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/request"
)

// forgottenBits is the size, in bits, of the filter of evicted clients. After 100,000 evictions, fewer than one in a
// hundred other clients are mistaken for evicted ones. The rate keeps rising after that, but false positives are safe.
const forgottenBits = 1 << 20

// forgotten is a Bloom filter of the client ids that were evicted from the client table. It is local to the replica
// and affects no digest. Its only purpose is to avoid answering a query with "not executed" when the request may have
// been executed before its client was evicted.
type forgotten struct {
	bits []uint64 // bits is nil until the first eviction.

	// unknown is set if any client may have been evicted before the table was loaded.
	unknown bool
}

func forgottenPlaces(id string) (places [4]uint32) {
	sum := sha256.Sum256([]byte(id))
	for i := range places {
		places[i] = binary.BigEndian.Uint32(sum[4*i:]) % forgottenBits
	}
	return places
}

func (f *forgotten) add(id string) {
	if f.bits == nil {
		f.bits = make([]uint64, forgottenBits/64)
	}
	for _, p := range forgottenPlaces(id) {
		f.bits[p/64] |= 1 << (p % 64)
	}
}

func (f *forgotten) has(id string) bool {
	if f.bits == nil {
		return false
	}
	for _, p := range forgottenPlaces(id) {
		if f.bits[p/64]&(1<<(p%64)) == 0 {
			return false
		}
	}
	return true
}

// mayHaveForgotten reports whether the table may have forgotten some of the requests that were executed for a client.
// This remains true if an evicted client has since returned.
func (t *Table) mayHaveForgotten(id string) bool {
	if t.forgotten.has(id) {
		return true
	}

	// The filter knows only the evictions that this process has carried out. If there may have been others, every
	// client is in doubt unless its name is protected from eviction.
	name := request.NameOf(id)
	owner := t.byName[name]
	neverEvicted := t.cfg.Limits.Signed && (name == request.AdminClient || (owner != nil && owner.grant != nil))
	return t.forgotten.unknown && !neverEvicted
}

// mayHaveEvicted reports whether a table that has just been loaded may have evicted clients in the past. Only a full
// table evicts, so such a table is normally still full, unless its limit has been raised.
func (t *Table) mayHaveEvicted() bool {
	switch {
	case len(t.byName) == 0:
		return false
	case len(t.byName) >= t.cfg.MaxClients:
		return true
	case t.cfg.Limits.Signed:
		// Only the clients from before the cluster had keys can be evicted.
		return slices.ContainsFunc(t.sorted, func(c *Client) bool { return !c.granted })
	}

	// Without keys, only a seal or a restore raises the limit.
	return t.cfg.Epoch > 0 && !t.cfg.Remembers
}

// Remembers reports whether it is certain that the cluster has never evicted a client.
func (t *Table) Remembers() bool {
	return !t.forgotten.unknown && t.forgotten.bits == nil
}
