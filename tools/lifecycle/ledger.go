//go:build linux

package main

import (
	"fmt"
	"strconv"
	"sync"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

// A request is one operation of the load.
type request struct {
	cluster.Operation
	least int  // least is the lowest position that the log may give to the request.
	early bool // early is set if an old release executed the request.
}

// A ledger generates the requests of the load and checks their results. Each client has at most one request in flight.
// A ledger is safe for concurrent use.
//
// The "log" application answers with a position. Every request is eventually answered, so the positions must count up
// from 0 in real-time order: a lost request frees a position, and a request that is executed twice takes an extra one.
// With "kv", each client increments its own counter by compare-and-swap, and reads it back.
type ledger struct {
	machine string

	mu        sync.Mutex
	sent      int
	next      int              // next is one more than the highest position so far.
	positions map[int]*request // positions holds the request that got each position.
	answered  map[string][]*request
}

func newLedger(machine string) *ledger {
	return &ledger{machine: machine, positions: map[int]*request{}, answered: map[string][]*request{}}
}

// begin returns the next request of a client.
func (l *ledger) begin(client string) *request {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.sent++
	n := len(l.answered[client])
	q := &request{least: l.next}
	q.Client = client
	q.Number = uint64(n + 1)
	q.Op = fmt.Sprintf("cas %s %d %d", client, n, n+1)
	if n == 0 {
		q.Op = fmt.Sprintf("put %s 1", client)
	}
	return q
}

// finish records the result of a request, and checks it.
func (l *ledger) finish(q *request, result string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	q.Result = result
	l.answered[q.Client] = append(l.answered[q.Client], q)

	if l.machine == "kv" {
		if result != "OK" {
			return fmt.Errorf("%q returned %q: an answered request was lost, or this one was executed twice", q.Op, result)
		}
		return nil
	}

	position, err := strconv.Atoi(result)
	switch {
	case err != nil:
		return fmt.Errorf("%q returned %q, which is not a position", q.Op, result)
	case position < q.least:
		return fmt.Errorf("an answered request was lost: %q got position %d after position %d had been answered",
			q.Op, position, q.least-1)
	case l.positions[position] != nil:
		return fmt.Errorf("an answered request was lost: %q and %q both got position %d",
			l.positions[position].Op, q.Op, position)
	case position >= l.sent:
		return fmt.Errorf("a request was executed twice: %q got position %d, but only %d requests were sent",
			q.Op, position, l.sent)
	}

	l.positions[position] = q
	l.next = max(l.next, position+1)
	return nil
}

// remembered is the number of recent requests per client whose results the replicas must still have. It is well within
// the limits client_window and reply_bytes.
const remembered = 256

// sample returns up to n answered requests of a client, spread evenly from the newest to the
// oldest one that replicas remember.
func (l *ledger) sample(client string, n int) (some []*request) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.answered[client]
	all = all[max(0, len(all)-remembered):]
	n = min(n, len(all))
	for i := range n {
		some = append(some, all[len(all)-1-i*(len(all)-1)/max(1, n-1)])
	}
	return some
}

// checkRepeat checks the result of sending an answered request again.
func checkRepeat(q *request, result string) error {
	if result != q.Result {
		return fmt.Errorf("an answer changed: request %d of %s, %q, returned %q at first and %q now",
			q.Number, q.Client, q.Op, q.Result, result)
	}
	return nil
}

// checkCounter checks the result of reading the counter of a client that has no request in flight.
func (l *ledger) checkCounter(client, result string) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	want := "NOT_FOUND"
	if n := len(l.answered[client]); n > 0 {
		want = strconv.Itoa(n)
	}
	if result != want {
		return fmt.Errorf("the counter of %s reads %q, want %q", client, result, want)
	}
	return nil
}

func (l *ledger) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.sent
}
