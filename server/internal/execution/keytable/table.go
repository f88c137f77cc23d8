// Package keytable remembers which request has executed the operation of each idempotency key (docs/internals/keys.md).
//
// The table is replicated state, so nothing that it stores or decides may change without a new version of the rules.
// Each name has an account with a queue of pages, oldest first, and each page holds some keys of one batch. Accounts
// and pages are system entries in the application's tree, so checkpoints, transfers and backups carry them. A system
// entry is named after its place, and not after a key or a name, because a caller could otherwise aim all its keys at
// one bucket of the tree. The indexes are local, and [Load] rebuilds them.
//
// For each batch, the engine calls [Table.Begin], then [Table.Admit] for every attempt, and finally [Table.Commit].
//
// # Files
//
//	table.go            the verdict on an attempt
//	account.go          a name's queue of pages
//	stored.go           how accounts and pages are stored
//	expiry.go           retentions, and when keys are forgotten
//	agenda.go           finding the accounts that have something to forget or to remove
//	shares.go           how the names share the memory
//	usage.go            how full the table is, and who is about to run out of room
//	frozen_version7.go  the one queue that all names share under version 7, and what becomes of it
package keytable

import (
	"crypto/sha256"
	"time"

	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// A Host stores a table, and tells it what the replicas have agreed on.
type Host interface {
	Mark(key []byte) ([]byte, bool)
	ForceMark(key, value []byte)
	DeleteMark(key []byte)

	// Settings returns the settings of the current batch, or between batches those of the next.
	Settings() Settings

	// Organisations returns the number of organisations.
	Organisations() int
	// OrganisationOf returns the organisation of a scope, or "" if it belongs to none of them.
	OrganisationOf(name string) string
}

// Settings are the agreed values that concern the table.
type Settings struct {
	rules.KeyLimits
	Version uint64 // Version is the version of the rules.
	Signed  bool   // Signed is set if clients have keys, and so have names that share the memory.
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
	host     Host
	settings Settings

	head     head
	saved    head // saved is the head as it is in its system entry.
	accounts map[string]*account
	common   commonQueue

	pageOf  map[id]pageRef // pageOf holds the latest page of each key.
	bytes   int            // bytes is the total charge for the keys that have not been forgotten.
	reserve reserve
	agendas agendas

	// These fields describe the batch that is being executed.
	n       uint64
	timeUS  int64
	adding  map[id]*idempotency.Record
	changed []*account // changed lists the accounts that Commit has to store.
}

// Load returns the table that a host stores, which is empty if it stores none.
func Load(host Host) *Table {
	t := &Table{
		host: host, accounts: map[string]*account{}, pageOf: map[id]pageRef{},
		reserve: reserve{used: map[string]int{}}, agendas: newAgendas(), adding: map[id]*idempotency.Record{},
	}
	t.readSettings()
	t.head = readHead(host)
	t.saved = t.head

	// The common queue is the older one, so it comes first.
	t.loadCommon()
	for slot := uint64(1); slot <= t.head.accounts; slot++ {
		if !t.loadAccount(slot) {
			break // No replica writes such a table, but a backup could claim any number of accounts.
		}
	}
	return t
}

func (t *Table) readSettings() {
	t.settings = t.host.Settings()
	t.settings.KeyLimits = t.settings.WithDefaults()
}

// isVersion7 reports whether the rules in force predate the accounts.
func (t *Table) isVersion7() bool { return t.settings.Version < rules.RetentionsSince }

// A Batch describes the batch that is about to be executed.
type Batch struct {
	N          uint64
	TimeUS     int64 // TimeUS is its agreed time.
	PreviousUS int64 // PreviousUS is the agreed time before it.
	Requests   int   // Requests is the number of its requests.
}

// Begin starts a batch, and forgets old keys.
func (t *Table) Begin(b Batch) {
	t.n = b.N
	t.timeUS = b.TimeUS
	t.readSettings()
	if t.isVersion7() {
		t.begin7(b.Requests)
		return
	}

	t.noteGap(b.PreviousUS)
	t.expire(max(minVisits, b.Requests))
	t.sweep(max(minSweep, b.Requests))
}

// An Attempt is a request with an idempotency key, whose number is unused.
type Attempt struct {
	Request *request.Request
	Client  string
	Signer  []byte // Signer is nil unless clients have keys.
}

// Admit decides on an attempt. If its operation is to be executed, the verdict's code is 0, and the caller must give
// the verdict's record its result before it encodes any later verdict or calls Commit.
func (t *Table) Admit(x Attempt) idempotency.Verdict {
	header := idempotency.HeaderOf(x.Request)
	scope := idempotency.Scope(x.Client, x.Signer)
	key := idOf(scope, header.Key)
	op := idempotency.DigestOfOp(x.Request.Op)

	if record := t.adding[key]; record != nil {
		return record.Verdict(op)
	}
	if t.isVersion7() {
		return t.admit7(x, key, op)
	}
	if record, _ := t.find(scope, key); record != nil {
		return record.Verdict(op)
	}

	// The result is not known yet, so the key is charged the most that it can take, and Commit corrects that.
	a := t.account(scope)
	charge := mostCharge(x.Client) + idempotency.MaxBeginning
	from := t.sourceFor(a, charge)
	if from == nowhere { // The account need not wait for its turn to forget what is due.
		t.visit(a)
		from = t.sourceFor(a, charge)
	}

	// An attempt that predates the expiry of any key may be a repeat of that key, which a faulty replica has held back.
	// One that names a future batch could be held back until it looks new.
	if header.Since < t.floorOf(a) || header.Since >= t.n {
		return idempotency.Verdict{Code: idempotency.Stale}
	}
	if from == nowhere {
		return idempotency.Verdict{Code: idempotency.Full, Shortage: t.shortage(a, t.timeUS)}
	}

	record := t.newRecord(x, key, op)
	a.added = append(a.added, newEntry{entry: entry{id: key, record: record}, charge: charge, from: from})
	t.draw(a, from, charge)
	t.touch(a)
	return idempotency.Verdict{First: record}
}

// newRecord returns the record of an attempt that is executed, which later attempts of the batch then find.
func (t *Table) newRecord(x Attempt, key id, op idempotency.OpDigest) *idempotency.Record {
	record := &idempotency.Record{
		Op: op, Client: x.Client, Result: request.Result{N: t.n, Number: x.Request.Number, Status: request.StatusOK},
	}
	t.adding[key] = record
	return record
}

// touch makes Commit store an account.
func (t *Table) touch(a *account) {
	if !a.changed {
		a.changed = true
		t.changed = append(t.changed, a)
	}
}

// Commit stores what the batch has changed.
func (t *Table) Commit() {
	for _, a := range t.changed {
		if a.slot == 0 {
			t.head.accounts++
			a.slot = t.head.accounts
		}

		t.writePages(a)
		t.store(a)
		t.schedule(a)
		a.changed = false
	}
	t.changed = t.changed[:0]

	t.commitCommon()
	clear(t.adding)

	if t.head != t.saved {
		t.host.ForceMark(headKey, t.head.bytes())
		t.saved = t.head
	}
}

// Find returns the record of a key, or nil if the key is unknown. The record is valid until the state changes.
func (t *Table) Find(scope string, key idempotency.Digest) *idempotency.Record {
	record, _ := t.find(scope, idOf(scope, key))
	return record
}

// find returns the record of a key that has not been forgotten, and the time of its batch.
func (t *Table) find(scope string, key id) (record *idempotency.Record, createdUS int64) {
	ref, ok := t.pageOf[key]
	if !ok {
		return nil, 0
	}
	if ref.isCommon() {
		return t.findCommon(ref, key)
	}

	a := t.accounts[scope]
	if a == nil {
		return nil, 0
	}

	p, _ := t.page(ownPageKey(a.slot, ref.serialFrom(a.first)))
	if p.createdUS <= a.cutoffUS { // The page is only waiting to be swept.
		return nil, 0
	}
	return p.find(key), p.createdUS
}

// agoUS returns the agreed time at d before the batch.
func (t *Table) agoUS(d time.Duration) int64 { return t.timeUS - d.Microseconds() }
