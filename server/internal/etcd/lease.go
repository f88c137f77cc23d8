package etcd

import (
	"errors"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// leasesPerPage is the maximum number of ids in one result.
const leasesPerPage = 50_000

// grant creates a lease. It belongs to the caller if a space lists that name.
func (a *App) grant(id, ttl, sentUS int64, st statemachine.State) op.Error {
	a.work += writeCost
	if a.leases.get(id) != nil {
		return op.ErrLeaseExists
	}

	owner := ""
	if a.standing.writes() {
		owner = a.caller
	}

	store := occupancyOf(st)
	size := leaseSize(owner)
	if a.exceedsLeaseShare(store, size) {
		return op.ErrNoSpace
	}
	if !a.askForRoom(store, size) {
		return op.ErrNoSpace
	}

	// Without timers, the lease would not expire in an idle cluster. schedule sets the timer properly later.
	err := statemachine.SetTimer(st, timerKey, a.meta.timeUS)
	if errors.Is(err, statemachine.ErrNoTimers) {
		return op.ErrNoTimers
	}
	if err != nil {
		return op.ErrNoSpace
	}

	l := &lease{id: id, ttl: ttl, deadlineUS: a.meta.deadlineUS(ttl, sentUS), owner: owner}
	if !a.saveLease(st, l) {
		return op.ErrNoSpace
	}
	a.leases.add(l)
	return op.OK
}

// exceedsLeaseShare reports whether another lease of the given size would take the caller beyond its share of the room
// for leases. Leases belong to no space, so no quota would keep a writer from filling the store with them.
func (a *App) exceedsLeaseShare(store occupancy, size int) bool {
	if !a.standing.writes() {
		return false
	}

	// The clients of an ending have one share between them, or an organisation could get more by granting more names.
	most := store.limit / 16 / (len(a.writers) + len(a.endings))
	fits := func(w *writer, used int) bool { return w != nil && used+size <= min(w.quotas, most) }
	return !fits(a.standing.byName, a.leases.owned[a.caller]*size) &&
		!fits(a.standing.byEnding, a.leases.endingBytes[rules.EndingOf(a.caller)])
}

// leaseSize returns what a lease adds to the state.
func leaseSize(owner string) int {
	return statemachine.EntryOverhead + leaseKeySize + leaseValueSize + len(owner)
}

// keepAlive renews a lease and returns its TTL, or 0 if it does not exist.
func (a *App) keepAlive(id, sentUS int64, st statemachine.State) int64 {
	l := a.leases.get(id)
	if l == nil {
		return 0
	}

	a.work += writeCost
	a.leases.renew(l, a.meta.deadlineUS(l.ttl, sentUS))
	a.saveLease(st, l)
	return l.ttl
}

// revoke removes l, which may be nil, and deletes its keys in one revision.
func (a *App) revoke(l *lease, st statemachine.State) op.Error {
	if l == nil {
		return op.ErrLeaseNotFound
	}

	a.work += writeCost
	size, inRuns := a.revocationSize(l, st)
	if l.keys > 0 && occupancyOf(st).exhausted(size) {
		return op.ErrNoSpace
	}

	for l.keys > 0 { // One revision holds enough runs for tens of millions of keys, or for 32 GiB.
		if err := a.commit(a.planRevocation(l, inRuns), st); err != op.OK {
			return err
		}
	}

	st.Delete(leaseKey(l.id))
	a.leases.remove(l)
	return op.OK
}

// revocationSize returns the space that must be free to revoke l, and reports whether its keys are deleted in runs.
// Finding runs takes a walk over the whole index, so that pays only for a large lease.
func (a *App) revocationSize(l *lease, st statemachine.View) (size int, inRuns bool) {
	size = deletionSize(l.keys, l.keyBytes)
	large := min(largeLease, occupancyOf(st).limit/16)
	if size > large && a.hasRulesV3() {
		return large, true
	}
	return size, false
}

// planRevocation plans the deletion of the keys of l. It plans no more runs than one revision can hold.
func (a *App) planRevocation(l *lease, inRuns bool) (changes []change) {
	if !inRuns {
		for _, key := range a.sortedKeys(l) {
			changes = append(changes, a.deletion(key, 0))
		}
		return changes
	}

	a.index.walk(keysFrom(nil), never, func(it item) bool {
		a.work += visitCost
		if it.lease == l.id {
			changes = a.appendToRun(changes, 0, it, l.id)
		}
		return len(changes) < op.MaxExtendedEntries
	})
	return changes
}

// expire revokes the leases that have expired, in the order of their deadlines. It stops once it has used half of the
// batch's work budget, and leaves the rest to the next batch.
func (a *App) expire(st statemachine.State) {
	for a.work < batchWork/2 {
		l := a.leases.next()
		if l == nil || l.deadlineUS > a.meta.clockUS {
			return
		}
		if a.revoke(l, st) != op.OK {
			return
		}
	}
}

// describeLease answers op.KindTimeToLive, as of the given time on the lease clock.
func (a *App) describeLease(id int64, withKeys bool, clockUS int64, result *op.Result) op.Error {
	a.work += getCost
	l := a.leases.get(id)
	if l == nil {
		result.TTL = -1
		return op.OK
	}
	if withKeys && (l.keys > op.MaxLeaseKeys || l.keyBytes > op.MaxLeaseKeyBytes) {
		return op.ErrLeaseFull
	}

	// The result is capped, because the sender's time may have put the deadline more than the TTL ahead.
	remainingUS := max(l.deadlineUS-clockUS, 0)
	result.TTL = min(remainingUS/secondUS, l.ttl)
	result.GrantedTTL = l.ttl

	if withKeys {
		for _, key := range a.sortedKeys(l) {
			result.Keys = append(result.Keys, []byte(key))
		}
	}
	return op.OK
}

// listLeases answers op.KindLeases with the page that begins at the id from.
func (a *App) listLeases(from int64, byExpiry bool, result *op.Result) {
	for id := range a.leases.byID.Ascend(btreemap.GE(uint64(from)), btreemap.Max[uint64]()) {
		if len(result.Leases) == leasesPerPage {
			result.More = true
			break
		}
		result.Leases = append(result.Leases, int64(id))
	}

	// A page is continued from its last id, so only a complete list can be in another order.
	complete := len(result.Leases) == a.leases.byID.Len()
	if byExpiry && complete {
		result.Leases = result.Leases[:0]
		for e := range a.leases.byExpiry.Ascend(btreemap.Min[expiry](), btreemap.Max[expiry]()) {
			result.Leases = append(result.Leases, e.id)
		}
	}

	a.work += getCost + len(result.Leases)*visitCost
}
