package statemachine

import (
	"bytes"
	"errors"
	"slices"
)

// ErrFull means that the state has no room for an entry or a timer.
var ErrFull = errors.New("the state is full")

// Undoer is implemented by states that can undo their own changes. Applications call [Atomically].
type Undoer interface {
	// Atomically calls f, and keeps or undoes its changes as described for the function [Atomically].
	Atomically(f func() error) error
}

// Atomically calls f, and keeps either all or none of the changes that f makes to its entries and timers.
//
// The changes are undone if f returns an error, which Atomically then returns, or if f panics. They are also undone
// if the state had no room for a Put or a [SetTimer] within f, in which case Atomically returns [ErrFull] unless f
// has an error of its own. So f need not check the result of each Put. Undoing never fails for lack of room.
//
// Calls may be nested. When an inner call fails, only its own changes are undone, and the outer function decides
// whether to go on. Only the state is restored, so update any caches and add the result after Atomically returns.
func Atomically(st State, f func(st State) error) error {
	if u, ok := find[Undoer](st); ok {
		return u.Atomically(func() error { return f(st) })
	}

	r := &recorder{State: st}
	err := r.Atomically(func() error { return f(r) })

	// An event cannot be taken back, so the recorder has held them all until now. None is left if f has failed.
	for _, emit := range r.emits {
		emit()
	}
	return err
}

// A recorder adds Undoer to a state that does not implement it, such as a map in an application's tests.
type recorder struct {
	State
	undo    []func() // each function reverts one change; oldest first
	emits   []func() // each function emits an event that is held back until the outermost call ends
	refused bool     // whether the innermost call of Atomically has run out of room
}

func (r *recorder) unwrap() View { return r.State }

func (r *recorder) Atomically(f func() error) error {
	start := len(r.undo)
	emitted := len(r.emits)
	outerRefused := r.refused
	r.refused = false

	// The changes are undone in a deferred call, so that a panic in f undoes them too. Going backwards restores the
	// oldest value of a key that was written twice.
	keep := false
	defer func() {
		if !keep {
			for _, undo := range slices.Backward(r.undo[start:]) {
				undo()
			}
			r.undo = r.undo[:start]
			r.emits = r.emits[:emitted]
		}
		r.refused = outerRefused
	}()

	err := f()
	if err == nil && r.refused {
		err = ErrFull
	}
	keep = err == nil
	return err
}

func (r *recorder) Put(key, value []byte) bool {
	r.remember(key)
	ok := r.State.Put(key, value)
	r.refused = r.refused || !ok
	return ok
}

func (r *recorder) Emit(topic string, data []byte) {
	data = bytes.Clone(data)
	r.emits = append(r.emits, func() { Emit(r.State, topic, data) })
}

func (r *recorder) Delete(key []byte) {
	r.remember(key)
	r.State.Delete(key)
}

func (r *recorder) remember(key []byte) {
	// Both slices are copied, because the caller may reuse the key, and the value is valid only until the next write.
	old, existed := r.Get(key)
	key = bytes.Clone(key)
	old = bytes.Clone(old)

	r.undo = append(r.undo, func() {
		if !existed {
			r.State.Delete(key)
		} else if !r.State.Put(key, old) {
			panic("statemachine: the state refused an entry that it held before; it must implement Undoer")
		}
	})
}

func (r *recorder) TimerAt(key []byte) (int64, bool) { return TimerAt(r.State, key) }

func (r *recorder) SetTimer(key []byte, atUS int64) error {
	r.rememberTimer(key)
	err := SetTimer(r.State, key, atUS)
	r.refused = r.refused || errors.Is(err, ErrFull)
	return err
}

func (r *recorder) CancelTimer(key []byte) {
	r.rememberTimer(key)
	CancelTimer(r.State, key)
}

func (r *recorder) rememberTimer(key []byte) {
	atUS, existed := r.TimerAt(key)
	key = bytes.Clone(key)

	r.undo = append(r.undo, func() {
		if !existed {
			CancelTimer(r.State, key)
		} else if SetTimer(r.State, key, atUS) != nil {
			panic("statemachine: the state refused a timer that it held before; it must implement Undoer")
		}
	})
}
