package keytable

import (
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Under version 7 of the rules, the keys of all names form one common queue, with one retention and one floor. Nothing
// else is stored, but the accounts already list the common pages in which they have keys. Raising the version therefore
// takes no work. The common pages stay where they are, and each account removes its keys from them as they expire.

// commonHeadKey names the system entry that holds the head of the common queue. The pages add their serial numbers to
// it.
var commonHeadKey = []byte("K")

func commonPageKey(serial uint64) []byte { return crypto.AppendU64(slices.Clip(commonHeadKey), serial) }

// maxCommonPages is more pages than the largest memory holds.
const maxCommonPages = rules.MaxKeyMemory / overhead

// A commonQueue is the queue of version 7.
type commonQueue struct {
	head  commonHead
	saved commonHead // saved is the head as it is in its system entry.
	pages int        // pages is the number of pages that are left.
	added []entry
}

// A commonHead says which pages exist, and which of them have expired.
type commonHead struct {
	first, next uint64 // The serial numbers of the pages are in [first, next).

	cutoffUS int64  // The pages up to this time have expired.
	floor    uint64 // Attempts that predate this batch cannot add a key.

	nextCutoffUS int64
	nextFloor    uint64
	notedUS      int64 // notedUS is the time of the batch nextFloor.
}

func (h *commonHead) bytes() []byte {
	return appendNumbers(nil,
		h.first, h.next, uint64(h.cutoffUS), h.floor, uint64(h.nextCutoffUS), h.nextFloor, uint64(h.notedUS))
}

func (t *Table) loadCommon() {
	b, _ := t.host.Mark(commonHeadKey) // A missing system entry reads as zeros.
	r := crypto.NewReader(b)
	h := commonHead{
		first: r.U64(), next: r.U64(), cutoffUS: int64(r.U64()), floor: r.U64(),
		nextCutoffUS: int64(r.U64()), nextFloor: r.U64(), notedUS: int64(r.U64()),
	}
	t.common = commonQueue{head: h, saved: h}

	// No replica writes an endless queue, but a backup could claim one. Only stored accounts leave holes in it.
	for serial := h.first; serial < h.next && serial-h.first < maxCommonPages; serial++ {
		if p, ok := t.page(commonPageKey(serial)); ok {
			t.indexCommon(serial, p)
		} else if t.head.accounts == 0 {
			break
		}
	}
}

// payer returns the name that is charged for the common keys of a client id. That is their scope, except for the id
// that the administrators share.
func (t *Table) payer(client string) string {
	if !t.settings.Signed {
		return ""
	}
	return request.OwnerOf(client)
}

// indexCommon appends a common page to the queues of the accounts that have keys in it, and charges them.
func (t *Table) indexCommon(serial uint64, p page) {
	t.common.pages++
	for e, encoded := range p.entries() {
		a := t.account(t.payer(e.record.Client))
		if len(a.common) == 0 || a.common[len(a.common)-1] != serial {
			a.common = append(a.common, serial)
			a.push(0)
			if len(a.common) == 1 {
				t.schedule(a)
			}
		}

		a.ends[len(a.ends)-1] += chargeFor(encoded)
		t.charge(a, chargeFor(encoded))
		t.pageOf[e.id] = commonRef(serial)
	}
}

// findCommon is the part of find for a key in a common page.
func (t *Table) findCommon(ref pageRef, key id) (record *idempotency.Record, createdUS int64) {
	h := &t.common.head
	p, _ := t.page(commonPageKey(ref.serialFrom(h.first)))
	record = p.find(key)

	// The key may only be waiting to be swept.
	if record == nil || p.createdUS <= max(h.cutoffUS, t.account(t.payer(record.Client)).cutoffUS) {
		return nil, 0
	}
	return record, p.createdUS
}

// leaveCommonPage removes an account's keys from the first page of its queue, and returns their number.
func (t *Table) leaveCommonPage(a *account) (keys int) {
	key := a.pageKeyAt(0)
	p, _ := t.page(key)
	empty := beginPage(nil, p.createdUS)

	others := empty
	for e, encoded := range p.entries() {
		if t.payer(e.record.Client) == a.name {
			t.unindex(e.id, commonRef(a.common[0]))
			keys++
		} else {
			others = append(others, encoded...)
		}
	}
	if len(others) > len(empty) {
		t.host.ForceMark(key, others)
		return keys
	}

	t.host.DeleteMark(key)
	t.common.pages--
	if t.common.pages == 0 { // Load need not look for the pages any more.
		t.common.head.first = t.common.head.next
	}
	return keys
}

// commitCommon appends the keys that the batch has added under version 7, and stores the head if it has changed.
func (t *Table) commitCommon() {
	q := &t.common
	var b []byte
	for some := range slices.Chunk(q.added, pageKeys) {
		b = beginPage(b, t.timeUS)
		start := len(b)
		for _, e := range some {
			b = e.append(b)
			t.charge(t.account(t.payer(e.record.Client)), -mostCharge(e.record.Client))
		}

		t.host.ForceMark(commonPageKey(q.head.next), b)
		t.indexCommon(q.head.next, page{createdUS: t.timeUS, encoded: b[start:]})
		q.head.next++
	}
	q.added = nil

	if q.head != q.saved {
		t.host.ForceMark(commonHeadKey, q.head.bytes())
		q.saved = q.head
	}
}

// The rest of this file runs only under version 7.

func (t *Table) begin7(requests int) {
	if h := &t.common.head; h.first != h.next {
		t.expire7()
		t.sweep7(max(minSweep, requests))
	}
}

func (t *Table) admit7(x Attempt, key id, op idempotency.OpDigest) idempotency.Verdict {
	record, createdUS := t.find("", key)
	if record != nil && !t.overdue7(createdUS) {
		return record.Verdict(op)
	}

	used := 0
	if a := t.accounts[t.payer(x.Client)]; a != nil {
		used = a.bytes
	}

	// Keys expire only as batches go by, so an idle cluster keeps them for too long. That must not show.
	fits := used+mostCharge(x.Client) <= t.limit7(used)
	if record != nil || !fits {
		t.catchUp7()
	}

	if since := idempotency.HeaderOf(x.Request).Since; since < t.common.head.floor || since >= t.n {
		return idempotency.Verdict{Code: idempotency.Stale}
	}
	if !fits {
		return idempotency.Verdict{Code: idempotency.Full}
	}

	record = t.newRecord(x, key, op)
	t.common.added = append(t.common.added, entry{id: key, record: record})
	t.charge(t.account(t.payer(x.Client)), mostCharge(x.Client))
	return idempotency.Verdict{First: record}
}

// limit7 returns the number of bytes that a name may use, given what it uses: four fifths of what the others leave.
func (t *Table) limit7(used int) int {
	if !t.settings.Signed {
		return t.settings.Memory
	}

	left := max(t.settings.Memory-(t.bytes-used), 0)
	return left - left/5
}

// expire7 raises the floor and notes the next one, once in each grace period.
func (t *Table) expire7() {
	h := &t.common.head
	grace := t.settings.Grace()
	if h.notedUS > t.agoUS(grace) {
		return
	}

	// The retention may have been lengthened since the floor was noted.
	t.forget7(min(h.nextCutoffUS, t.agoUS(t.settings.Retention+grace)), h.nextFloor)

	h.nextFloor = t.n
	h.nextCutoffUS = t.agoUS(t.settings.Retention)
	h.notedUS = t.timeUS
}

// overdue7 reports whether a cluster that orders batches all the time would have forgotten a key by now.
func (t *Table) overdue7(createdUS int64) bool {
	return createdUS < t.agoUS(t.settings.Retention+2*t.settings.Grace())
}

// catchUp7 forgets the overdue keys at once. The attempts that are in flight then have to be made again.
func (t *Table) catchUp7() {
	h := &t.common.head
	oldest, ok := t.page(commonPageKey(h.first))

	// Sweeping may take several batches, and the floor must not move with each of them.
	if ok && t.overdue7(max(oldest.createdUS, h.cutoffUS)) {
		t.forget7(t.agoUS(t.settings.Retention+t.settings.Grace()), t.n)
	}
}

// forget7 lets the keys up to a time expire. They must all have outlived their retention by the batch floor.
func (t *Table) forget7(cutoffUS int64, floor uint64) {
	h := &t.common.head
	if oldest, ok := t.page(commonPageKey(h.first)); ok && oldest.createdUS <= cutoffUS && h.cutoffUS < cutoffUS {
		h.cutoffUS = cutoffUS
		h.floor = max(h.floor, floor)
	}
}

// sweep7 removes the pages that have expired, but begins no further one once it has removed the given number of keys.
func (t *Table) sweep7(keys int) {
	for h := &t.common.head; keys > 0; h.first++ {
		p, ok := t.page(commonPageKey(h.first))
		if !ok || p.createdUS > h.cutoffUS {
			return
		}

		for e, encoded := range p.entries() {
			a := t.account(t.payer(e.record.Client))
			if len(a.common) > 0 && a.common[0] == h.first {
				a.pop()
				t.schedule(a)
			}

			t.charge(a, -chargeFor(encoded))
			t.unindex(e.id, commonRef(h.first))
			keys--
		}
		t.host.DeleteMark(commonPageKey(h.first))
		t.common.pages--
	}
}
