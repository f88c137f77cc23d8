package app

import (
	"strings"

	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Writing a record for each of a million deleted keys would take seconds. From version 3 of the rules on, a range or a
// large lease is therefore deleted in runs: one small record stands for the deletions of many consecutive keys of one
// space. Only the index is changed key by key, which is about a hundred times faster.
//
// Watches and the sweep handle a run in one step, so it ends once it has runKeys keys, or runBytes of keys and values.
// A lease is large if separate records for its keys would take more than largeLease bytes.
var runKeys, runBytes, largeLease = int64(1024), 512 << 10, 256 << 10

// appendToRun plans the deletion of it. It extends the last change if it can, unless that is before the index first.
func (a *App) appendToRun(changes []change, first int, it *item, lease int64) []change {
	if len(changes) == first || !a.continues(&changes[len(changes)-1], it.key) {
		run := record{kind: runRecord, Pair: op.Pair{Create: int64(it.last), Lease: lease}}
		changes = append(changes, change{record: run, space: a.spaces.Find([]byte(it.key))})
	}
	c := &changes[len(changes)-1]
	c.Version, c.oldSize, c.keyBytes = c.Version+1, c.oldSize+it.size, c.keyBytes+len(it.key)
	return changes
}

func (a *App) continues(run *change, key string) bool {
	switch {
	case run.Version >= runKeys || run.oldSize >= runBytes:
		return false
	case run.space >= 0:
		return strings.HasPrefix(key, a.spaces[run.space].Prefix)
	}
	return len(a.spaces) == 0 || a.spaces.Find([]byte(key)) < 0
}

// indexRun adds the deletions of a run to the caches, and reports whether the run is valid.
func (a *App) indexRun(run *record, at op.Position, st statemachine.View) bool {
	first, ok := a.record(st, stamp(run.Create).position()) // This record stays until the run itself is swept.
	if !ok || run.Version < 1 || run.Version > runKeys {
		return false
	}
	keys, room := make([]string, 0, run.Version), make([]stamp, run.Version)
	w := walker{since: never, deletes: true, visit: func(it *item) bool {
		if run.Lease == 0 || it.hasLease(run.Lease) {
			if i := len(keys); it.older == nil {
				it.older = room[i : i : i+1]
			}
			it.older, it.last, it.size = append(it.older, it.last), newStamp(at, true), 0
			it.detach()
			keys = append(keys, it.key)
		}
		return len(keys) < cap(keys)
	}}
	w.walk(&a.index, op.Span{Key: first.Key, End: []byte{0}})
	a.runs[at] = keys
	return len(keys) == cap(keys)
}
