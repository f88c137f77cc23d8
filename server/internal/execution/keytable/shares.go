package keytable

import (
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Four fifths of the memory are a pool for all names. The rest is a reserve for names that hold very little and find
// no room in the pool. Each organisation has an equal part of the reserve, however many names it has, so it can lock
// out nobody's quiet clients but its own. If clients do not sign, there is only one name, and it gets all the memory.

// overhead is what a key is charged beyond its entry in a page, in bytes. It pays for the indexes, and for a part of
// the page's own system entry.
const overhead = 56

// chargeFor returns the charge for an encoded entry, in bytes.
func chargeFor(encoded []byte) int { return len(encoded) + overhead }

// mostCharge returns the highest possible charge for a key of a client, in bytes, without the beginning of a result.
func mostCharge(client string) int {
	const numbers = 2*binary.MaxVarintLen64 + 2 // These are the batch, the request's number and two lengths.
	return len(id{}) + len(idempotency.OpDigest{}) + numbers + len(client) + idempotency.MaxKept + overhead
}

// A source is the part of the memory that pays for a key.
type source uint8

const (
	nowhere source = iota
	fromPool
	fromReserve
)

// A reserve counts the bytes that are drawn from the reserve.
type reserve struct {
	total int
	used  map[string]int // used holds the bytes of each organisation, and under "" those of the names without one.
}

func (r *reserve) add(organisation string, bytes int) {
	r.total += bytes
	r.used[organisation] += bytes
	if r.used[organisation] == 0 {
		delete(r.used, organisation)
	}
}

func (t *Table) reserveBytes() int { return t.settings.Memory / 5 }

// roomInPool returns how many more bytes an account may draw from the pool, which may be negative. It may have nine
// tenths of what the others leave. A lone name thus gets most of the pool, and busy names tend towards equal shares.
func (t *Table) roomInPool(a *account) int {
	if !t.settings.Signed {
		return t.settings.Memory - t.bytes
	}

	own := a.bytes - a.reserved
	others := t.bytes - t.reserve.total - own
	left := max(t.settings.Memory-t.reserveBytes()-others, 0)
	return left - left/10 - own
}

// isShortOfRoom reports whether so little is free that some name may be refused.
func (t *Table) isShortOfRoom() bool {
	const margin = 512 // No key is charged more bytes.
	if !t.settings.Signed {
		return t.settings.Memory-t.bytes < margin
	}

	pool := t.settings.Memory - t.reserveBytes()
	return pool-(t.bytes-t.reserve.total) < pool/10+margin
}

// leastTiny is the number of bytes up to which a name counts as tiny, however small the memory is.
const leastTiny = 2 << 10

// roomInReserve returns how many more bytes an account may draw from the reserve, which may be negative.
//
// Half of an organisation's part is open to all its names that hold less than that. The other half is kept for the
// tiny ones, so that a few busy names cannot lock out the quiet ones of their own organisation either.
func (t *Table) roomInReserve(a *account) int {
	if !t.settings.Signed {
		return -a.bytes
	}

	part := t.reserveBytes() / (t.host.Organisations() + 1) // The names without an organisation get a part too.
	tiny := max(part/16, leastTiny)
	if room := max(part/2, tiny) - a.bytes; room <= 0 { // This spares the busy names the search for their organisation.
		return room
	}

	// The account takes what it has drawn along to a new organisation.
	organisation := t.host.OrganisationOf(a.name)
	used := t.reserve.used[organisation]
	if organisation != a.organisation {
		used += a.reserved
	}

	inFirstHalf := part/2 - max(a.bytes, used)
	ifTiny := min(tiny-a.bytes, part-used)

	// The parts add up to more than the reserve for a while after an organisation has joined or left.
	return min(max(inFirstHalf, ifTiny), t.reserveBytes()-t.reserve.total)
}

// sourceFor returns the part of the memory that has room for another key of an account.
func (t *Table) sourceFor(a *account, charge int) source {
	switch {
	case charge <= t.roomInPool(a):
		return fromPool
	case charge <= t.roomInReserve(a):
		return fromReserve
	}
	return nowhere
}

// shareOf returns the number of bytes that the other names leave to an account.
func (t *Table) shareOf(a *account) int {
	if t.isVersion7() {
		return t.limit7(a.bytes)
	}
	return max(a.bytes+max(t.roomInPool(a), t.roomInReserve(a)), 0)
}

// draw charges an account for a new key.
func (t *Table) draw(a *account, from source, bytes int) {
	t.charge(a, bytes)
	if from == fromReserve {
		t.setReserved(a, t.host.OrganisationOf(a.name), a.reserved+bytes)
	}
}

// refund returns what draw has charged in excess.
func (t *Table) refund(a *account, from source, bytes int) {
	t.charge(a, -bytes)
	if from == fromReserve {
		t.release(a, bytes)
	}
}

// release pays the reserve back out of bytes that an account has freed. The reserve comes first, because it is scarce.
func (t *Table) release(a *account, freed int) {
	t.setReserved(a, a.organisation, max(a.reserved-freed, 0))
}

func (t *Table) setReserved(a *account, organisation string, bytes int) {
	t.reserve.add(a.organisation, -a.reserved)
	t.reserve.add(organisation, bytes)
	a.organisation = organisation
	a.reserved = bytes
}

// Rename lets what is drawn from the reserve follow the organisations to their new names, so that a new name gains
// nothing. It may also be called between batches.
func (t *Table) Rename(renamed map[string]string) {
	if len(renamed) == 0 || t.reserve.total == 0 {
		return
	}

	for _, a := range t.accounts { //maporder: each account is changed on its own
		organisation, ok := renamed[a.organisation]
		if !ok || a.reserved == 0 {
			continue
		}
		if organisation == rules.Nobody {
			organisation = ""
		}

		t.setReserved(a, organisation, a.reserved)
		if a.slot != 0 { // Otherwise the account is new, and Commit stores it.
			t.store(a)
		}
	}
}
