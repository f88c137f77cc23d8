//go:build linux

package main

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pbft-go/pbft/tools/internal/cluster"
)

const notFound = "NOT_FOUND"

// A request is one operation of the load.
type request struct {
	cluster.Operation
	least int // least is the lowest position that the log may give to the request.

	lasting  bool // lasting is set for a keyed write whose entry no later write changes.
	failures int  // failures counts the calls of a keyed write that got no answer.
}

// A ledger generates the requests of the load and checks their results. Each client has at most one request in flight.
// A ledger is safe for concurrent use.
//
// The "log" application answers with a position. Every request is eventually answered, so the positions must count up
// from 0 in real-time order: a lost request frees a position, and a request that is executed twice takes an extra one.
// With the other applications, each client with numbers increments its own counter by compare-and-swap, and reads it
// back. The keyed writers create and delete entries, so that their writes still succeed after others have been lost.
type ledger struct {
	machine string

	mu        sync.Mutex
	sent      int
	next      int                   // next is one more than the highest position so far.
	positions map[int]*request      // positions holds the request that got each position.
	answered  map[string][]*request // answered holds the requests without a key, by client.
	keyed     []*request            // keyed holds the others, in the order of their answers.
	begun     map[string]int        // begun counts the keyed writes of each client, including lost ones.
}

func newLedger(machine string) *ledger {
	return &ledger{
		machine: machine, positions: map[int]*request{}, answered: map[string][]*request{}, begun: map[string]int{},
	}
}

// hasState reports whether the application has entries that can be read and mirrored.
func (l *ledger) hasState() bool { return l.machine != "log" }

// all returns the answered requests. The mutex must be held.
func (l *ledger) all() []*request {
	return slices.Concat(append(slices.Collect(maps.Values(l.answered)), l.keyed)...)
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

// beginKeyed returns the next keyed write of a client. Of every four, the last deletes the entry of the first.
func (l *ledger) beginKeyed(client string) *request {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.sent++
	n := l.begun[client]
	l.begun[client]++

	q := &request{least: l.next, lasting: n%4 != 0}
	q.Client = client
	q.Key = fmt.Sprintf("%s-%d", client, n)
	switch {
	case n%4 == 3:
		q.Op = fmt.Sprintf("delete %s/%d", client, n-3)
	case l.machine == "till":
		q.Op = fmt.Sprintf("pay %s/%d", client, n)
	default:
		q.Op = fmt.Sprintf("put %s/%d %d", client, n, l.sent)
	}
	return q
}

// finish records the result of a request, and checks it.
func (l *ledger) finish(q *request, result string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	q.Result = result
	if q.Key == "" {
		l.answered[q.Client] = append(l.answered[q.Client], q)
	} else {
		l.keyed = append(l.keyed, q)
	}

	if l.hasState() {
		// The log shows whether a keyed write was executed once.
		if strings.HasPrefix(result, "ERROR") {
			return fmt.Errorf("%q returned %q", q.Op, result)
		}
		if q.Key == "" && result != "OK" {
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

// lose forgets keyed writes whose loss the operators have accepted. No request may be in flight.
func (l *ledger) lose(lost []*request) {
	l.mu.Lock()
	defer l.mu.Unlock()

	l.sent -= len(lost)
	l.keyed = slices.DeleteFunc(l.keyed, func(q *request) bool { return slices.Contains(lost, q) })
	maps.DeleteFunc(l.positions, func(_ int, q *request) bool { return slices.Contains(lost, q) })
	l.next = len(l.positions)
}

// repay gives the payments from a batch on the result of a corrected server, and returns their number.
func (l *ledger) repay(from uint64, amount string) (changed int) {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, q := range l.keyed {
		if q.Batch >= from && strings.HasPrefix(q.Op, "pay ") {
			q.Result = amount
			changed++
		}
	}
	return changed
}

// latestLasting returns the last answered write that a read can check, other than a client's own, or nil.
func (l *ledger) latestLasting(except string) *request {
	l.mu.Lock()
	defer l.mu.Unlock()

	for _, q := range slices.Backward(l.keyed) {
		if l.hasState() && q.lasting && q.Client != except {
			return q
		}
	}
	return nil
}

// checkEffect checks the result of reading the entry of a lasting write.
func (l *ledger) checkEffect(q *request, result string) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if key, want := effect(q.Op, q.Result); result != want {
		return fmt.Errorf("%s reads %q after %q was answered, want %q", key, result, q.Op, want)
	}
	return nil
}

// remembered is the number of recent requests per client whose results the replicas must still have. It is well within
// the limits client_window and reply_bytes.
const remembered = 256

// sample returns up to n answered requests of a client, spread evenly from the newest to the
// oldest one that replicas remember.
func (l *ledger) sample(client string, n int) []*request {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.answered[client]
	return spread(all[max(0, len(all)-remembered):], n)
}

// sampleKeyed is like sample, for all keyed writes.
func (l *ledger) sampleKeyed(n int) []*request {
	l.mu.Lock()
	defer l.mu.Unlock()
	return spread(l.keyed, n)
}

func spread(all []*request, n int) (some []*request) {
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
	want := notFound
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
