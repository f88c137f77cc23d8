package etcd

import (
	"cmp"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

type lease struct {
	id int64
	// ttl is the granted time to live, in seconds.
	ttl int64
	// deadlineUS is when the lease expires, on the lease clock.
	deadlineUS int64
	// owner is the name that granted the lease. It is empty if there were no spaces at the time.
	owner string
	// checkedIn is the serial number of the last operation whose caller was found to be a writer of all the keys.
	checkedIn uint64
	// renewedIn is the last batch that granted or renewed the lease, and keysChangedIn the last that attached or detached
	// a key. They are not replicated, and are 0 for batches before the last call of Restored.
	renewedIn, keysChangedIn uint64

	leaseKeys
}

// An expiry orders leases by their deadlines, and then by their ids.
type expiry struct{ deadlineUS, id int64 }

func (l *lease) expiry() expiry { return expiry{deadlineUS: l.deadlineUS, id: l.id} }

// leases is the cache of all leases.
type leases struct {
	byID     *btreemap.BTreeMap[uint64, *lease]
	byExpiry *btreemap.BTreeMap[expiry, *lease]
	owned    map[string]int // the number of leases of each owner

	// endingBytes holds the size of the leases whose owners have each ending.
	endingBytes map[string]int

	// batch is the batch that is being executed. renewedIn is the last one that granted or renewed any lease, and
	// removedIn the last that removed one.
	batch, renewedIn, removedIn uint64
}

func newLeases() leases {
	const degree = 16
	return leases{
		owned:       make(map[string]int),
		endingBytes: make(map[string]int),
		byID:        btreemap.New[uint64, *lease](degree, cmp.Compare[uint64]),
		byExpiry: btreemap.New[expiry, *lease](degree, func(a, b expiry) int {
			return cmp.Or(cmp.Compare(a.deadlineUS, b.deadlineUS), cmp.Compare(a.id, b.id))
		}),
	}
}

// get returns the lease with the given id, or nil.
func (ls *leases) get(id int64) *lease {
	if id == 0 {
		return nil
	}
	_, l, _ := ls.byID.Get(uint64(id))
	return l
}

// next returns the lease that expires first, or nil.
func (ls *leases) next() *lease {
	_, l, _ := ls.byExpiry.Min()
	return l
}

func (ls *leases) add(l *lease) {
	l.renewedIn = ls.batch
	ls.renewedIn = ls.batch
	ls.count(l.owner, 1)
	ls.byID.ReplaceOrInsert(uint64(l.id), l)
	ls.byExpiry.ReplaceOrInsert(l.expiry(), l)
}

func (ls *leases) remove(l *lease) {
	ls.removedIn = ls.batch
	ls.count(l.owner, -1)
	ls.byID.Delete(uint64(l.id))
	ls.byExpiry.Delete(l.expiry())
}

// count records that an owner has n more leases.
func (ls *leases) count(owner string, n int) {
	add := func(sums map[string]int, key string, n int) {
		sums[key] += n
		if sums[key] == 0 {
			delete(sums, key)
		}
	}
	add(ls.owned, owner, n)
	add(ls.endingBytes, rules.EndingOf(owner), n*leaseSize(owner))
}

func (ls *leases) renew(l *lease, deadlineUS int64) {
	ls.byExpiry.Delete(l.expiry())
	l.deadlineUS = deadlineUS
	l.renewedIn = ls.batch
	ls.renewedIn = ls.batch
	ls.byExpiry.ReplaceOrInsert(l.expiry(), l)
}

// checkRoom returns an error if the changes would make a lease too large to revoke. A revocation must fit into the work
// budget of one batch, and into the space that is reserved for deletions when the state has the given limit. Keys that
// the changes detach from a lease are not subtracted. Version 3 of the rules has no such limit.
func (ls *leases) checkRoom(changes []change, limit int) op.Error {
	type size struct{ keys, keyBytes int }
	added := make(map[int64]size)
	for i := range changes {
		c := &changes[i]
		if c.Lease == 0 || c.Lease == c.oldLease {
			continue
		}

		s := added[c.Lease]
		s.keys++
		s.keyBytes += len(c.Key)
		added[c.Lease] = s

		l := ls.get(c.Lease)
		keys := l.keys + s.keys
		keyBytes := l.keyBytes + s.keyBytes
		switch {
		case keys > op.MaxLeaseKeys || keyBytes > op.MaxLeaseKeyBytes:
			return op.ErrLeaseFull
		case deletionSize(keys, keyBytes) > limit/16:
			return op.ErrNoSpace
		}
	}
	return op.OK
}
