package users

import (
	"context"
	"slices"
	"sync"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// maxWaiting limits the logins in a queue. One host may have half of them, one name at that host a quarter, and one
// connection an eighth. Further logins are refused.
const maxWaiting = 8192

// A route says where a login comes from: the caller's host, the user's name and the caller's connection.
type route [3]string

// A queue admits one login at a time. Hosts take turns, as do the names at one host, which may be a load balancer, and
// the connections that use one name.
//
// It is a tree of gates, each of which admits one login at a time, in the order of arrival. A login passes the gates
// from its connection's to the root, so each branch has only one login waiting at the gate above it.
type queue struct {
	mu    sync.Mutex
	gates map[branch]*gate
}

// A branch is the first depth parts of a route.
type branch struct {
	route route
	depth int
}

type gate struct {
	branch branch
	turn   chan struct{}
	logins int // logins counts those in the gate's branch. The queue's mutex guards it.
}

// enter waits for a login's turn, which lasts until leave is called.
func (q *queue) enter(ctx context.Context, from route) (leave func(), err error) {
	gates, fits := q.join(from)
	var passed []*gate
	leave = func() {
		for _, g := range slices.Backward(passed) {
			<-g.turn
		}
		q.part(gates)
	}

	if !fits {
		leave()
		return nil, ErrBusy
	}

	for _, g := range slices.Backward(gates) {
		if err := wait.Send(ctx, g.turn, struct{}{}); err != nil {
			leave()
			return nil, err
		}
		passed = append(passed, g)
	}
	return leave, nil
}

// join counts a login at the gates on its route. It returns them, beginning with the root, and whether all had room.
func (q *queue) join(from route) (gates []*gate, fits bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.gates == nil {
		q.gates = make(map[branch]*gate)
	}

	fits = true
	for depth := range len(from) + 1 {
		b := branch{depth: depth}
		copy(b.route[:], from[:depth])
		g := q.gates[b]
		if g == nil {
			g = &gate{branch: b, turn: make(chan struct{}, 1)}
			q.gates[b] = g
		}

		g.logins++
		fits = fits && g.logins <= maxWaiting>>depth
		gates = append(gates, g)
	}
	return gates, fits
}

// part undoes join.
func (q *queue) part(gates []*gate) {
	q.mu.Lock()
	defer q.mu.Unlock()

	for _, g := range gates {
		g.logins--
		if g.logins == 0 {
			delete(q.gates, g.branch)
		}
	}
}
