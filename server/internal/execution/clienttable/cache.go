package clienttable

import "bytes"

// resultCache holds the most recent of the results that the client table has replaced with tombstones, for clients
// that ask late. It is local to the replica, and its contents affect no digest.
type resultCache struct {
	limit, bytes int
	results      map[resultKey]*recentResult
	order        []*recentResult // oldest first
}

type resultKey struct {
	client string
	number uint64
}

type recentResult struct {
	key     resultKey
	session uint64
	n       uint64
	value   []byte
}

const resultOverhead = 200 // the bytes that a cache entry takes in addition to its value

// add caches a copy of value, evicting the oldest results to make room.
func (r *resultCache) add(client string, number, session, n uint64, value []byte) {
	if len(value)+resultOverhead > r.limit {
		return
	}

	e := &recentResult{
		key:     resultKey{client: client, number: number},
		session: session,
		n:       n,
		value:   bytes.Clone(value),
	}
	r.results[e.key] = e
	r.order = append(r.order, e)
	r.bytes += len(value) + resultOverhead

	for r.bytes > r.limit {
		old := r.order[0]
		r.order[0] = nil
		r.order = r.order[1:]
		r.bytes -= len(old.value) + resultOverhead

		// A newer result may have taken over the key, for example after the client was evicted and returned.
		if r.results[old.key] == old {
			delete(r.results, old.key)
		}
	}
}

// find returns the result of a request that was executed in batch n. The caller must not modify it.
func (r *resultCache) find(client string, number, session, n uint64) ([]byte, bool) {
	e := r.results[resultKey{client: client, number: number}]
	if e == nil || e.session != session || e.n != n {
		return nil, false
	}
	return e.value, true
}
