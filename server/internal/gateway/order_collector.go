package gateway

import (
	"bytes"
	"slices"
	"sync"

	"golang.org/x/time/rate"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/base/wait"
	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/protocol/idempotency"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

const (
	// maxWaiters bounds the number of callers that are waiting for an outcome.
	maxWaiters = 65536
	// maxSameWaiters bounds the number of callers that are waiting for the same request.
	maxSameWaiters = 256
	// maxWaitingValues bounds the bytes of results that are held until f+1 replicas have answered. Beyond it, only digests
	// are kept, and the answer is a tombstone. Each replica is guaranteed an equal share even then, so that one replica
	// cannot use up the others' space.
	maxWaitingValues = 64 << 20
	// blindAsks is the number of callers per second for whom all replicas are asked without any sign of loss.
	blindAsks = 16
)

// collector counts the replies of distinct replicas on behalf of waiting callers. It is safe for concurrent use.
type collector struct {
	cluster  crypto.ClusterID
	replicas int
	voters   int // voters is the number of replicas whose replies are delivered.

	asks *rate.Limiter // asks enforces blindAsks.

	mu      sync.Mutex
	waiters map[waitKey][]*waiter
	clients map[string]int // clients counts the waiters of each client id that has any.
	count   int
	values  int   // values is the total size of the results held in votes, in bytes.
	held    []int // held breaks values down by replica.
}

// waitKey identifies the request that a caller is waiting for. It omits the session, because a query may accept any
// session.
type waitKey struct {
	client string
	number uint64
}

// waiter is one caller. All fields except the channels are guarded by the collector's mutex.
type waiter struct {
	key     waitKey
	session uint64 // session is the caller's session, which replies must have, or 0 for any.
	query   bool   // query is set if NOT_EXECUTED counts as an answer.
	local   bool   // local is set if the caller waits for this replica alone to use the number, under any session.
	votes   []vote // votes holds at most one vote per replica.
	reset   bool   // reset is set if an epoch has begun during the wait.
	done    chan agreement
	taken   wait.Bell // taken rings when this replica has executed the number under another session.
}

// vote is the latest reply of one replica.
type vote struct {
	replica message.ReplicaID
	session uint64
	outcome request.Outcome
	result  request.Result
}

// agreement is an outcome that at least f+1 replicas have reported, and hence at least one correct replica.
type agreement struct {
	session  uint64
	result   request.Result
	replicas []uint32
}

func newCollector(c crypto.ClusterID, replicas, voters int) *collector {
	return &collector{cluster: c, replicas: replicas, voters: voters, asks: rate.NewLimiter(blindAsks, blindAsks),
		waiters: map[waitKey][]*waiter{}, clients: map[string]int{}, held: make([]int, replicas)}
}

// resize adapts the collector to a new epoch. An index may now denote a different replica, so all votes are dropped.
// The waiting callers will ask again.
func (c *collector) resize(replicas, voters int) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, all := range c.waiters { //maporder: each by itself
		for _, w := range all {
			w.votes = nil
			w.reset = true
		}
	}

	c.replicas = replicas
	c.voters = voters
	c.values = 0
	c.held = make([]int, replicas)
}

// wait registers a caller, or returns false if too many are waiting. The caller receives from done at most once, and
// must call leave.
func (c *collector) wait(client string, session, number uint64, query bool) (*waiter, bool) {
	return c.add(&waiter{key: waitKey{client: client, number: number}, session: session, query: query})
}

// waitLocally is like wait, for a caller that needs no replies. Its answer has no value, and names no replicas.
func (c *collector) waitLocally(key waitKey, session uint64) (*waiter, bool) {
	return c.add(&waiter{key: key, session: session, local: true})
}

func (c *collector) add(w *waiter) (*waiter, bool) {
	w.done = make(chan agreement, 1)
	w.taken = wait.NewBell()

	c.mu.Lock()
	defer c.mu.Unlock()
	if c.count >= maxWaiters || len(c.waiters[w.key]) >= maxSameWaiters {
		return nil, false
	}

	c.count++
	c.clients[w.key.client]++
	c.waiters[w.key] = append(c.waiters[w.key], w)
	return w, true
}

// mayAskAll reports whether all replicas should be asked now for a caller whose answer is late.
//
// If some replicas have replied, or the links have been replaced, replies may be lost, and only asking brings them
// back. Otherwise the request is probably in a queue. When many are, asking for each would lengthen that queue, and a
// few are enough to make the backups watch the primary.
func (c *collector) mayAskAll(w *waiter) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(w.votes) > 0 || w.reset || c.asks.Allow()
}

// leave removes a caller. Calling it again has no effect.
func (c *collector) leave(w *waiter) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.remove(w)
}

func (c *collector) remove(w *waiter) {
	all := c.waiters[w.key]
	i := slices.Index(all, w)
	if i < 0 {
		return
	}

	for j := range w.votes {
		c.hold(&w.votes[j], -1)
	}
	c.count--
	c.clients[w.key.client]--
	if c.clients[w.key.client] == 0 {
		delete(c.clients, w.key.client)
	}

	if len(all) == 1 {
		delete(c.waiters, w.key)
		return
	}
	c.waiters[w.key] = slices.Delete(all, i, i+1)
}

// waiting returns the number of waiting callers.
func (c *collector) waiting() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.count
}

// busy reports whether any caller is waiting for a request of a client id.
func (c *collector) busy(client string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.clients[client] > 0
}

