package keytable

import (
	"encoding/binary"
	"iter"
	"slices"
	"time"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

// pageKeys is the maximum number of keys in a page. A look-up reads through one page.
const pageKeys = 16

// headKey names the system entry that holds the head. An account adds its slot to that, and a page also its serial
// number.
var headKey = []byte("Q")

func accountKey(slot uint64) []byte { return crypto.AppendU64(slices.Clip(headKey), slot) }

func ownPageKey(slot, serial uint64) []byte { return crypto.AppendU64(accountKey(slot), serial) }

// A head holds what belongs to no account.
type head struct {
	accounts  uint64 // accounts is the number of stored accounts, whose slots begin at 1.
	resumedUS int64  // resumedUS is the time of the first batch after the latest gap.
}

func (h *head) bytes() []byte { return appendNumbers(nil, h.accounts, uint64(h.resumedUS)) }

func readHead(host Host) head {
	b, _ := host.Mark(headKey) // A missing system entry reads as zeros.
	r := crypto.NewReader(b)
	return head{accounts: r.U64(), resumedUS: int64(r.U64())}
}

func appendNumbers(b []byte, numbers ...uint64) []byte {
	for _, x := range numbers {
		b = crypto.AppendU64(b, x)
	}
	return b
}

// store writes an account's system entry.
func (t *Table) store(a *account) {
	b := crypto.AppendString(make([]byte, 0, 256), a.name)
	b = appendNumbers(b, a.first, a.next)
	b = appendNumbers(b, uint64(a.retention/time.Second), a.changes, uint64(a.shortenedUS))
	b = appendNumbers(b, uint64(a.cutoffUS), a.floor)

	n := &a.notice
	b = appendNumbers(b, n.batch, uint64(n.givenUS), uint64(n.cutoffUS), uint64(n.dueUS), n.extensions)

	b = appendNumbers(b, uint64(a.reserved))
	t.host.ForceMark(accountKey(a.slot), crypto.AppendString(b, a.organisation))
}

// loadAccount reads an account with its pages, and reports whether it exists.
func (t *Table) loadAccount(slot uint64) bool {
	b, ok := t.host.Mark(accountKey(slot))
	if !ok {
		return false
	}

	r := crypto.NewReader(b)
	a := t.account(string(r.Bytes()))
	a.slot = slot
	a.ledger = ledger{
		first: r.U64(), next: r.U64(),
		retention: time.Duration(r.U64()) * time.Second, changes: r.U64(), shortenedUS: int64(r.U64()),
		cutoffUS: int64(r.U64()), floor: r.U64(),
		notice: notice{
			batch: r.U64(), givenUS: int64(r.U64()), cutoffUS: int64(r.U64()), dueUS: int64(r.U64()), extensions: r.U64(),
		},
		reserved: int(r.U64()), organisation: string(r.Bytes()),
	}
	t.reserve.add(a.organisation, a.reserved)

	for serial := a.first; serial < a.next; serial++ {
		p, ok := t.page(ownPageKey(slot, serial))
		if !ok {
			break // No replica writes such an account, but a backup could claim any number of pages.
		}

		bytes := 0
		for e, encoded := range p.entries() {
			t.pageOf[e.id] = ownRef(serial)
			bytes += chargeFor(encoded)
		}
		a.push(bytes)
		t.charge(a, bytes)
	}

	t.uncharge(a)
	t.schedule(a)
	return true
}

// A pageRef locates a page in as little memory as the index can afford. It holds the low bits of the page's serial
// number, which tell apart more pages than the largest memory holds, and a bit that is set for a common page.
type pageRef uint32

const commonBit pageRef = 1 << 31

func ownRef(serial uint64) pageRef    { return pageRef(serial) &^ commonBit }
func commonRef(serial uint64) pageRef { return pageRef(serial) | commonBit }

func (r pageRef) isCommon() bool { return r&commonBit != 0 }

// serialFrom returns the page's serial number, given that of the first page of its queue.
func (r pageRef) serialFrom(first uint64) uint64 {
	return first + uint64((r-pageRef(first))&^commonBit)
}

// unindex removes a key from the index, unless it has been used again since it was stored in the given page.
func (t *Table) unindex(key id, ref pageRef) {
	if t.pageOf[key] == ref {
		delete(t.pageOf, key)
	}
}

// An entry is one key of a page.
type entry struct {
	id     id
	record *idempotency.Record
}

func (e entry) append(b []byte) []byte { return e.record.Append(append(b, e.id[:]...)) }

// A newEntry is a key of the current batch, with what it has been charged in advance.
type newEntry struct {
	entry
	charge int
	from   source
}

// A page is the value of a system entry: the agreed time of a batch, followed by entries. It is valid until a system
// entry changes.
type page struct {
	createdUS int64
	encoded   []byte
}

// beginPage returns the encoding of an empty page, in the given buffer.
func beginPage(buffer []byte, createdUS int64) []byte {
	return crypto.AppendU64(buffer[:0], uint64(createdUS))
}

func (t *Table) page(key []byte) (p page, ok bool) {
	b, _ := t.host.Mark(key)
	if len(b) < 8 {
		return page{}, false
	}
	return page{createdUS: int64(binary.BigEndian.Uint64(b)), encoded: b[8:]}, true
}

// entries yields each entry with its encoding.
func (p page) entries() iter.Seq2[entry, []byte] {
	return func(yield func(entry, []byte) bool) {
		for b := p.encoded; len(b) > len(id{}); {
			record, rest := idempotency.CutRecord(b[len(id{}):])
			if record == nil || !yield(entry{id: id(b), record: record}, b[:len(b)-len(rest)]) {
				return
			}
			b = rest
		}
	}
}

// find returns the record of a key, or nil if the page does not have it.
func (p page) find(key id) *idempotency.Record {
	for e := range p.entries() {
		if e.id == key {
			return e.record
		}
	}
	return nil
}

// writePages moves the keys that the batch has added to an account into new pages at the end of its queue.
func (t *Table) writePages(a *account) {
	var buffer []byte
	for keys := range slices.Chunk(a.added, pageKeys) {
		buffer = t.writePage(a, keys, buffer)
	}
	a.added = nil
}

// writePage appends one page to an account's queue, and indexes its keys. It encodes the page in buffer, which it
// returns for reuse.
func (t *Table) writePage(a *account, keys []newEntry, buffer []byte) []byte {
	encoded := beginPage(buffer, t.timeUS)
	pageCharge := 0
	for _, e := range keys {
		start := len(encoded)
		encoded = e.append(encoded)
		t.pageOf[e.id] = ownRef(a.next)

		// The key was charged before its result was known, and therefore for the longest record.
		charge := chargeFor(encoded[start:])
		t.refund(a, e.from, e.charge-charge)
		pageCharge += charge
	}

	t.host.ForceMark(ownPageKey(a.slot, a.next), encoded)
	a.push(pageCharge)
	a.next++
	return encoded
}

// removeFirstPage removes the first page from an account's queue, and returns the number of its keys.
func (t *Table) removeFirstPage(a *account) (keys int) {
	if len(a.common) > 0 {
		keys = t.leaveCommonPage(a)
	} else {
		key := a.pageKeyAt(0)
		p, _ := t.page(key)
		for e := range p.entries() {
			t.unindex(e.id, ownRef(a.first))
			keys++
		}
		t.host.DeleteMark(key)
	}

	a.pop()
	return keys
}
