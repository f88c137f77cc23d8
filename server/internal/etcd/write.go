package etcd

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// occupancy is the size of the state and its limit, in bytes.
type occupancy struct{ used, limit int }

func occupancyOf(st statemachine.View) occupancy {
	used, limit := statemachine.Size(st)
	return occupancy{used: used, limit: limit}
}

// crowded reports whether the history should be swept without waiting for a compaction.
func (s occupancy) crowded() bool { return s.used > s.limit/4*3 }

// tight reports whether even recent history should be swept.
func (s occupancy) tight() bool { return s.used > s.limit/5*4 }

// full reports whether adding size bytes must be refused. The rest of the space is kept for deletions, which add
// records before the sweep can remove any.
func (s occupancy) full(size int) bool { return s.used+size > s.limit/8*7 }

// exhausted reports whether even deletions of size bytes must be refused. It keeps room for the timer.
func (s occupancy) exhausted(size int) bool { return s.used+size > s.limit-timerSize }

// alarmed reports whether etcd's NOSPACE alarm is raised. It is raised if the last put or grant was refused and would
// be refused again, or if the store is too full for any of them. The size alone would hardly ever raise the alarm,
// because puts are refused before the store reaches the threshold.
func (s snapshot) alarmed() bool { return s.full(int(s.refused)) }

// write executes a request that may change keys.
func (a *App) write(q *op.Request, st statemachine.State, response *op.Response) op.Error {
	r := a.newReader(st, a.snapshot(st))
	p := plan{reader: r, changes: a.changes[:0]}
	defer func() {
		a.work += r.work // A request that fails has taken time too.
		clear(p.changes) // The memory is reused, and must not keep referring to the request or the state.
		a.changes = p.changes
	}()

	if err := p.prepare(q, response); err != op.OK {
		return err
	}
	if !a.hasRulesV3() {
		if err := a.leases.checkRoom(p.changes, r.asOf.limit); err != op.OK {
			return err
		}
	}
	if err := a.checkQuotas(p.changes, r.asOf.occupancy); err != op.OK {
		return err
	}

	before := op.After(a.meta.revision)
	if err := a.commit(p.changes, st); err != op.OK {
		return err
	}

	// The responses are read last, because a range in a transaction must see the writes that precede it.
	r.asOf.revision = a.meta.revision
	r.respond(q, response, before)
	return op.OK
}

// commit makes the changes, as one new revision. If the state has no room for all of them, it changes nothing.
func (a *App) commit(changes []change, st statemachine.State) op.Error {
	if len(changes) == 0 {
		return op.OK
	}

	a.work += len(changes) * writeCost
	at := op.After(a.meta.revision)
	if err := a.putRecords(changes, at, st); err != op.OK {
		return err
	}

	// The caches cannot be rolled back, so they change only once all records are in the state.
	for i := range changes {
		c := &changes[i]
		at.Index = uint16(i)
		a.indexChange(c, at, st)
		if c.space != outsideSpaces {
			a.usage[c.space].add(c)
		}
	}

	a.meta.revision++
	a.written += len(changes)
	return op.OK
}

// indexChange adds a change to the index and the leases, and reports whether it is valid. It sets the oldSize of a put
// or a single deletion.
func (a *App) indexChange(c *change, at op.Position, st statemachine.View) bool {
	if c.kind == runRecord {
		return a.indexRun(c, at, st)
	}

	a.index.add(c.Key, newOrdinal(at, c.kind == deleteRecord), func(it item) {
		c.oldSize = int(it.size)
		it.size = 0
		if c.kind == putRecord {
			it.size = int32(charge(&c.Pair))
			it.create = c.Create
			it.version = c.Version
		}
		a.setLease(it, c.Lease, c.space)
	})
	return true
}

// putRecords adds either all the records of a revision, or none. It avoids the cost of statemachine.Atomically: the
// records are new, so deleting them undoes everything.
func (a *App) putRecords(changes []change, at op.Position, st statemachine.State) op.Error {
	before := occupancyOf(st)
	size := 0
	for i := range changes {
		c := &changes[i]
		if c.valueFrom != 0 {
			c.Value = a.pair(st, c.valueFrom).Value
		}
		a.buf = c.append(a.buf[:0])
		size += entryOverhead + len(a.buf)

		at.Index = uint16(i)
		if err := a.checkRecord(c.kind, len(a.buf), before, size); err != op.OK {
			a.undoRecords(at, st)
			return err
		}
		if !st.Put(a.key.at(at), a.buf) {
			a.undoRecords(at, st)
			return a.onFullBucket()
		}
	}
	return op.OK
}

// checkRecord returns an error if a record of recordSize bytes must be refused. Together with the earlier records of
// its revision, it would add totalSize bytes to the store.
func (a *App) checkRecord(kind recordKind, recordSize int, store occupancy, totalSize int) op.Error {
	switch {
	case a.hasRulesV3() && recordSize > op.MaxRecordBytes:
		return op.ErrTooMuchWork
	case kind == putRecord && !a.askForRoom(store, totalSize):
		return op.ErrNoSpace
	case kind != putRecord && store.exhausted(totalSize):
		return op.ErrNoRoomToDelete
	case store.exhausted(totalSize):
		return op.ErrNoSpace
	}
	return op.OK
}

// undoRecords removes the records that precede the given position in its revision.
func (a *App) undoRecords(at op.Position, st statemachine.State) {
	for at.Index > 0 {
		at.Index--
		st.Delete(a.key.at(at))
	}
}

// onFullBucket returns the error for a record that the state has refused, because a client has filled its bucket. From
// version 3 of the rules on, it also skips the revision, which would otherwise block everybody's writes.
func (a *App) onFullBucket() op.Error {
	if !a.hasRulesV3() {
		return op.ErrNoSpace
	}

	a.meta.revision++
	return op.ErrAgain
}

// askForRoom reports whether a put or grant may add size bytes to s. If not, it records the refusal, which raises the
// alarm and makes the sweep free some space. A write that would not even fit into an empty store is not recorded.
func (a *App) askForRoom(s occupancy, size int) bool {
	if !s.full(size) {
		a.meta.refused = 0
		return true
	}

	empty := occupancy{limit: s.limit}
	if !empty.full(size) {
		a.meta.refused = int64(size)
	}
	return false
}
