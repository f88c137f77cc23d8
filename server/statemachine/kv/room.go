package kv

import (
	"errors"

	"github.com/pbft-go/pbft/internal/base/phrase"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file checks writes against the quotas and the limit on the state. A write that adds no bytes in total is allowed
// even if there are too many already, so a full space or state can still delete, and renew its locks.
//
// The index of timers takes several times the memory of the timers themselves, and the state does not count it. From
// version 9 of the rules on, the store charges it to the owners of the keys. It derives that charge from the timers.

// errTooManyExpiries is a result under version 8 of the rules, so its text is replicated state.
var errTooManyExpiries = errors.New(phrase.TooManyExpiries)

// sizeOf returns what an entry or a timer counts towards the state's own size.
func sizeOf(key []byte, valueSize int, exists bool) int {
	if !exists {
		return 0
	}
	return statemachine.EntryOverhead + len(key) + valueSize
}

// indexChargeOf returns what a key is charged for its place in the index, if it expires.
func (w *writer) indexChargeOf(key []byte, expires bool) int {
	if !expires || !w.chargesIndex {
		return 0
	}
	return kvstate.IndexOverhead + len(key)
}

// chargedIndex returns what a space, or kvstate.WholeState, is charged for the index.
func (w *writer) chargedIndex(space int) int {
	if !w.chargesIndex {
		return 0
	}
	return w.indexBytes(w.st, space)
}

func (w *writer) roomInSpace(space int) int {
	return max(w.spaces[space].Quota-statemachine.SpaceBytes(w.st, space)-w.chargedIndex(space), 0)
}

func (w *writer) roomInState() int {
	used, limit := statemachine.Size(w.st)
	return max(limit-used-w.chargedIndex(kvstate.WholeState), 0)
}

// checkPut returns the reason why the client cannot store a value under a key that does not expire, or nil. The state
// may still refuse the value.
func (w *writer) checkPut(key, value []byte) error {
	if err := w.spaces.CheckPut(w.st, w.name, key, value); err != nil || w.chargedIndex(kvstate.WholeState) == 0 {
		return err
	}

	// Overwriting a key needs room only for the growth of its value. Checking that last spares most writes a lookup.
	fits := func(room int) bool {
		if sizeOf(key, len(value), true) <= room {
			return true
		}
		old, existed := w.st.Get(key)
		return existed && len(value)-len(old) <= room
	}

	switch {
	case len(w.spaces) > 0 && !fits(w.roomInSpace(w.spaces.Find(key))):
		return statemachine.ErrQuota
	case !fits(w.roomInState()):
		return errFull
	}
	return nil
}

// checkRoom fails a plan if there is no room for its edits. The state may still refuse them.
func (w *writer) checkRoom(p *plan, growing, others []edit) {
	if len(w.spaces) > 0 {
		if e := firstWithoutRoom(growing, others, w.spaces.Find, w.roomInSpace); e != nil {
			p.fail(e.step, statemachine.ErrQuota)
			return
		}
	}

	if w.chargesIndex {
		whole := func([]byte) int { return kvstate.WholeState }
		if e := firstWithoutRoom(growing, others, whole, func(int) int { return w.roomInState() }); e != nil {
			p.fail(e.step, errFull)
		}
		return
	}

	for _, e := range growing {
		if e.ofTimer && w.isIndexFull() {
			p.fail(e.step, errTooManyExpiries)
			return
		}
	}
}

// firstWithoutRoom returns the first of the growing edits that exceeds the room in its part of the state, or nil.
func firstWithoutRoom(growing, others []edit, partOf func(key []byte) int, roomIn func(part int) int) *edit {
	added := make(map[int]int)
	for _, e := range others {
		added[partOf(e.key)] += e.growth + e.indexGrowth
	}

	for i, e := range growing {
		part := partOf(e.key)
		added[part] += e.growth + e.indexGrowth
		if added[part] > roomIn(part) {
			return &growing[i]
		}
	}
	return nil
}

// isIndexFull reports whether version 8 of the rules allows no further timers. It bounds the index for all spaces
// together.
func (w *writer) isIndexFull() bool {
	_, limit := statemachine.Size(w.st)
	return w.indexBytes(w.st, kvstate.WholeState) >= limit/4
}
