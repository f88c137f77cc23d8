package cputime

import (
	"container/list"
	"context"
	"errors"
	"sync"
	"time"
)

// maxCallers bounds the memory of a Scheduler whose callers can invent names.
const maxCallers = 4096

// ErrBusy is returned for a call that exceeds Limits.MaxWaiting.
var ErrBusy = errors.New("too many calls are waiting for their turn")

// Limits configures a Scheduler. With the zero value, it runs one turn at a time, and never rests.
type Limits struct {
	// Share and Burst describe the Budget. All callers have the same one, so more names do not get more time.
	Share int64
	Burst time.Duration
	// WantedUntil returns until when others want the time, which ends a rest. If it is nil, they always do.
	WantedUntil func() time.Time
	// Slots is the number of callers whose turns may overlap.
	Slots int
	// MaxWaiting, unless it is 0, is the number of callers that may wait during a rest, with one call each.
	MaxWaiting int
}

// A Scheduler makes goroutines take turns. It is safe for concurrent use.
type Scheduler struct {
	limits Limits
	origin time.Time // origin is the time 0 of the rota and the budget.

	mu      sync.Mutex
	rota    Rota[calls]
	budget  Budget
	running int
	timer   *time.Timer // timer ends the current rest. It is nil until the first one.
}

// calls holds the calls of one caller.
type calls struct {
	waiting list.List // waiting holds a channel for each call, oldest first, which is closed when its turn begins.
	running bool
}

// NewScheduler returns a scheduler. It starts no goroutine, so it need not be closed.
func NewScheduler(l Limits) *Scheduler {
	l.Slots = max(l.Slots, 1)
	return &Scheduler{
		limits: l,
		origin: time.Now(),
		rota:   Rota[calls]{MaxCallers: maxCallers},
		budget: Budget{Share: l.Share, Burst: l.Burst.Microseconds()},
	}
}

// Do waits for the caller's turn, and then calls work, which returns how long it kept the replica busy. A caller's
// calls run one at a time, in order. If the call is refused, or ctx ends before its turn, work is not called.
func (s *Scheduler) Do(ctx context.Context, caller string, work func() (time.Duration, error)) error {
	c, err := s.awaitTurn(ctx, caller)
	if err != nil {
		return err
	}

	var took time.Duration
	began := s.clock(time.Now())
	defer func() { // The slot must be freed even if work panics.
		s.mu.Lock()
		defer s.mu.Unlock()

		s.rota.Charge(c, took.Microseconds())
		s.budget.Charge(began, took.Microseconds())
		c.State.running = false
		s.running--
		s.dispatch()
	}()

	took, err = work()
	return err
}

// clock converts t to the microseconds that the rota and the budget use.
func (s *Scheduler) clock(t time.Time) int64 { return t.Sub(s.origin).Microseconds() }

// awaitTurn returns once a turn of the named caller has begun.
func (s *Scheduler) awaitTurn(ctx context.Context, name string) (*Caller[calls], error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.rota.Forget(s.clock(time.Now()), func(c *calls) bool { return c.running })
	caller := s.rota.Caller(name)
	limit := s.limits.MaxWaiting
	lineFull := caller.waits || s.rota.Waiting() >= limit
	if limit > 0 && s.rest() > 0 && lineFull {
		return nil, ErrBusy
	}

	// Every call joins the line, so that dispatch alone decides who goes next. It may begin this turn at once.
	begun := make(chan struct{})
	call := caller.State.waiting.PushBack(begun)
	s.rota.Join(caller)
	s.dispatch()

	s.mu.Unlock()
	select {
	case <-begun:
	case <-ctx.Done():
	}
	s.mu.Lock()

	// The turn may have begun just as ctx ended. It then holds a slot, which only Do can free, so it has to be taken.
	select {
	case <-begun:
		return caller, nil
	default:
		s.remove(caller, call)
		return nil, ctx.Err()
	}
}

// remove takes a call out of the line, and returns its channel.
func (s *Scheduler) remove(c *Caller[calls], call *list.Element) chan struct{} {
	if c.State.waiting.Len() == 1 {
		s.rota.Leave(c)
	}
	return c.State.waiting.Remove(call).(chan struct{})
}

// rest returns how long it is until the next turn may begin.
func (s *Scheduler) rest() time.Duration {
	rest := time.Duration(s.budget.OverdrawnUntil()-s.clock(time.Now())) * time.Microsecond
	if s.limits.WantedUntil != nil {
		rest = min(rest, time.Until(s.limits.WantedUntil()))
	}
	return rest
}

// dispatch begins every turn that may begin now. The caller must hold s.mu.
func (s *Scheduler) dispatch() {
	for s.running < s.limits.Slots {
		c := s.rota.Next(func(c *calls) bool { return !c.running })
		if c == nil {
			return
		}

		if rest := s.rest(); rest > 0 {
			s.dispatchAfter(rest)
			return
		}

		s.rota.Begin(c)
		c.State.running = true
		s.running++
		begun := s.remove(c, c.State.waiting.Front())
		close(begun)
	}
}

// dispatchAfter calls dispatch when a rest is over. The caller must hold s.mu.
func (s *Scheduler) dispatchAfter(rest time.Duration) {
	if s.timer != nil {
		s.timer.Reset(rest)
		return
	}

	s.timer = time.AfterFunc(rest, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.dispatch()
	})
}
