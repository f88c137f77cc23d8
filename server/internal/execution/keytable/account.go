package keytable

import (
	"sort"
	"time"
)

// An account holds the keys of one name. Once it has been stored, it stays for ever, because its floor must outlast
// its keys and its grant. The client table bounds the number of names.
//
// Its queue begins with the common pages in which it has keys from version 7, and continues with pages of its own.
type account struct {
	ledger
	name string
	slot uint64 // slot names the account's system entries. It is 0 until the account has been stored.

	common []uint64 // common holds the serial numbers of the common pages in the queue.

	// The charges for the pages are kept as running totals, so that the charge for any run of pages is one subtraction.
	ends  []int // ends holds the total up to and including each page of the queue.
	start int   // start is the total before the first page.

	forgotten int // forgotten is the number of pages at the front that are only waiting to be swept.
	bytes     int // bytes is the charge for the other pages, and for the keys that the batch is adding.

	added   []newEntry
	changed bool            // changed is set while the account is listed in Table.changed.
	places  [numAgendas]int // places holds the account's index in each agenda plus one, or 0.
}

// A ledger is the part of an account that is stored.
type ledger struct {
	first, next uint64 // The serial numbers of the account's own pages are in [first, next).

	retention   time.Duration // retention is 0 if the name has the cluster's.
	changes     uint64        // changes counts how often the retention has been set.
	shortenedUS int64         // shortenedUS is the time at which that last made it shorter.

	cutoffUS int64  // The pages up to this time have been forgotten.
	floor    uint64 // Attempts that predate this batch cannot add a key.
	notice   notice

	reserved     int    // reserved is the part of the charge that is drawn from the reserve.
	organisation string // organisation is the one whose part of the reserve that is.
}

// account returns the account of a name. A new one behaves as if it had always been there, and is stored only once it
// has changed.
func (t *Table) account(name string) *account {
	a := t.accounts[name]
	if a == nil {
		a = &account{name: name}
		t.accounts[name] = a
	}
	return a
}

// holdsKeys reports whether the queue has a page that has not been forgotten.
func (a *account) holdsKeys() bool { return a.forgotten < len(a.ends) }

// totalBefore returns the running total of the charges before page i of the queue, which may be its length.
func (a *account) totalBefore(i int) int {
	if i == 0 {
		return a.start
	}
	return a.ends[i-1]
}

// bytesFrom returns the charge for the pages from i on.
func (a *account) bytesFrom(i int) int { return a.totalBefore(len(a.ends)) - a.totalBefore(i) }

// push adds a page with the given charge to the running totals.
func (a *account) push(bytes int) { a.ends = append(a.ends, a.totalBefore(len(a.ends))+bytes) }

// pop removes the first page from the queue.
func (a *account) pop() {
	a.start = a.ends[0]
	a.ends = rest(a.ends)
	if len(a.common) > 0 {
		a.common = rest(a.common)
	} else {
		a.first++
	}
}

// rest returns a list without its first element. An empty list lets go of its array, which may be large.
func rest[T any](list []T) []T {
	if len(list) == 1 {
		return nil
	}
	return list[1:]
}

// pageKeyAt returns the key of the system entry of page i of the queue.
func (a *account) pageKeyAt(i int) []byte {
	if i < len(a.common) {
		return commonPageKey(a.common[i])
	}
	return ownPageKey(a.slot, a.first+uint64(i-len(a.common)))
}

// createdUS returns the time of page i of an account's queue.
func (t *Table) createdUS(a *account, i int) int64 {
	p, _ := t.page(a.pageKeyAt(i))
	return p.createdUS
}

// pagesUpTo returns the number of pages in an account's queue that were created at or before a time.
func (t *Table) pagesUpTo(a *account, timeUS int64) int {
	return sort.Search(len(a.ends), func(i int) bool { return t.createdUS(a, i) > timeUS })
}

// charge changes the number of bytes that an account is charged.
func (t *Table) charge(a *account, bytes int) {
	a.bytes += bytes
	t.bytes += bytes
}

// uncharge marks the pages up to an account's cutoff as forgotten, and returns the bytes that this frees. The room is
// available at once, because each batch sweeps at least as many keys as it can add.
func (t *Table) uncharge(a *account) (freed int) {
	forgotten := t.pagesUpTo(a, a.cutoffUS)
	freed = a.bytesFrom(a.forgotten) - a.bytesFrom(forgotten)
	a.forgotten = forgotten
	t.charge(a, -freed)
	return freed
}
