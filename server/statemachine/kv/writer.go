package kv

import (
	"errors"
	"strconv"

	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/kvstate"
	"github.com/pbft-go/pbft/server/statemachine"
)

// A writer makes the changes of one batch, and collects its results.
type writer struct {
	st      statemachine.State
	results *statemachine.Results
	past    *past // past is nil unless the store keeps earlier values.
	timeUS  int64

	indexBytes   kvstate.IndexMeter
	expiry       bool // expiry is set if keys can expire. Every timer then belongs to the entry with the same key.
	chargesIndex bool // chargesIndex is set if a timer's place in the index counts towards the limits.
	sparesSmall  bool // sparesSmall is set if a batch that is full still gives small results.

	spaces statemachine.Spaces
	name   string // name is the client that has submitted the current command, if there are spaces.
}

// The texts of these errors are replicated state.
var (
	errFull      = errors.New("the state is full: delete keys, or store less under them")
	errBatchFull = errors.New("the values of this batch have " + strconv.Itoa(MaxResults) +
		" bytes already: ask again, under a new number")
)

func (w *writer) mayWrite(key []byte) bool { return w.spaces.Allows(w.name, key) }

func (w *writer) refuse(reason error) { w.results.AddString("ERROR " + reason.Error()) }

// isBatchFull reports whether the batch's results are too large for a further large one. All replicas execute the
// same batch, so they all make the same decision.
func (w *writer) isBatchFull() bool { return w.results.Size() >= MaxResults }

// give adds the result that f appends, or an error if the batch has no room for it. mayBeSmall reports false if the
// result is sure to be large, and must be much cheaper than f in that case.
func (w *writer) give(mayBeSmall func() bool, f func(b []byte) []byte) {
	if !w.hasRoomFor(mayBeSmall, f) {
		w.refuse(errBatchFull)
		return
	}
	w.results.Append(f)
}

// giveValue is like give, for a result that holds one value.
func (w *writer) giveValue(value []byte, f func(b []byte) []byte) {
	w.give(func() bool { return len(value) <= rules.SmallResult }, f)
}

// hasRoomFor reports whether the batch has room for a result. The arguments are those of give.
func (w *writer) hasRoomFor(mayBeSmall func() bool, f func(b []byte) []byte) bool {
	return !w.isBatchFull() || (w.sparesSmall && mayBeSmall() && len(f(nil)) <= rules.SmallResult)
}

// put stores a value that does not expire, and adds either success or an error to the results.
func (w *writer) put(key, value, success []byte) {
	if _, expires := w.expiresAt(key); expires {
		w.putOverExpiry(key, value, success)
		return
	}

	if err := w.checkPut(key, value); err != nil {
		w.refuse(err)
		return
	}

	w.past.remember(key, w.st)
	if !w.st.Put(key, value) {
		w.refuse(errFull)
		return
	}
	w.results.Add(success)
}

// putOverExpiry is like put for a key that was going to expire. The value may use the room that the timer frees.
func (w *writer) putOverExpiry(key, value, success []byte) {
	p := newPlan(&kvop.Op{Verb: kvop.Put, Key: key, Value: value})
	w.checkSteps(p)
	if !p.failed() {
		p.evaluate(w.st)
		w.commit(p)
	}

	if p.err != nil {
		w.refuse(p.err)
		return
	}
	w.results.Add(success)
}

// delete removes an entry, and adds success, absent or an error to the results.
func (w *writer) delete(key, success, absent []byte) {
	if !w.mayWrite(key) {
		w.refuse(statemachine.ErrNotWriter)
		return
	}
	if _, found := w.st.Get(key); !found {
		w.results.Add(absent)
		return
	}

	w.past.remember(key, w.st)
	w.st.Delete(key)
	w.cancelExpiry(key)
	w.results.Add(success)
}

// expiresAt returns the time at which an entry expires, and reports whether it does.
func (w *writer) expiresAt(key []byte) (atUS int64, ok bool) {
	if !w.expiry {
		return 0, false
	}
	return statemachine.TimerAt(w.st, key)
}

func (w *writer) cancelExpiry(key []byte) {
	if w.expiry {
		statemachine.CancelTimer(w.st, key)
	}
}

// expireIfOverdue must be called for each key that a write names, before the write looks at it. Timers can be late, and
// the holder of a lock must not be able to renew it after its time, nor keep others out.
func (w *writer) expireIfOverdue(key []byte) {
	if atUS, ok := w.expiresAt(key); ok && atUS <= w.timeUS {
		w.cancelExpiry(key)
		w.expire(key)
	}
}

// expire deletes an entry whose timer is gone, and records that in the history.
func (w *writer) expire(key []byte) {
	w.past.remember(key, w.st)
	w.st.Delete(key)
	statemachine.Emit(w.st, kvop.ExpiredTopic, key)
}
