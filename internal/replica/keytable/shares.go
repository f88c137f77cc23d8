package keytable

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// overhead is what a key is charged beyond its entry in a page, in bytes. It pays for the index, and for a part of the
// page's own mark.
const overhead = 56

// mostCharge returns the highest possible charge for a key of a client, in bytes.
func mostCharge(client string) int {
	const numbers = 2*binary.MaxVarintLen64 + 2 // These are the batch, the request's number and two lengths.
	return len(id{}) + len(idempotency.OpDigest{}) + numbers + len(client) + idempotency.MaxKept + overhead
}

// payer returns the name that is charged for the keys of a client.
func (t *Table) payer(client string) string {
	if !t.signed {
		return ""
	}
	return request.OwnerOf(client)
}

func (t *Table) charge(client string, bytes int) {
	name := t.payer(client)
	t.bytes += bytes
	t.shares[name] += bytes
	if t.shares[name] == 0 {
		delete(t.shares, name)
	}
}

// limit returns the number of bytes that a name may use: four fifths of what the other names leave. A lone name thus
// gets most of the memory, and busy names tend towards equal shares, but something always remains for a newcomer.
func (t *Table) limit(name string, memory int) int {
	if !t.signed {
		return memory
	}

	left := max(memory-(t.bytes-t.shares[name]), 0)
	return left - left/5
}

// fits reports whether there is room for another key of a client.
func (t *Table) fits(client string) bool {
	name := t.payer(client)
	return t.shares[name]+mostCharge(client) <= t.limit(name, t.limits.Memory)
}

// Usage says how full a table is.
type Usage struct {
	Keys    int           // Keys is the number of keys.
	Fullest string        // Fullest is the name that uses the most, and is thus the closest to its limit.
	Share   request.Quota // Share is measured in bytes, for that name.
}

// Usage returns how full the table is under the given limits.
func (t *Table) Usage(limits rules.KeyLimits) Usage {
	u := Usage{Keys: len(t.pageOf)}
	for name, bytes := range t.shares { //maporder: ties are broken by name
		if bytes > u.Share.Used || (bytes == u.Share.Used && name < u.Fullest) {
			u.Fullest = name
			u.Share.Used = bytes
		}
	}

	u.Share.Most = max(t.limit(u.Fullest, limits.WithDefaults().Memory), 1) // A limit of 0 would read as none.
	return u
}
