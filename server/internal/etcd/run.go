package etcd

import (
	"slices"
	"sort"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Writing a record for each of a million deleted keys would take seconds. From version 3 of the rules on, a range or a
// large lease is therefore deleted in runs: one small record stands for the deletions of many consecutive keys of one
// space. Only the index is changed key by key, which is far faster.
//
// Watches and the sweep handle a run in one step, so it ends once it has runKeys keys, or runBytes of keys and values.
// A lease is large if separate records for its keys would take more than largeLease bytes.
var (
	runKeys    = int64(op.RunKeys)
	runBytes   = 512 << 10
	largeLease = 256 << 10
)

// A deletionRun describes the keys that a run deletes. It need not list them, because replaying the earlier records
// shows which keys existed.
type deletionRun struct {
	first ordinal // first is the version that the first key had.
	keys  int64   // keys is the number of deleted keys.
	lease int64   // If lease is not 0, the run skips the keys without that lease.
}

// runs maps the position of each run that has not been swept to its keys, in ascending order.
type runs map[op.Position][]string

// appendToRun plans the deletion of it. It extends the last change if it can, unless that is before the index first.
func (a *App) appendToRun(changes []change, first int, it item, lease int64) []change {
	last := len(changes) - 1
	space := a.spaces.Find([]byte(it.key()))
	if last < first || !changes[last].hasRoomInRun(space) {
		run := record{kind: runRecord, run: deletionRun{first: it.last, lease: lease}}
		changes = append(changes, change{record: run, space: space})
	}

	c := &changes[len(changes)-1]
	c.run.keys++
	c.oldSize += int(it.size)
	c.keyBytes += len(it.key())
	return changes
}

// hasRoomInRun reports whether c, which must be a run, can take another key of the given space.
func (c *change) hasRoomInRun(space int) bool {
	return c.space == space && c.run.keys < runKeys && c.oldSize < runBytes
}

// indexRun adds the deletions of a run to the caches, and reports whether the run is valid.
func (a *App) indexRun(c *change, at op.Position, st statemachine.View) bool {
	run := c.run
	first, ok := a.record(st, run.first.position()) // This record stays until the run itself is swept.
	if !ok || run.keys < 1 || run.keys > runKeys {
		return false
	}

	keys := make([]string, 0, run.keys)
	w := walker{since: never, deletes: true}
	w.visit = func(it item) bool {
		if run.lease != 0 && it.lease != run.lease {
			return true
		}

		it.ended = it.last
		it.last = newOrdinal(at, true)
		it.size = 0
		a.setLease(it, 0, c.space)

		keys = append(keys, it.key())
		return len(keys) < int(run.keys)
	}
	w.walk(&a.index, keysFrom(first.Key))

	a.runs[at] = keys
	return len(keys) == int(run.keys)
}

// countWithin returns how many of a run's keys are in s.
func countWithin(keys []string, s op.Span) int {
	start, _ := slices.BinarySearch(keys, string(s.Key))
	rest := keys[start:]
	switch {
	case s.Unbounded():
		return len(rest)
	case s.Single():
		return sort.Search(len(rest), func(i int) bool { return rest[i] > string(s.Key) })
	}
	return sort.Search(len(rest), func(i int) bool { return rest[i] >= string(s.End) })
}
