package kv

import (
	"bytes"
	"errors"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file checks a plan against the spaces and the limits, and writes all of it or nothing.

// The text of errNoExpiry is replicated state.
var errNoExpiry = errors.New("keys expire only in the built-in application kv, and this cluster has extended it; " +
	"leave out ttl_seconds")

// runAtomically executes an operation that writes, and needs a plan.
func (w *writer) runAtomically(op *kvop.Op) {
	for _, key := range op.Keys() {
		w.expireIfOverdue(key)
	}

	// What a client may not do is refused whatever the conditions say, so that the mistake shows at its first attempt.
	p := newPlan(op)
	w.checkSteps(p)
	if p.failed() {
		w.results.Append(p.appendResult)
		return
	}

	// The value of an add is no longer than its step, so only an operation that gets values can find the batch full.
	p.evaluate(w.st)
	gets := slices.ContainsFunc(p.steps, func(step kvop.Op) bool { return step.Verb == kvop.Get })
	if gets && !w.hasRoomFor(p.mayBeSmall, p.appendResult) {
		w.refuse(errBatchFull)
		return
	}

	if !p.failed() {
		w.commit(p)
	}
	w.results.Append(p.appendResult)
}

// checkSteps fails a plan that has a step which this client cannot execute in any state.
func (w *writer) checkSteps(p *plan) {
	for i := 0; i < len(p.steps) && !p.failed(); i++ {
		switch step := &p.steps[i]; {
		case step.Writes() && !w.mayWrite(step.Key):
			p.fail(i, statemachine.ErrNotWriter)
		case step.TTL > 0 && !w.expiry:
			p.fail(i, errNoExpiry)
		}
	}
}

// An edit changes either the entry of a write, or its timer. The state can refuse only one that grows.
type edit struct {
	*write
	ofTimer     bool
	growth      int // growth is what the edit adds to the state's own size.
	indexGrowth int // indexGrowth is what it adds to the charge for the index.
}

// commit makes the writes of a plan, or fails the plan.
func (w *writer) commit(p *plan) {
	var growing, others []edit
	needed := 0
	for _, e := range w.editsOf(p) {
		if e.growth > 0 {
			growing = append(growing, e)
			needed += e.growth
		} else {
			others = append(others, e)
		}
	}

	if w.checkRoom(p, growing, others); p.failed() {
		return
	}

	for i := range p.values {
		p.values[i] = bytes.Clone(p.values[i]) // The first edit invalidates what points into the state.
	}
	for i := range p.writes {
		w.past.remember(p.writes[i].key, w.st)
	}

	// The limit applies to the whole, so room is freed before it is taken. But only as much is freed in advance as may
	// be needed, because it must be copied in case it has to be put back.
	freeing := 0
	for freed := 0; freed < needed && freeing < len(others); freeing++ {
		freed -= others[freeing].growth
	}

	err := statemachine.Atomically(w.st, func(st statemachine.State) error {
		for _, e := range slices.Concat(others[:freeing], growing) {
			if !w.edit(st, e) {
				p.fail(e.step, errFull)
				return errFull
			}
		}
		return nil
	})
	if err != nil {
		return
	}

	for _, e := range others[freeing:] {
		w.edit(w.st, e)
	}
}

// editsOf returns the edits that the writes of a plan need.
func (w *writer) editsOf(p *plan) []edit {
	const timerValue = 8

	edits := make([]edit, 0, len(p.writes))
	for i := range p.writes {
		x := &p.writes[i]
		old, existed := w.st.Get(x.key)
		growth := sizeOf(x.key, len(x.value), x.exists) - sizeOf(x.key, len(old), existed)
		edits = append(edits, edit{write: x, growth: growth})

		_, hadTimer := w.expiresAt(x.key)
		expires := x.ttl > 0
		if !x.keepsExpiry && (hadTimer || expires) {
			growth = sizeOf(x.key, timerValue, expires) - sizeOf(x.key, timerValue, hadTimer)
			indexGrowth := w.indexChargeOf(x.key, expires) - w.indexChargeOf(x.key, hadTimer)
			edits = append(edits, edit{write: x, ofTimer: true, growth: growth, indexGrowth: indexGrowth})
		}
	}
	return edits
}

// edit makes an edit in st, and reports whether there was room for it.
func (w *writer) edit(st statemachine.State, e edit) bool {
	switch {
	case e.ofTimer && e.ttl > 0:
		return statemachine.SetTimer(st, e.key, w.timeUS+e.ttl.Microseconds()) == nil
	case e.ofTimer:
		statemachine.CancelTimer(st, e.key)
	case e.exists:
		return st.Put(e.key, e.value)
	default:
		st.Delete(e.key)
	}
	return true
}
