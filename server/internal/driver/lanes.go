package driver

import (
	"strings"

	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

// This file applies the rule of package cputime to the executor's queries.

const (
	// A lane's budget refills at 1/readShare of the time, or at 1/backgroundShare for background work. Reads get less
	// because clients resubmit late ones as ordered requests, which take further time.
	readShare       = 16
	backgroundShare = 8
	// burstUS is the size of a budget. It absorbs a burst of small reads, or one that the operating system interrupts,
	// which would otherwise pause all programs behind a proxy.
	burstUS = 100_000
	// ordinaryQueryUS is the time that a query may take free of charge, so that names with cheap reads never rest.
	ordinaryQueryUS = 15
	// activeUS is how long others rest for a name after its last query or request. It outlasts the requests that one
	// name may have in flight, because those keep the others silent.
	activeUS = 100_000
	// readingUS is how long the primary is told of a light name after its last query.
	readingUS = 50_000
	// adminQueries is the number of queries that each administrator may have waiting even if the queue is full.
	adminQueries = 16
)

// asker holds the waiting queries of one replica.
type asker struct {
	index           int
	lanes           cputime.Rota[lane]
	most, mostBytes int // most and mostBytes are the upper limits for the fields count and bytes.
	count, bytes    int
	state           int // state is the number of waiting state-transfer queries.
}

// A lane holds the queries that one replica asks on behalf of one name, oldest first. Replicas do not share lanes,
// because a faulty one could spend any name's budget.
type lane struct {
	owner      string // owner is the name without cputime.Background. A lane that has no owner never rests.
	background bool
	queries    []query
	bytes      int
	budget     cputime.Budget
	last       int64 // last is the time that the latest query took.
}

// lane returns the lane of a name, and creates it if necessary.
func (a *asker) lane(name string) *cputime.Caller[lane] {
	c := a.lanes.Caller(name)
	if l := &c.State; l.budget.Share == 0 { // The rota has just added the lane.
		l.owner, l.background = strings.CutPrefix(c.Name, cputime.Background)
		l.budget = cputime.Budget{Share: readShare, Burst: burstUS}
		if l.background {
			l.budget.Share = backgroundShare
		}
	}
	return c
}

// ask queues a query in the lane of a replica and a name. It returns false if there is no room.
func (q *Queue) ask(from int, name string, x query) bool {
	replica := &q.askers[from].State
	caller := replica.lane(name)
	l := &caller.State

	fitsCount := cputime.Fits(len(l.queries), replica.count, replica.most)
	fitsBytes := replica.bytes == 0 || cputime.Fits(l.bytes, replica.bytes+x.bytes, replica.mostBytes)
	if !fitsCount || !fitsBytes {
		// A flood must not lock out the administrators, who can end it. A peer could merely claim to be asking for
		// one, so their reserve is only for this replica's own callers.
		reserved := from == q.self && request.NameOf(l.owner) == request.AdminClient && len(l.queries) < adminQueries
		if !reserved {
			return false
		}
	}

	// A light name is active from the moment it asks, so that overdrawn lanes already rest while its query waits.
	if l.owner != "" && !l.background && l.budget.Light(q.now) {
		q.active.Notice(l.owner, q.now)
		q.readers.Notice(l.owner, q.now)
	}

	x.after = q.put
	l.queries = append(l.queries, x)
	replica.lanes.Join(caller)
	q.count(replica, l, x, 1)
	return true
}

// count adds x to the totals if sign is 1, and subtracts it if sign is -1.
func (q *Queue) count(a *asker, l *lane, x query, sign int) {
	q.waiting += sign
	a.count += sign
	a.bytes += sign * x.bytes
	l.bytes += sign * x.bytes
	if x.state {
		a.state += sign
	}
}

// query removes and returns the next query in turn.
func (q *Queue) query() (t Task, ok bool) {
	// The replica is chosen before the name, so a peer gains no turns by inventing names.
	replica := q.turns.Next(func(a *asker) bool { return a.lanes.Next(q.ready) != nil })
	if replica == nil {
		return t, false
	}
	a := &replica.State
	caller := a.lanes.Next(q.ready)
	q.turns.Begin(replica)
	a.lanes.Begin(caller)

	// A lane that becomes empty keeps its array, so a client that asks one query at a time causes no allocations here.
	l := &caller.State
	next := l.queries[0]
	l.queries[0] = query{}
	if len(l.queries) == 1 {
		l.queries = l.queries[:0]
		a.lanes.Leave(caller)
	} else {
		l.queries = l.queries[1:]
	}

	q.count(a, l, next, -1)
	return Task{Do: next.answer, Query: true, from: a.index, name: caller.Name}, true
}

// ready reports whether a lane's first query may run.
func (q *Queue) ready(l *lane) bool { return l.queries[0].after <= q.done && !q.rests(l) }

// rests reports whether a lane is overdrawn while another name is active. That name may be silent only because it is
// waiting for slower replicas to answer the lane's latest query, so the lane allows for the length of that query.
func (q *Queue) rests(l *lane) bool {
	return q.now < l.budget.OverdrawnUntil() && q.active.Rival(l.owner, q.now-l.last) != ""
}

// SetTime advances the clock by which names rest, in microseconds. While names rest, Next may return nothing although
// queries are waiting, and the host has to try again later.
func (q *Queue) SetTime(now int64) {
	q.now = now

	// A lane is kept until its budget has refilled. Otherwise a name could shed its debt by pausing briefly.
	for _, a := range q.askers {
		a.State.lanes.Forget(now, func(l *lane) bool { return !l.budget.Full(now) })
	}
}

// Heavy reports whether the queries that a replica asks for a name have used up more than half of their budget.
func (q *Queue) Heavy(from int, name string) bool {
	c := q.askers[from].State.lanes.Lookup(name)
	return c != nil && !c.State.budget.Light(q.now)
}

// Charge records the duration of a query, in microseconds.
func (q *Queue) Charge(from int, name string, took int64) {
	a := &q.askers[from].State
	caller := a.lane(name)
	q.turns.Charge(q.askers[from], took)
	a.lanes.Charge(caller, took)

	l := &caller.State
	if l.owner == "" {
		return
	}

	// A query that is quicker than an ordinary one has a negative cost, and so makes up for slower ones.
	cost := (took - ordinaryQueryUS) * q.routes(from, name)
	l.last = took
	l.budget.Charge(q.now-took, cost)
	if l.budget.Light(q.now) {
		q.active.Notice(l.owner, q.now)
	}
}

// routes returns the number of lanes that divide a name's share, if replica from asks. These are the name's heavy
// lanes, so that it gains nothing by asking through several replicas. A light lane keeps its share, whatever a faulty
// replica asks in the same name.
func (q *Queue) routes(from int, name string) (n int64) {
	if !q.Heavy(from, name) {
		return 1
	}

	for i := range q.askers {
		if q.Heavy(i, name) {
			n++
		}
	}
	return n
}

// Executed makes overdrawn lanes rest for the owners in a batch. It also sets the Rival of each cost, so that the core
// can make costly owners yield to light readers.
func (q *Queue) Executed(costs []cputime.Cost) {
	for i := range costs {
		c := &costs[i]
		c.Rival = q.readers.Rival(c.Owner, q.now) // The clock still shows the beginning of the batch.
		q.active.Notice(c.Owner, q.now+c.Took)
	}
}
