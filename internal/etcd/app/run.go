package app

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// Writing a record for each of a million deleted keys would take seconds. From version 3 of the rules on, a range or a
// large lease is therefore deleted in runs: one small record stands for the deletions of many consecutive keys of one
// space. In the index, most leaves are merely marked, and their items are updated when they are next used.
//
// Watches and the sweep handle a run in one step, so it ends once it has runKeys keys, or runBytes of keys and values.
// A lease is large if separate records for its keys would take more than largeLease bytes.
var runKeys, runBytes, largeLease = int64(op.RunKeys), 512 << 10, 256 << 10

// appendToRun plans the deletion of it. It extends the last change if it can, unless that is before the index first.
func appendToRun(changes []change, first int, it item, lease int64, space int) []change {
	last := len(changes) - 1
	continues := last >= first && changes[last].space == space
	if !continues || changes[last].Version >= runKeys || changes[last].oldSize >= runBytes {
		run := record{kind: runRecord, Pair: op.Pair{Create: int64(it.last), Lease: lease}}
		changes = append(changes, change{record: run, space: space, continues: continues})
	}
	c := &changes[len(changes)-1]
	c.Version, c.oldSize, c.keyBytes = c.Version+1, c.oldSize+it.size, c.keyBytes+len(it.key())
	return changes
}

// selected describes the keys of a leaf that have the given lease, or all its existing keys if lease is 0.
func (c *child) selected(lease int64) tally {
	if lease == 0 {
		return c.tally
	}
	if s := c.holdingOf(lease); s != nil {
		return s.tally
	}
	return tally{}
}

// extendRun adds keys of a leaf to the last run, and reports whether they fit. The effect is that of appendToRun for
// each key, so runs do not depend on the shape of the index, but the keys need not be loaded from memory.
func extendRun(runs []change, keys tally, space int) bool {
	if len(runs) == 0 {
		return false
	}
	c := &runs[len(runs)-1]
	if c.Version+int64(keys.live) > runKeys || c.oldSize+keys.charge >= runBytes || c.space != space {
		return false
	}
	c.Version, c.oldSize, c.keyBytes = c.Version+int64(keys.live), c.oldSize+keys.charge, c.keyBytes+keys.keyBytes
	return true
}

// indexRuns adds the deletions of runs to the caches, and reports whether the runs are valid. The first run is at the
// given position, and each of the others must continue its predecessor. They share one walk, so that a leaf in which
// one run ends and the next begins is merely marked too.
func (a *App) indexRuns(runs []change, at op.Position, st statemachine.View) bool {
	var chain runChain
	lease, space := runs[0].Lease, runs[0].space
	for i := range runs {
		run := &runs[i]
		first, ok := a.record(st, stamp(run.Create).position()) // This record stays until the run itself is swept.
		if !ok || run.Version < 1 || run.Version > runKeys {
			return false
		}
		keys := newRunKeyList(string(first.Key), int(run.Version), lease, newStamp(at, true))
		a.runs[at], chain.lists, chain.left = keys, append(chain.lists, keys), chain.left+keys.size
		at.Index++
	}
	w := walker{since: never, deletes: true}
	w.visit = func(it item) bool {
		if chain.left > 0 && (lease == 0 || it.lease == lease) {
			it.leaf.detach(it.lease, it.tally(), space)
			chain.deleteItem(it)
		}
		return chain.left > 0
	}
	w.whole = func(c *child) bool {
		selected := c.selected(lease)
		switch {
		case chain.left == 0 || selected.live > chain.left:
			return false
		case selected.live == 0:
			return true
		case lease == 0:
			a.leases.detachAll(c.node, space)
		default:
			c.detach(lease, selected, space)
		}
		chain.deleteLeaf(c, selected)
		return true
	}
	w.walk(&a.index, op.Span{Key: []byte(chain.lists[0].first), End: []byte{0}})
	return chain.left == 0
}
