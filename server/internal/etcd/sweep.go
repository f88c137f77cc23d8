package etcd

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

const (
	// keepUS is how long, on the lease clock, records are kept even if they have been compacted. This gives watches and
	// reads of further pages time to fetch them. Records are swept after one to two such periods.
	keepUS = 10_000_000
	// keepWhenTightUS replaces keepUS if writes would otherwise soon be refused.
	keepWhenTightUS = 1_000_000

	// sweepWork is the work that the sweep may do in any batch.
	sweepWork = 1000 * writeCost
)

// compact makes the history before the given revision unreadable, and leaves its removal to the sweep.
func (a *App) compact(revision int64) op.Error {
	switch {
	case revision == 0 && a.meta.compacted == 0: // etcd accepts this too.
	case revision <= a.meta.compacted:
		return op.ErrCompacted
	case revision > a.meta.revision:
		return op.ErrFutureRevision
	}

	a.meta.compacted = revision
	return op.OK
}

// raise skips the given number of revisions, and compacts everything before the new one.
func (a *App) raise(by int64, st statemachine.State) op.Error {
	to := a.meta.revision + by
	if to > op.MaxRaisedRevision {
		return op.ErrBadRaise
	}

	a.work += writeCost

	// The sweep skips a single missing revision without a gap record, so raising the revision by 1 needs no space. This
	// offers a way out if the state refuses the next revision's record because its bucket is full, which would otherwise
	// block all writes.
	if by > 1 {
		gap := change{record: record{kind: gapRecord, raisedTo: to}}
		if a.putRecords([]change{gap}, op.After(a.meta.revision), st) != op.OK {
			return op.ErrNoSpace
		}
	}

	a.meta.revision = to
	a.meta.compacted = to
	a.meta.raised = to
	return op.OK
}

// sweepGoal returns the position up to which records should be swept, now or once they are old enough. Normally the
// records of the compacted revision stay, because a watch may start there.
func (a *App) sweepGoal(st statemachine.View) op.Position {
	now := a.snapshot(st)
	if now.crowded() || now.alarmed() {
		return op.After(a.meta.revision)
	}
	return op.Position{Revision: a.meta.compacted}
}

// canSweep reports whether the next record should be swept now.
func (a *App) canSweep(st statemachine.View) bool {
	return a.meta.swept.Revision <= a.meta.aged && a.meta.swept.Compare(a.sweepGoal(st)) < 0
}

// sweep removes some of the records that can no longer be read. To keep up with the writes, it does more after a batch
// that wrote a lot, unless that batch has already taken long.
func (a *App) sweep(st statemachine.State) {
	a.ageRecords(st)

	keepingUp := 2 * a.written * writeCost
	spare := max(0, 2*batchWork-a.work)
	work := sweepWork + min(keepingUp, spare, batchWork)
	for work > 0 && a.canSweep(st) {
		work -= a.sweepRecord(st)
	}
}

// ageRecords begins a new period once the current one is over. Records carry no time, so they age together: the young
// ones begin to age, and those that have been ageing for the whole period may now be swept.
func (a *App) ageRecords(st statemachine.View) {
	periodUS := int64(keepUS)
	if occupancyOf(st).tight() {
		periodUS = keepWhenTightUS
	}

	m := &a.meta
	if m.clockUS-m.agingSinceUS < periodUS {
		return
	}

	m.aged = m.aging
	m.aging = m.revision
	m.agingSinceUS = m.clockUS
	for i := range a.usage {
		a.usage[i].aging = a.usage[i].young
		a.usage[i].young = 0
	}
}

// sweepRecord moves the sweep past one record, and returns the work that this took. The record has superseded the
// previous version of its key, so that version is removed. If the record is a deletion, it is removed as well.
func (a *App) sweepRecord(st statemachine.State) (work int) {
	at := a.meta.swept
	r, ok := a.record(st, at)
	switch {
	case !ok: // The revision has no more records.
		a.meta.swept = op.After(at.Revision)
		return visitCost
	case r.kind == gapRecord:
		st.Delete(a.key.at(at))
		a.meta.swept = op.Position{Revision: r.raisedTo}
		return writeCost
	}

	// A store that is short of room is swept beyond the compacted revision, which then has to follow.
	a.meta.swept.Index++
	a.meta.compacted = max(a.meta.compacted, at.Revision)

	if r.kind != runRecord {
		a.buf = append(a.buf[:0], r.Key...) // Deleting a record invalidates r.
		return a.sweepKey(st, at, r.kind)
	}

	for _, key := range a.runs[at] {
		a.buf = append(a.buf[:0], key...)
		work += a.sweepKey(st, at, r.kind)
	}
	delete(a.runs, at)
	return work
}

// sweepKey sweeps the change that the record at the given position made to the key in a.buf.
func (a *App) sweepKey(st statemachine.State, at op.Position, kind recordKind) (work int) {
	it := a.index.find(a.buf)
	if previous, _ := it.around(ordinalAt(at)); previous != 0 {
		st.Delete(a.key.at(previous.position()))
		it.dropOldest()
	}

	if kind != putRecord {
		st.Delete(a.key.at(at))
		if !it.dropOldest() {
			a.index.remove(a.buf)
		}
	}
	return writeCost + len(a.buf)/bytesPerUnit
}
