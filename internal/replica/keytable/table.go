// Package keytable remembers which request has executed the operation of each idempotency key (docs/internals/keys.md).
//
// The table is replicated state, so nothing that it stores or decides may change without a new version of the rules. It
// is a queue of pages, oldest first, each of which holds some keys of one batch. The pages are marks in the
// application's tree, so checkpoints, transfers and backups carry them. A mark is named after the page's place in the
// queue, and not after a key, because a caller could otherwise aim all its keys at one bucket of the tree. The index
// that finds a key's page is local, and [Load] rebuilds it.
//
// For each batch, the engine calls [Table.Begin], then [Table.Admit] for every attempt, and finally [Table.Commit].
package keytable

import (
	"crypto/sha256"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// Marks is where a table is stored.
type Marks interface {
	Mark(key []byte) ([]byte, bool)
	ForceMark(key, value []byte)
	DeleteMark(key []byte)
}

// An id stands for a key within its scope.
type id [16]byte

func idOf(scope string, key idempotency.Digest) id {
	var buf [len(key) + request.MaxClientName]byte
	sum := sha256.Sum256(append(append(buf[:0], key[:]...), scope...))
	return id(sum[:])
}

// A Table holds the keys. It is not safe for concurrent use.
type Table struct {
	marks  Marks
	signed bool // signed is set if clients have keys, and so have names that share the memory.

	head  head // head is the state apart from the pages.
	saved head // saved is the head as it is in its mark.

	pageOf map[id]uint32  // pageOf holds the low bits of the serial number of each key's latest page.
	bytes  int            // bytes is the total charge for all keys.
	shares map[string]int // shares holds the part of bytes that each name is charged.

	// These fields describe the batch that is being executed.
	n      uint64
	timeUS int64
	limits rules.KeyLimits
	added  []entry
	adding map[id]*idempotency.Record
}

// Load returns the table that is stored in marks, which is empty if none is.
func Load(marks Marks, signed bool) *Table {
	t := &Table{
		marks: marks, signed: signed,
		pageOf: map[id]uint32{}, shares: map[string]int{}, adding: map[id]*idempotency.Record{},
	}
	t.head = readHead(marks)
	t.saved = t.head

	for serial := t.head.first; serial < t.head.next; serial++ {
		p, ok := t.page(serial)
		if !ok {
			break // No replica writes such a table, but a backup could claim any number of pages.
		}

		for e, size := range p.entries() {
			t.pageOf[e.id] = uint32(serial)
			t.charge(e.record.Client, size+overhead)
		}
	}
	return t
}

// An Attempt is a request with an idempotency key, whose number is unused.
type Attempt struct {
	Request *request.Request
	Client  string
	Signer  []byte // Signer is nil unless clients have keys.
}

// Begin starts batch n, and forgets old keys. requests is the number of requests in the batch.
func (t *Table) Begin(n uint64, timeUS int64, limits rules.KeyLimits, requests int) {
	t.n = n
	t.timeUS = timeUS
	t.limits = limits.WithDefaults()
	if t.head.first == t.head.next {
		return
	}

	t.expire()
	t.sweep(max(minSweep, requests))
}

// Admit decides on an attempt. If its operation is to be executed, the verdict's code is 0, and the caller must give
// the verdict's record its result before it encodes any later verdict or calls Commit.
func (t *Table) Admit(a Attempt) idempotency.Verdict {
	header := idempotency.HeaderOf(a.Request)
	key := idOf(idempotency.Scope(a.Client, a.Signer), header.Key)
	op := idempotency.DigestOfOp(a.Request.Op)

	if record := t.adding[key]; record != nil {
		return record.Verdict(op)
	}
	record, createdUS := t.find(key)
	if record != nil && !t.overdue(createdUS) {
		return record.Verdict(op)
	}

	// Keys expire only as batches go by, so an idle cluster keeps them for too long. That must not show.
	fits := t.fits(a.Client)
	if record != nil || !fits {
		t.catchUp()
	}

	// An attempt that predates the expiry of any key may be a repeat of that key, which a faulty replica has held back.
	// One that names a future batch could be held back until it looks new.
	if header.Since < t.head.floor || header.Since >= t.n {
		return idempotency.Verdict{Code: idempotency.Stale}
	}
	if !fits {
		return idempotency.Verdict{Code: idempotency.Full}
	}

	record = &idempotency.Record{
		Op: op, Client: a.Client, Result: request.Result{N: t.n, Number: a.Request.Number, Status: request.StatusOK},
	}
	t.added = append(t.added, entry{id: key, record: record})
	t.adding[key] = record
	t.charge(a.Client, mostCharge(a.Client)) // The result is not known yet. Commit corrects the charge.
	return idempotency.Verdict{First: record}
}

// Commit stores what the batch has changed.
func (t *Table) Commit() {
	if len(t.added) > 0 {
		t.writePages(t.added)

		clear(t.added)
		t.added = t.added[:0]
		clear(t.adding)
	}

	if t.head != t.saved {
		t.marks.ForceMark(headKey, t.head.bytes())
		t.saved = t.head
	}
}

// Find returns the record of a key, or nil if the key is unknown. The record is valid until the state changes.
func (t *Table) Find(scope string, key idempotency.Digest) *idempotency.Record {
	record, _ := t.find(idOf(scope, key))
	return record
}

// find returns the record of a key that has not expired, and the time of its batch.
func (t *Table) find(key id) (record *idempotency.Record, createdUS int64) {
	low, ok := t.pageOf[key]
	if !ok {
		return nil, 0
	}

	p, _ := t.page(t.head.first + uint64(low-uint32(t.head.first)))
	if p.createdUS <= t.head.cutoffUS { // The page is only waiting to be swept.
		return nil, 0
	}
	for e := range p.entries() {
		if e.id == key {
			return e.record, p.createdUS
		}
	}
	return nil, 0
}

// agoUS returns the agreed time at d before the batch.
func (t *Table) agoUS(d time.Duration) int64 { return t.timeUS - d.Microseconds() }
