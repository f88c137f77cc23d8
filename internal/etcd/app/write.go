package app

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// space is the size of the state and its limit, in bytes.
type space struct{ used, limit int }

// crowded reports whether the history should be swept without waiting for a compaction.
func (s space) crowded() bool { return s.used > s.limit/4*3 }

// tight reports whether even recent history should be swept.
func (s space) tight() bool { return s.used > s.limit/5*4 }

// full reports whether adding size bytes must be refused. The rest of the space is kept for deletions, which add
// records before the sweep can remove any.
func (s space) full(size int) bool { return s.used+size > s.limit/8*7 }

// exhausted reports whether even deletions of size bytes must be refused. It keeps room for the timer.
func (s space) exhausted(size int) bool { return s.used+size > s.limit-timerSize }

// alarmed reports whether etcd's NOSPACE alarm is raised. It is raised if the last put or grant was refused and would
// be refused again, or if the store is too full for any of them. The size alone would hardly ever raise the alarm,
// because puts are refused before the store reaches the threshold.
func (s snapshot) alarmed() bool { return s.full(int(s.refused)) }

// write executes a request that may change keys.
func (a *App) write(q *op.Request, st statemachine.State, response *op.Response) op.Error {
	r := a.newReader(st, a.snapshot(st))
	p := plan{reader: r, changes: a.changes[:0]}
	before := op.After(a.meta.revision)
	err := p.prepare(q, response)
	if err == op.OK && a.generation == 0 {
		err = a.leases.checkRoom(p.changes, r.at.limit)
	}
	if err == op.OK {
		err = a.checkQuotas(p.changes, r.at.space)
	}
	if err == op.OK {
		err = a.commit(p.changes, st)
	}
	if err == op.OK {
		r.at.revision = a.meta.revision
		r.respond(q, response, before)
	}
	clear(p.changes)
	a.changes = p.changes
	a.work += r.work
	return err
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
	for i := range changes {
		c := &changes[i]
		at.Index = uint16(i)
		a.indexChange(c, at, st)
		if c.space >= 0 {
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
	a.index.add(c.Key, newStamp(at, c.kind == deleteRecord), func(it item) {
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
	var before space
	before.used, before.limit = statemachine.Size(st)
	size := 0
	for i := range changes {
		c := &changes[i]
		if c.valueFrom != 0 {
			c.Value = a.pair(st, c.valueFrom).Value
		}
		a.buf = c.append(a.buf[:0])
		size += entryOverhead + len(a.buf)
		at.Index = uint16(i)
		var err op.Error
		switch {
		case a.generation > 0 && len(a.buf) > op.MaxRecordBytes:
			err = op.ErrTooMuchWork
		case c.kind == putRecord && !a.hasRoom(before, size):
			err = op.ErrNoSpace
		case c.kind != putRecord && before.exhausted(size):
			err = op.ErrNoRoomToDelete
		case before.exhausted(size):
			err = op.ErrNoSpace
		case st.Put(a.key.at(at), a.buf):
			continue
		case a.generation > 0:
			// A client has filled this record's bucket. From version 3 of the rules on, the revision is skipped, because it
			// would block everybody's writes.
			a.meta.revision++
			err = op.ErrAgain
		default:
			err = op.ErrNoSpace
		}
		for at.Index > 0 {
			at.Index--
			st.Delete(a.key.at(at))
		}
		return err
	}
	return op.OK
}

// hasRoom reports whether a put or grant may add size bytes to s. If not, it records the refusal, which raises the
// alarm and makes the sweep free some space. A write that would not even fit into an empty store is not recorded.
func (a *App) hasRoom(s space, size int) bool {
	switch {
	case !s.full(size):
		a.meta.refused = 0
		return true
	case !(space{limit: s.limit}).full(size):
		a.meta.refused = int64(size)
	}
	return false
}
