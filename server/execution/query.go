package execution

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// CheckpointState returns the state of the checkpoint at n, or nil if that checkpoint is not retained. The engine
// retains the last stable checkpoint, all later ones, and any that a peer is fetching.
func (e *Engine) CheckpointState(n uint64) *message.State {
	if c := e.checkpointAt(n); c != nil {
		return c.state
	}
	return nil
}

// LastExecuted returns the sequence number of the last batch executed.
func (e *Engine) LastExecuted() uint64 { return e.lastN }

// Clients returns the number of clients in the client table.
func (e *Engine) Clients() int { return len(e.clients.byName) }

// StateBytes returns the total size of the application's keys and values, which is limited by MaxStateBytes.
func (e *Engine) StateBytes() int { return e.store.Size() }

// ExecutedRequests returns the number of operations executed, not counting duplicates.
func (e *Engine) ExecutedRequests() uint64 { return e.executed }

// ClientInfo returns the lowest request number that is still open for a client, and one more than the highest number
// that has been executed. Both are 0 for an unknown client.
func (e *Engine) ClientInfo(name string) (low, next uint64) {
	if c := e.known(name); c != nil {
		return c.low, c.high
	}
	return 0, 0
}

// Lookup returns the outcome of a request, as far as this replica knows it. A session of 0 matches any session.
// realSession is the session in which the number was executed. Later batches do not modify the result.
//
// If the table has no outcome and may have forgotten the client, the status depends on the session. For session 0 it
// is StatusExpired. For a specific session it is StatusNotExecuted, because the caller is waiting for a request that
// can still be executed.
func (e *Engine) Lookup(name string, session, number uint64) (r request.Result, realSession uint64) {
	c := e.known(name)
	switch open := c == nil || number >= c.low && !c.executed(number); {
	case open && session == 0 && e.clients.mayHaveForgotten(name):
		return request.Result{Number: number, Status: request.StatusExpired}, session
	case open:
		return request.Result{Number: number, Status: request.StatusNotExecuted}, session
	case number < c.low:
		return request.Result{Number: number, Status: request.StatusExpired}, session
	}
	realSession = c.reply(number).session
	if session == 0 {
		session = realSession
	}
	r = c.outcome(number, session)
	if r.Tombstone {
		// Check the digest, because the cached result may date from a wrong state that has since been replaced.
		if v, ok := e.clients.cache.find(name, number, session, r.N); ok && e.cfg.Cluster.ValueDigest(v) == r.Digest {
			r.Tombstone, r.Value, r.Digest, r.Size = false, v, crypto.Digest{}, 0
		}
	}
	return r, realSession
}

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
	e := &recentResult{key: resultKey{client, number}, session: session, n: n, value: bytes.Clone(value)}
	r.results[e.key] = e
	r.order = append(r.order, e)
	r.bytes += len(value) + resultOverhead
	for r.bytes > r.limit {
		old := takeFirst(&r.order)
		r.bytes -= len(old.value) + resultOverhead
		if r.results[old.key] == old {
			delete(r.results, old.key)
		}
	}
}

// find returns the result of a request that was executed in batch n. The caller must not modify it.
func (r *resultCache) find(client string, number, session, n uint64) ([]byte, bool) {
	e := r.results[resultKey{client, number}]
	if e == nil || e.session != session || e.n != n {
		return nil, false
	}
	return e.value, true
}
