package etcd

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// leastRise is the least number of revisions that a rollback skips, if they fit. It covers a store whose revision was
// above the floor already, such as an imported one.
const leastRise = 1_000_000_000

// RollBack raises the revision of a store that no replica is running, and compacts everything before the new one. floor
// is that of the rollback, and then is the one that a rollback at the state's own date would have had. It returns the
// revisions before and after, or zeros if the entries are not those of this application.
func RollBack(st statemachine.State, floor, then int64) (from, to int64) {
	m, ok := storedMeta(st)
	if !ok {
		return 0, 0
	}

	from = m.revision
	to = max(from, min(floor, op.MaxRaisedRevision))
	if from+leastRise <= op.MaxRaisedRevision {
		// With a fixed rise, a backup that is restored twice would lead to the same revision twice.
		to = max(to, min(from+leastRise+max(floor-then, 0), op.MaxRaisedRevision))
	}

	a := &App{meta: m}
	a.meta.revision = to
	a.meta.compacted = to
	a.meta.raised = to
	a.saveMeta(st)

	// A writer may have filled the bucket of the next revision. The sweep steps over missing revisions, so the record of
	// the gap can be in any later one.
	gap := (&record{kind: gapRecord, raisedTo: to}).append(nil)
	for at := from + 1; at < to; at++ {
		if st.Put(a.key.at(op.Position{Revision: at}), gap) {
			break
		}
	}
	return from, to
}

// RevisionOf returns the revision of a store, or 0 if the entries are not those of this application.
func RevisionOf(st statemachine.View) int64 {
	m, _ := storedMeta(st)
	return m.revision
}

// storedMeta returns the metadata of a store. It reports false for the entries of another application, which an
// embedded replica may run under this one's name.
func storedMeta(st statemachine.View) (meta, bool) {
	saved, exists := st.Get(metaKey)
	if !exists {
		if used, _ := statemachine.Size(st); used > 0 {
			return meta{}, false
		}
		return initialMeta, true
	}

	m, err := parseMeta(saved)
	return m, err == nil
}
