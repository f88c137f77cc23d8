package etcd

import "sort"

// A snapshot describes the store at a moment between two operations. It holds everything that a read needs apart from
// the records and the leases.
type snapshot struct {
	readMeta
	occupancy
	clockUS int64 // clockUS is the time on the lease clock.
	rulesV3 bool  // rulesV3 is set if the rules are known to have reached version 3.
}

// pastBatches is the number of batches with changes for which reads can still be answered.
const pastBatches = 1 << 16

// past remembers the snapshots at the ends of recent batches, oldest first. It is not replicated, and it forgets the
// oldest snapshot when it is full.
type past []pastBatch

type pastBatch struct {
	n uint64
	snapshot
}

// add records the snapshot at the end of batch n.
func (p *past) add(n uint64, s snapshot) {
	if len(*p) > 0 && (*p)[len(*p)-1].snapshot == s {
		return
	}

	if len(*p) == pastBatches {
		*p = (*p)[1:]
	}
	*p = append(*p, pastBatch{n: n, snapshot: s})
}

// at returns the snapshot at the end of batch n, and reports whether it is known.
func (p past) at(n uint64) (snapshot, bool) {
	later := sort.Search(len(p), func(i int) bool { return p[i].n > n })
	if later == 0 {
		return snapshot{}, false
	}
	return p[later-1].snapshot, true
}
