package cputime

import (
	"maps"
	"slices"
)

// forgetEvery is the interval at which a Rota looks for callers that it no longer needs.
const forgetEvery = 1_000_000

// A Rota decides whose turn it is: that of the waiting caller that has used the least time. Equal callers go round in
// a circle. A caller earns nothing by staying away, and owes nothing for time that nobody else was waiting for.
//
// T is what the Rota's user keeps for each caller. The zero value is ready for use.
type Rota[T any] struct {
	// MaxCallers, unless it is 0, bounds the callers that are told apart. Any further ones share the empty name.
	MaxCallers int

	callers map[string]*Caller[T]
	waiting []*Caller[T] // waiting is a ring that begins at the index first.
	first   int
	// level is the time that the caller of the latest turn had used before it. Nobody counts as having used less.
	level  int64
	forgot int64 // forgot is the time at which Forget last went through the callers.
}

// A Caller is somebody who takes turns in a Rota.
type Caller[T any] struct {
	Name  string
	State T

	used  int64
	waits bool
}

// Lookup returns the caller with the given name, or nil.
func (r *Rota[T]) Lookup(name string) *Caller[T] { return r.callers[name] }

// Caller returns the caller with the given name, and adds it if necessary.
func (r *Rota[T]) Caller(name string) *Caller[T] {
	c := r.callers[name]
	switch {
	case c != nil:
		return c
	case r.callers == nil:
		r.callers = map[string]*Caller[T]{}
	case name != "" && r.MaxCallers > 0 && len(r.callers) >= r.MaxCallers:
		return r.Caller("")
	}

	c = &Caller[T]{Name: name}
	r.callers[name] = c
	return c
}

// Join makes c wait for turns, unless it does already.
func (r *Rota[T]) Join(c *Caller[T]) {
	// The place just before first is the end of the ring, so the newcomer goes after the callers that are its equals.
	if !c.waits {
		c.waits = true
		r.waiting = slices.Insert(r.waiting, r.first, c)
		r.first++
	}
}

// Leave removes c from the waiting callers.
func (r *Rota[T]) Leave(c *Caller[T]) {
	i := slices.Index(r.waiting, c)
	c.waits = false
	r.waiting = slices.Delete(r.waiting, i, i+1)
	if i < r.first {
		r.first--
	}
}

// Waiting returns the number of waiting callers.
func (r *Rota[T]) Waiting() int { return len(r.waiting) }

// Next returns the caller whose turn it is among those that are ready, or nil. It changes nothing.
func (r *Rota[T]) Next(ready func(*T) bool) (next *Caller[T]) {
	for i := range r.waiting {
		c := r.waiting[(r.first+i)%len(r.waiting)]
		if (next != nil && c.used >= next.used) || !ready(&c.State) {
			continue
		}

		// Nobody counts as having used less than the level, so no later caller in the ring can beat this one.
		if c.used <= r.level {
			return c
		}
		next = c
	}
	return next
}

// Begin starts a turn of c, which Next has returned. c keeps waiting for further turns until it leaves.
func (r *Rota[T]) Begin(c *Caller[T]) {
	r.first = slices.Index(r.waiting, c) + 1
	r.level = max(r.level, c.used)
}

// Charge adds to the time that c has used.
func (r *Rota[T]) Charge(c *Caller[T], took int64) { c.used = max(c.used, r.level) + took }

// Forget removes the callers that are not waiting, unless their state is still needed. While others wait, it also keeps
// those that are ahead, which could otherwise jump the line by leaving it. Most calls return at once.
func (r *Rota[T]) Forget(now int64, needed func(*T) bool) {
	if now-r.forgot < forgetEvery {
		return
	}

	r.forgot = now
	maps.DeleteFunc(r.callers, func(_ string, c *Caller[T]) bool {
		ahead := c.used > r.level && len(r.waiting) > 0
		return !c.waits && !ahead && !needed(&c.State)
	})
}
