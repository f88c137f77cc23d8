package keytable

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
)

// pageKeys is the maximum number of keys in a page. A look-up reads through one page.
const pageKeys = 16

// headKey names the mark that holds the head. The pages add their serial numbers to it.
var headKey = []byte("K")

func pageKey(serial uint64) []byte {
	return binary.BigEndian.AppendUint64(slices.Clip(headKey), serial)
}

// A head says which pages exist, and which of them have expired.
type head struct {
	first, next uint64 // The serial numbers of the pages are in [first, next).

	cutoffUS int64  // The pages up to this time have expired.
	floor    uint64 // Attempts that predate this batch cannot add a key.

	nextCutoffUS int64
	nextFloor    uint64
	notedUS      int64 // notedUS is the time of the batch nextFloor.
}

func (h *head) bytes() (b []byte) {
	for _, x := range []uint64{
		h.first, h.next, uint64(h.cutoffUS), h.floor, uint64(h.nextCutoffUS), h.nextFloor, uint64(h.notedUS),
	} {
		b = crypto.AppendU64(b, x)
	}
	return b
}

func readHead(marks Marks) head {
	b, _ := marks.Mark(headKey) // A missing mark reads as zeros.
	r := crypto.NewReader(b)
	return head{
		first: r.U64(), next: r.U64(), cutoffUS: int64(r.U64()), floor: r.U64(),
		nextCutoffUS: int64(r.U64()), nextFloor: r.U64(), notedUS: int64(r.U64()),
	}
}

// An entry is one key of a page.
type entry struct {
	id     id
	record *idempotency.Record
}

// A page is the value of a mark: the agreed time of a batch, followed by entries. It is valid until a mark changes.
type page struct {
	createdUS int64
	encoded   []byte
}

func (t *Table) page(serial uint64) (p page, ok bool) {
	b, _ := t.marks.Mark(pageKey(serial))
	if len(b) < 8 {
		return page{}, false
	}
	return page{createdUS: int64(binary.BigEndian.Uint64(b)), encoded: b[8:]}, true
}

// entries yields each entry with the size of its encoding.
func (p page) entries() iter.Seq2[entry, int] {
	return func(yield func(entry, int) bool) {
		for b := p.encoded; len(b) > len(id{}); {
			record, rest := idempotency.CutRecord(b[len(id{}):])
			if record == nil || !yield(entry{id: id(b), record: record}, len(b)-len(rest)) {
				return
			}
			b = rest
		}
	}
}

// writePages appends the keys of the current batch to the queue.
func (t *Table) writePages(added []entry) {
	var b []byte
	for some := range slices.Chunk(added, pageKeys) {
		b = binary.BigEndian.AppendUint64(b[:0], uint64(t.timeUS))
		for _, e := range some {
			start := len(b)
			b = e.record.Append(append(b, e.id[:]...))
			t.pageOf[e.id] = uint32(t.head.next)
			t.charge(e.record.Client, len(b)-start+overhead-mostCharge(e.record.Client))
		}

		t.marks.ForceMark(pageKey(t.head.next), b)
		t.head.next++
	}
}