// conclude gives a local waiter its answer, unless it has one.
func (w *waiter) conclude(a agreement) {
	a.result.Value = nil
	select {
	case w.done <- a:
	default:
	}
}

// announce passes on the results of a block that this replica has executed. It answers the local waiters, and tells the
// callers whose numbers another session has just used. Their requests were dropped as duplicates, so no replica will
// reply unless it is asked.
//
// Another session's duplicate answers no local waiter. It does not say who has used the number, and that may be the
// waiter's own group, in a block that was announced before the wait began.
func (c *collector) announce(client string, session uint64, results []request.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.clients[client] == 0 {
		return
	}

	for i := range results {
		for _, w := range c.waiters[waitKey{client: client, number: results[i].Number}] {
			used := results[i].Status == request.StatusOK || idempotency.VerdictOf(&results[i]).Code != 0
			switch {
			case w.local && (used || w.session == session):
				w.conclude(agreement{session: session, result: results[i]})
			case used && w.session != session:
				w.taken.Ring()
			}
		}
	}
}

// deliver counts one replica's reply for every caller that waits for it.
func (c *collector) deliver(m *message.Reply) {
	if s := m.Result.Status; s < request.StatusOK || s > request.StatusNotExecuted {
		return
	}

	key := waitKey{client: m.Client, number: m.Result.Number}
	c.mu.Lock()
	wanted := len(c.waiters[key]) > 0
	c.mu.Unlock()
	if !wanted {
		return // This is the usual case: f+1 other replicas were faster.
	}

	// The result is hashed without the lock, because it may be large. The waiters may change in the meantime, so they
	// are looked up again below.
	v := vote{replica: m.Replica, session: m.Session, outcome: request.OutcomeOf(c.cluster, &m.Result), result: m.Result}

	c.mu.Lock()
	defer c.mu.Unlock()
	if int(m.Replica) >= c.replicas {
		return
	}
	// Iterate backwards, because removing an answered caller shifts the ones after it.
	all := c.waiters[key]

	for i := len(all) - 1; i >= 0; i-- {
		w := all[i]
		if w.local || (w.session != 0 && w.session != v.session) {
			continue
		}
		if v.outcome.Status == request.StatusNotExecuted && !w.query {
			continue // The request may still be in progress.
		}
		if v.outcome.Status == request.StatusRejected && w.session == 0 {
			continue // The rejection concerns another caller's request, and is not the outcome of the number.
		}

		c.cast(w, v)
		if a, ok := c.agreed(w, &v); ok {
			// This cannot block: the channel has room for one answer, and the waiter is removed before it could get
			// another.
			w.done <- a
			c.remove(w)
		}
	}
}

// cast records v, replacing any previous vote of the same replica.
func (c *collector) cast(w *waiter, v vote) {
	i := slices.IndexFunc(w.votes, func(o vote) bool { return o.replica == v.replica })
	if i < 0 {
		w.votes = append(w.votes, c.keep(w, v))
		return
	}

	c.hold(&w.votes[i], -1)
	w.votes[i] = c.keep(w, v)
}

// keep returns v with its own copy of the result. It keeps only the digest if a matching vote already holds the result,
// or if the collector holds too many bytes.
func (c *collector) keep(w *waiter, v vote) vote {
	if v.result.Tombstone {
		return v
	}

	// The same replica's earlier vote does not count as a copy, because it is about to be replaced.
	known := false
	for i := range w.votes {
		other := &w.votes[i]
		known = known || (other.replica != v.replica && other.equal(&v) && !other.result.Tombstone)
	}

	size := len(v.result.Value)
	if known || c.lacksRoom(v.replica, size) {
		v.result.Value = nil
		v.result.Tombstone = true
		v.result.Digest = v.outcome.Digest
		v.result.Size = uint64(size)
		return v
	}

	v.result.Value = bytes.Clone(v.result.Value)
	c.hold(&v, 1)
	return v
}

// lacksRoom reports whether a result of the given size would exceed both the total limit and the replica's share.
func (c *collector) lacksRoom(replica message.ReplicaID, size int) bool {
	return c.values+size > maxWaitingValues && c.held[replica]+size > maxWaitingValues/c.replicas
}

// hold adds (sign 1) or subtracts (sign -1) the size of a vote's result.
func (c *collector) hold(v *vote, sign int) {
	c.values += sign * len(v.result.Value)
	c.held[v.replica] += sign * len(v.result.Value)
}

func (v *vote) equal(o *vote) bool { return v.session == o.session && v.outcome == o.outcome }

// agreed reports whether f+1 replicas have sent the same outcome as v. Results with equal digests are equal, so any
// copy will do. NOT_EXECUTED needs a full quorum, because correct replicas may lag.
func (c *collector) agreed(w *waiter, v *vote) (agreement, bool) {
	a := agreement{session: v.session}
	for i := range w.votes {
		other := &w.votes[i]
		if !other.equal(v) {
			continue
		}

		// At most one of the matching votes holds the result itself, and it need not be the first.
		if len(a.replicas) == 0 || (a.result.Tombstone && !other.result.Tombstone) {
			a.result = other.result
		}
		a.replicas = append(a.replicas, uint32(other.replica))
	}

	if v.outcome.Status == request.StatusNotExecuted {
		return a, len(a.replicas) >= protocol.Quorum(c.voters)
	}
	return a, len(a.replicas) >= protocol.WeakQuorum(c.voters)
}
