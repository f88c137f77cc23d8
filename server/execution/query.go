package execution

import (
	"bytes"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// CheckpointState returns the state at n if that is a checkpoint that is kept: the last
// stable one, one above it, or one that a peer fetches. Else it returns nil.
func (e *Engine) CheckpointState(n uint64) *message.State {
	if c := e.checkpointAt(n); c != nil {
		return c.state
	}
	return nil
}

// LastExecuted returns the number of the last batch.
func (e *Engine) LastExecuted() uint64 { return e.lastN }

// Clients returns the number of clients in the client table.
func (e *Engine) Clients() int { return len(e.clients.byName) }

// StateBytes returns the size of the application's keys and values. MaxStateBytes bounds it.
func (e *Engine) StateBytes() int { return e.store.Size() }

// ExecutedRequests returns how many operations were executed, without duplicates.
func (e *Engine) ExecutedRequests() uint64 { return e.executed }

// ClientInfo returns a client's lowest open number, and one more than its highest executed one.
func (e *Engine) ClientInfo(name string) (low, next uint64) {
	if c := e.clients.byName[name]; c != nil {
		return c.low, c.high
	}
	return 0, 0
}

// Lookup returns the outcome of one request as this replica knows it; session 0 is any. realSession
// is the session under which the number was executed. Later batches do not change the result.
//
// Under any session, the outcome for a client that the table may have forgotten is StatusExpired. Under
// a given session it is StatusNotExecuted, because the caller waits for a request that can still be executed.
func (e *Engine) Lookup(name string, session, number uint64) (r request.Result, realSession uint64) {
	c := e.clients.byName[name]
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
		// The cached result may be wrong if this replica's state was wrong, and was replaced.
		if v, ok := e.clients.cache.find(name, number, session, r.N); ok && e.cfg.Cluster.ValueDigest(v) == r.Digest {
			r.Tombstone, r.Value, r.Digest, r.Size = false, v, crypto.Digest{}, 0
		}
	}
	return r, realSession
}

// resultCache keeps the newest of the results that are tombstones in the client table, for
// clients that ask late. It is local: its content changes no digest.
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

const resultOverhead = 200 // bytes of an entry beside its value

// add adds a copy of value, and removes the oldest results if there is no room.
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

// find returns the result of a number that was executed at n. The caller must not change it.
func (r *resultCache) find(client string, number, session, n uint64) ([]byte, bool) {
	e := r.results[resultKey{client, number}]
	if e == nil || e.session != session || e.n != n {
		return nil, false
	}
	return e.value, true
}
