package driver

import (
	"strconv"

	"github.com/pbft-go/pbft/server/internal/consensus"
	"github.com/pbft-go/pbft/server/internal/cputime"
)

const (
	// maxQueries and queryBytes limit the queries that wait for the executor, by number and by the size of the
	// requests that they retain. Half of each limit is for this replica's own callers, and the peers share the rest
	// equally, so a flood fills only its sender's share. Beyond that share a query is refused, and the sender retries.
	maxQueries = 1 << 14
	queryBytes = 128 << 20
	// stateQueries is the number of state-transfer queries that each peer may have waiting. Further ones are dropped,
	// and the peer retries.
	stateQueries = 8
	// While batches are waiting, queries get 1/queryTime of the executor's time.
	queryTime = 4
)

// Queue is the executor's queue. It holds tasks, which run in order, and queries. The replicas that sent the queries
// take turns, and within each replica's turns, so do the names that it asks for (lanes.go). Tasks have priority, but
// queries are guaranteed a share of the time. A flood of queries therefore hardly delays batches, and a constant load
// of batches does not starve queries. A Queue is not safe for concurrent use.
type Queue struct {
	tasks     []Task // tasks[first:] are waiting. A task is never refused.
	first     int
	done, put uint64 // done counts the tasks ever taken, and put the tasks ever queued.
	waiting   int    // waiting is the number of waiting queries.
	allowed   int64  // allowed is the time that queries may still use while tasks wait, in the unit of Took.

	turns  cputime.Rota[asker]
	askers []*cputime.Caller[asker] // askers holds the callers of turns, by replica.
	self   int
	now    int64
	// Lanes rest for the names in active: the light readers, and the owners of executed requests. The primary holds
	// requests back for those in readers.
	active, readers cputime.Activity
}

// Task is a batch to execute, or another function that uses the engine.
type Task struct {
	Exec consensus.Exec
	Do   func() // Do, if not nil, is called instead of executing Exec.

	Query bool // Query is set by Queue.Next if Do answers a query.
	from  int
	name  string
}

// A query runs only after the tasks that were queued before it, so that it sees the results of all batches that had
// been handed to the executor by then.
type query struct {
	answer func()
	after  uint64
	bytes  int
	state  bool
}

// NewQueue returns the queue for replica self. Queries from that replica's own callers use self as their sender.
func NewQueue(replicas, self int) *Queue {
	q := &Queue{self: self, active: cputime.Activity{Linger: activeUS}, readers: cputime.Activity{Linger: readingUS}}
	q.Grow(replicas, self)
	return q
}

// Grow makes room for the queries of more replicas.
func (q *Queue) Grow(replicas, self int) {
	for i := len(q.askers); i < replicas; i++ {
		a := q.turns.Caller(strconv.Itoa(i))
		a.State = asker{index: i}
		q.turns.Join(a)
		q.askers = append(q.askers, a)
	}

	// This replica's own callers get half of each limit, and the peers divide the other half. A new peer therefore
	// shrinks the shares of the old ones.
	for i, a := range q.askers {
		parts := 2
		if i != self {
			parts *= len(q.askers) - 1
		}
		a.State.most = maxQueries / parts
		a.State.mostBytes = queryBytes / parts
		a.State.lanes.MaxCallers = a.State.most // A peer can invent names.
	}
}

// Put queues a task.
func (q *Queue) Put(t Task) {
	if q.first > 0 && len(q.tasks) == cap(q.tasks) { // Compact the slice rather than let it grow.
		n := copy(q.tasks, q.tasks[q.first:])
		clear(q.tasks[n:])
		q.tasks = q.tasks[:n]
		q.first = 0
	}

	q.tasks = append(q.tasks, t)
	q.put++
}

// Ask queues a query that retains the given number of request bytes. It returns false if the asking replica's share is
// full. A query that is larger than the share is accepted if the replica's other waiting queries retain no bytes.
func (q *Queue) Ask(from, bytes int, answer func()) bool {
	return q.AskFor(from, "", bytes, answer)
}

// AskFor is like Ask, for a query on behalf of a client's name.
func (q *Queue) AskFor(from int, name string, bytes int, answer func()) bool {
	return q.ask(from, name, query{answer: answer, bytes: bytes})
}

// AskState queues a query from a replica that is fetching the state. It returns false if there is no room.
func (q *Queue) AskState(from int, answer func()) bool {
	return q.askers[from].State.state < stateQueries && q.ask(from, "", query{answer: answer, state: true})
}

// Waiting returns the length of the queue, and the number of queries in it.
func (q *Queue) Waiting() (all, queries int) { return len(q.tasks) - q.first + q.waiting, q.waiting }

// Next removes and returns the next task, if there is one. The caller must call Took after running it.
func (q *Queue) Next() (t Task, ok bool) {
	// A query goes ahead of waiting tasks only on the time that earlier tasks have earned for it (see Took).
	idle := q.first == len(q.tasks)
	if q.waiting > 0 && (idle || q.allowed > 0) {
		t, ok = q.query()
	}
	if ok || idle {
		return t, ok
	}

	t = q.tasks[q.first]
	q.tasks[q.first] = Task{}
	q.done++
	q.first++
	if q.first == len(q.tasks) {
		q.tasks = q.tasks[:0]
		q.first = 0
	}
	return t, true
}

// Took records the duration of a task, in nanoseconds.
func (q *Queue) Took(t *Task, nanos int64) {
	// Each task earns the queries their share of its time. A debt is carried over, but unused time is not, or it would
	// build up until a burst of queries could stall the batches.
	if !t.Query {
		q.allowed = min(q.allowed, 0) + nanos/(queryTime-1)
		return
	}

	q.Charge(t.from, t.name, (nanos+500)/1000)
	q.allowed -= nanos

	// A query that has kept no task waiting leaves no debt.
	if q.first == len(q.tasks) {
		q.allowed = 0
	}
}
