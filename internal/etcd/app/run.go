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
var runKeys, runBytes, largeLease = int64(1024), 512 << 10, 256 << 10

// appendToRun plans the deletion of it. It extends the last change if it can, unless that is before the index first.
// mixed says that the keys may be in different spaces. Only then are they read, which takes a cache miss each.
func (a *App) appendToRun(changes []change, first int, it *item, lease int64, mixed bool) []change {
	if last := len(changes) - 1; last < first || changes[last].Version >= runKeys || changes[last].oldSize >= runBytes ||
		mixed && a.spaces.Find([]byte(it.key)) != changes[last].space {
		run := record{kind: runRecord, Pair: op.Pair{Create: int64(it.last), Lease: lease}}
		changes = append(changes, change{record: run, space: a.spaces.Find([]byte(it.key))})
	}
	c := &changes[len(changes)-1]
	c.Version, c.oldSize, c.keyBytes = c.Version+1, c.oldSize+int(it.size), c.keyBytes+len(it.key)
	return changes
}

// extendRun adds a whole subtree of the same space to the last run, if it fits. The effect is that of appendToRun for
// each key, so runs do not depend on the shape of the index, but the keys need not be loaded from memory.
func extendRun(runs []change, s *child) bool {
	if len(runs) == 0 {
		return false
	}
	c := &runs[len(runs)-1]
	fits := c.Version+int64(s.live) <= runKeys && c.oldSize+s.charge < runBytes
	if fits {
		c.Version, c.oldSize, c.keyBytes = c.Version+int64(s.live), c.oldSize+s.charge, c.keyBytes+s.keyBytes
	}
	return fits
}

// indexRun adds the deletions of a run to the caches, and reports whether the run is valid.
func (a *App) indexRun(run *change, at op.Position, st statemachine.View) bool {
	first, ok := a.record(st, stamp(run.Create).position()) // This record stays until the run itself is swept.
	if !ok || run.Version < 1 || run.Version > runKeys {
		return false
	}
	keys, left := &runKeyList{first: string(first.Key)}, int(run.Version)
	deletion, leaving := newStamp(at, true), leavingKeys{space: run.space}
	w := walker{since: never, deletes: true, visit: func(it *item) bool {
		if left > 0 && (run.Lease == 0 || it.lease != nil && it.lease.id == run.Lease) {
			if it.lease != nil {
				leaving.add(it)
			}
			keys.deleteItem(it, deletion, left)
			left--
		}
		return left > 0
	}}
	// A leaf can be marked if the run takes all its keys, and no lease's slots have to be freed.
	w.whole = func(c *child) bool {
		revoked := c.lease != nil && c.lease.id == run.Lease && c.lease.ending
		if c.live > left || len(c.children) > 0 || !revoked && (c.leased || run.Lease != 0) {
			return false
		}
		if left -= c.live; revoked {
			c.lease.count(-c.live, -c.keyBytes, run.space)
		}
		keys.deleteLeaf(c, deletion)
		return true
	}
	w.walk(&a.index, op.Span{Key: first.Key, End: []byte{0}})
	leaving.flush() // Being last, this also releases the slots of a lease that has no keys left.
	a.runs[at] = keys
	return left == 0
}

// leavingKeys collects the keys of a run that have the same lease, and detaches them together. Their slots are
// scattered in memory, and only in a tight loop do the cache misses overlap.
type leavingKeys struct {
	space       int
	lease       *lease
	slots       [256]int32
	n, keyBytes int
}

func (k *leavingKeys) add(it *item) {
	if it.lease != k.lease || k.n == len(k.slots) {
		k.flush()
		k.lease = it.lease
	}
	k.slots[k.n] = it.slot
	k.n, k.keyBytes = k.n+1, k.keyBytes+len(it.key)
}

func (k *leavingKeys) flush() {
	if k.n > 0 {
		k.lease.detach(k.slots[:k.n], k.keyBytes, k.space)
		k.n, k.keyBytes = 0, 0
	}
}
