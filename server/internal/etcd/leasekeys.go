package etcd

import (
	"math/bits"
	"slices"
	"strings"

	"github.com/RaduBerinde/btreemap"
)

// leaseKeys holds the keys that are attached to a lease. Each item of the index remembers its place in the list,
// because a map would be too slow for detaching a million keys at once.
type leaseKeys struct {
	// list has an empty string at each place that is in free.
	list []string
	free []int32
	// keys is the number of keys, and keyBytes is their total length.
	keys, keyBytes int
	// spaces lists the spaces in which the lease has keys, in ascending order.
	spaces []spaceCount
}

// A spaceCount is the number of keys that a lease has in one space.
type spaceCount struct{ space, keys int }

// setLease moves an item, whose key is in the given space, to the lease with the given id, or to none if id is 0.
// Restored passes through the history of leases that have been revoked, so either lease may be missing.
func (a *App) setLease(it item, id int64, space int) {
	if it.lease == id {
		return
	}

	if l := a.leases.get(it.lease); l != nil {
		l.detach(it, space)
		l.keysChangedIn = a.leases.batch
		a.shrink(l)
	}

	it.lease = id
	if l := a.leases.get(id); l != nil {
		l.attach(it, space)
		l.keysChangedIn = a.leases.batch
	}
}

func (l *leaseKeys) attach(it item, space int) {
	key := strings.Clone(it.key()) // The original would keep the leaf's whole buffer alive.
	if last := len(l.free) - 1; last >= 0 {
		it.place = l.free[last]
		l.free = l.free[:last]
		l.list[it.place] = key
	} else {
		it.place = int32(len(l.list))
		l.list = append(l.list, key)
	}

	l.keys++
	l.keyBytes += len(key)
	l.countInSpace(space, +1)
}

func (l *leaseKeys) detach(it item, space int) {
	if l.keys == 1 {
		*l = leaseKeys{}
		return
	}

	l.list[it.place] = ""
	l.free = append(l.free, it.place)
	l.keys--
	l.keyBytes -= len(it.key())
	l.countInSpace(space, -1)
}

func (l *leaseKeys) countInSpace(space, keys int) {
	i, found := slices.BinarySearchFunc(l.spaces, space, func(c spaceCount, s int) int { return c.space - s })
	if !found {
		l.spaces = slices.Insert(l.spaces, i, spaceCount{space: space})
	}

	l.spaces[i].keys += keys
	if l.spaces[i].keys == 0 {
		l.spaces = slices.Delete(l.spaces, i, i+1)
	}
}

// shrink removes the free places of l once they far outnumber its keys. No quota covers their memory, and nobody pays
// for skipping them.
func (a *App) shrink(l *lease) {
	if len(l.free) <= 16*l.keys {
		return
	}

	l.list = l.attached()
	l.free = nil
	for i, key := range l.list {
		a.index.find([]byte(key)).place = int32(i)
	}
}

// attached returns the keys of l in a new slice.
func (l *leaseKeys) attached() []string {
	keys := make([]string, 0, l.keys)
	for _, key := range l.list {
		if key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}

// sortedKeys returns the keys of l in ascending order.
func (a *App) sortedKeys(l *lease) []string {
	a.work += l.keys*bits.Len(uint(l.keys))/2 + l.keyBytes/bytesPerUnit
	keys := l.attached()
	slices.Sort(keys)
	return keys
}

// recountLeases counts the keys that each lease has in each space, after the prefixes of the spaces have changed.
func (a *App) recountLeases() {
	for _, l := range a.leases.byID.Ascend(btreemap.Min[uint64](), btreemap.Max[uint64]()) {
		l.spaces = l.spaces[:0]
		for _, key := range l.list {
			if key != "" {
				l.countInSpace(a.spaces.Find([]byte(key)), +1)
			}
		}
	}
}
