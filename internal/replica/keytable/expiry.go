package keytable

// A key may be forgotten only if no attempt that was made while it had to be remembered can still be executed. Attempts
// are dated by batches, so the table refuses an unknown key in any attempt that predates a floor: a batch by which all
// forgotten keys had outlived their retention.
//
// If the floor were the current batch, every attempt in flight would be refused whenever a key expires. The table
// therefore notes a batch as its next floor, and forgets what had expired by then only a grace period later. Shortening
// the retention is safe for the same reason, because the next floor is noted under the new setting.

// minSweep is the number of expired keys that even a small batch removes. A larger one removes as many as it can add.
const minSweep = 256

// expire raises the floor and notes the next one, once in each grace period.
func (t *Table) expire() {
	h := &t.head
	grace := t.limits.Grace()
	if h.notedUS > t.agoUS(grace) {
		return
	}

	// The retention may have been lengthened since the floor was noted.
	t.forget(min(h.nextCutoffUS, t.agoUS(t.limits.Retention+grace)), h.nextFloor)

	h.nextFloor = t.n
	h.nextCutoffUS = t.agoUS(t.limits.Retention)
	h.notedUS = t.timeUS
}

// overdue reports whether a cluster that orders batches all the time would have forgotten a key by now.
func (t *Table) overdue(createdUS int64) bool {
	return createdUS < t.agoUS(t.limits.Retention+2*t.limits.Grace())
}

// catchUp forgets the overdue keys at once. The attempts that are in flight then have to be made again.
func (t *Table) catchUp() {
	cutoffUS := t.agoUS(t.limits.Retention + t.limits.Grace())
	oldest, ok := t.page(t.head.first)

	// Sweeping may take several batches, and the floor must not move with each of them.
	if ok && t.overdue(max(oldest.createdUS, t.head.cutoffUS)) {
		t.forget(cutoffUS, t.n)
	}
}

// forget lets the keys up to a time expire. They must all have outlived their retention by the batch floor.
func (t *Table) forget(cutoffUS int64, floor uint64) {
	h := &t.head
	if oldest, ok := t.page(h.first); ok && oldest.createdUS <= cutoffUS && h.cutoffUS < cutoffUS {
		h.cutoffUS = cutoffUS
		h.floor = max(h.floor, floor)
	}
}

// sweep removes the pages that have expired, but begins no further one once it has removed the given number of keys.
func (t *Table) sweep(keys int) {
	for h := &t.head; keys > 0; h.first++ {
		p, ok := t.page(h.first)
		if !ok || p.createdUS > h.cutoffUS {
			return
		}

		for e, size := range p.entries() {
			if t.pageOf[e.id] == uint32(h.first) { // Otherwise the key has been used again since it expired.
				delete(t.pageOf, e.id)
			}
			t.charge(e.record.Client, -(size + overhead))
			keys--
		}
		t.marks.DeleteMark(pageKey(h.first))
	}
}
