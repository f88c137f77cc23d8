package etcdproxy

import (
	"container/list"
	"context"
	"sync"
	"time"
)

const (
	// A small operation is overdue after overdueTrips round trips, which cover a write's messages, plus overdueMargin.
	overdueTrips  = 3
	overdueMargin = 5 * time.Millisecond
	// The round trip is the shortest latency in the last two windows of roundTripWindow. The proxy thus notices when its
	// link gets slower, but one slow operation at the start of a window does not mislead it.
	roundTripWindow = 5 * time.Second
	// lateMemory is how long the cluster counts as busy after an operation has ended late.
	lateMemory = time.Second
	// nearby is the longest round trip at which short pages are worth the additional round trips.
	nearby = 20 * time.Millisecond
	// maxYield is the longest that one page waits for overdue operations.
	maxYield = 200 * time.Millisecond
)

// smallOps tracks the small operations that are in flight. It is safe for concurrent use.
type smallOps struct {
	mu        sync.Mutex
	inFlight  list.List     // inFlight holds a *smallOp for each operation, oldest first.
	roundTrip time.Duration // roundTrip is the shortest latency in the current window and the previous one.
	fastest   time.Duration // fastest is the shortest latency in the current window.
	window    time.Time     // window is when the current window began.
	late      time.Time     // late is when an overdue operation last ended.
}

type smallOp struct {
	began time.Time
	done  chan struct{} // done is nil until a page waits for the operation.
}

// begin records the start of an operation. The caller must pass the result to end.
func (s *smallOps) begin() *list.Element {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.inFlight.PushBack(&smallOp{began: time.Now()})
}

func (s *smallOps) end(e *list.Element, answered bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.inFlight.Remove(e).(*smallOp)
	now := time.Now()
	if s.isOverdue(o, now) {
		s.late = now
	}
	if answered {
		s.measure(now, now.Sub(o.began))
	}
	if o.done != nil {
		close(o.done)
	}
}

func (s *smallOps) measure(now time.Time, took time.Duration) {
	if s.window.IsZero() {
		s.fastest = took
	}
	if now.Sub(s.window) > roundTripWindow {
		s.roundTrip, s.fastest, s.window = s.fastest, took, now
	}
	s.roundTrip, s.fastest = min(s.roundTrip, took), min(s.fastest, took)
}

func (s *smallOps) isOverdue(o *smallOp, at time.Time) bool {
	return at.Sub(o.began) > overdueTrips*s.roundTrip+overdueMargin
}

// overdue returns a channel that is closed when the oldest operation ends, or nil if none was overdue at the given
// time.
func (s *smallOps) overdue(at time.Time) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.inFlight.Len() == 0 {
		return nil
	}
	o := s.inFlight.Front().Value.(*smallOp)
	if !s.isOverdue(o, at) {
		return nil
	}
	if o.done == nil {
		o.done = make(chan struct{})
	}
	return o.done
}

// conditions reports whether the cluster is nearby, and whether an overdue operation ended within lateMemory.
func (s *smallOps) conditions() (near, busy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.window.IsZero() && s.roundTrip <= nearby, time.Since(s.late) < lateMemory
}

// A yielder holds back the pages of one large result while small operations are overdue. Replicas already put those
// first, but they cannot interrupt a page, and pages also compete for processors and for the downlink. An operation
// that needs several steps would otherwise wait for another page at each of them.
//
// Any caller can keep operations overdue, so the total wait is limited to maxYield plus the time spent on the pages.
type yielder struct {
	// repaid is the time by which the pages will have run for as long as they have waited.
	repaid time.Time
	// contended is set once an operation has been overdue.
	contended bool
}

// yield waits for the operations of s that are overdue now. It returns early if ctx ends, or if the limit is reached.
// It reports whether the next page should be short.
func (y *yielder) yield(ctx context.Context, s *smallOps) (short bool) {
	began := time.Now()
	debt := max(y.repaid.Sub(began), 0)
	ctx, cancel := context.WithTimeout(ctx, maxYield-debt)
	defer cancel()
	for done := s.overdue(began); done != nil && ctx.Err() == nil; done = s.overdue(began) {
		y.contended = true
		select {
		case <-done:
		case <-ctx.Done():
		}
	}
	y.repaid = time.Now().Add(debt + time.Since(began))
	near, busy := s.conditions()
	y.contended = y.contended || busy
	return y.contended && near
}
