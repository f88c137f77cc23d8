package app

import (
	"cmp"
	"maps"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/etcd/op"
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
	// ending is set while a revocation deletes all the remaining keys, whose slots then need not be freed one by one.
	// Meanwhile, slots and used are out of date.
	ending bool

	// slots holds the keys that are attached to the lease, and next was filled last. A map would be too slow for
	// detaching a million keys at once. keys is their number, and keyBytes is their total length.
	slots          []string
	used           []bool // used says which slots are occupied.
	next           int
	keys, keyBytes int
	// spaces counts the keys in each space. It is valid only while generation is current; see App.spacesOf.
	spaces     map[int]int
	generation uint64
}

// An expiry orders leases by their deadlines, and then by their ids.
type expiry struct{ deadlineUS, id int64 }

func (l *lease) expiry() expiry { return expiry{l.deadlineUS, l.id} }

// leases is the cache of all leases.
type leases struct {
	byID     *btreemap.BTreeMap[uint64, *lease]
	byExpiry *btreemap.BTreeMap[expiry, *lease]
	owned    map[string]int // the number of leases of each owner
}

func newLeases() leases {
	const degree = 16
	return leases{
		owned: make(map[string]int),
		byID:  btreemap.New[uint64, *lease](degree, cmp.Compare[uint64]),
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
	ls.owned[l.owner]++
	ls.byID.ReplaceOrInsert(uint64(l.id), l)
	ls.byExpiry.ReplaceOrInsert(l.expiry(), l)
}

func (ls *leases) remove(l *lease) {
	if ls.owned[l.owner]--; ls.owned[l.owner] == 0 {
		delete(ls.owned, l.owner)
	}
	ls.byID.Delete(uint64(l.id))
	ls.byExpiry.Delete(l.expiry())
}

func (ls *leases) renew(l *lease, deadlineUS int64) {
	ls.byExpiry.Delete(l.expiry())
	l.deadlineUS = deadlineUS
	ls.byExpiry.ReplaceOrInsert(l.expiry(), l)
}

// move detaches it, a key in the given space, from its lease, and attaches it to l unless that is nil.
func (it *item) move(l *lease, space int) {
	if it.lease != nil {
		it.lease.detach([]int32{it.slot}, len(it.key), space)
	}
	if it.lease = l; l == nil {
		return
	}
	if len(l.slots) <= 2*l.keys { // With half of the slots empty, one is near on average.
		l.slots, l.used = append(l.slots, "", ""), append(l.used, false, false)
	}
	for l.used[l.next] {
		l.next = (l.next + 1) % len(l.slots)
	}
	it.slot, l.slots[l.next], l.used[l.next] = int32(l.next), it.key, true
	l.count(1, len(it.key), space)
}

// detach frees the slots of keys in one space, whose total length is keyBytes.
func (l *lease) detach(slots []int32, keyBytes, space int) {
	for _, slot := range slots {
		if l.used[slot] = false; !l.ending {
			l.slots[slot] = ""
		}
	}
	if l.count(-len(slots), -keyBytes, space); l.keys == 0 {
		l.slots, l.used, l.next = nil, nil, 0
	}
}

func (l *lease) count(keys, keyBytes, space int) {
	if l.keys, l.keyBytes = l.keys+keys, l.keyBytes+keyBytes; l.spaces != nil {
		l.spaces[space] += keys
	}
}

// keysOf returns the keys of l in any order. It drops the empty slots if most are empty, since no caller pays for them.
func (a *App) keysOf(l *lease) []string {
	keys := make([]string, 0, l.keys)
	for i, used := range l.used {
		if used {
			keys = append(keys, l.slots[i])
		}
	}
	if len(l.slots) > 64*len(keys) {
		l.slots, l.used, l.next = slices.Clone(keys), slices.Repeat([]bool{true}, len(keys)), 0
		for i, key := range keys {
			a.index.find([]byte(key)).slot = int32(i)
		}
	}
	return keys
}

// spacesOf returns the spaces in which l has keys. Counting them anew is free, because a restart causes that too.
func (a *App) spacesOf(l *lease) map[int]int {
	if l.generation != a.generation {
		l.spaces, l.generation = make(map[int]int), a.generation
		for _, key := range a.keysOf(l) {
			l.spaces[a.spaces.Find([]byte(key))]++
		}
	}
	maps.DeleteFunc(l.spaces, func(_, keys int) bool { return keys == 0 })
	return l.spaces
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
		l, s := ls.get(c.Lease), added[c.Lease]
		s = size{s.keys + 1, s.keyBytes + len(c.Key)}
		added[c.Lease] = s
		keys, keyBytes := l.keys+s.keys, l.keyBytes+s.keyBytes
		switch {
		case keys > op.MaxLeaseKeys || keyBytes > op.MaxLeaseKeyBytes:
			return op.ErrLeaseFull
		case deletionSize(keys, keyBytes) > limit/16:
			return op.ErrNoSpace
		}
	}
	return op.OK
}
