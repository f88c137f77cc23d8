package execution

import "github.com/pbft-go/pbft/server/statemachine"

// Epoch returns the epoch of the next batch.
func (e *Engine) Epoch() uint64 { return e.epochs.number(&e.cfg) }

// CanAnswer reports whether the current state may be read. If it may not, a refused read says nothing about its
// operation.
func (e *Engine) CanAnswer() bool {
	// The administrators may already have been told that a program is approved, so reads are left to the next batch.
	return e.CheckVersions() == nil && !e.wantsProgram()
}

// Answer evaluates a read-only operation against the current state, for an unknown caller. ok is false if the
// operation has to be ordered instead. The result is valid until the next read.
func (e *Engine) Answer(op []byte) (result []byte, ok bool) { return e.AnswerFor("", op) }

// AnswerFor is like Answer, but for the named client, whose identity this replica must have established itself.
func (e *Engine) AnswerFor(caller string, op []byte) (result []byte, ok bool) {
	app, ok := e.sm.(statemachine.Reader)
	if !ok || !e.CanAnswer() {
		return nil, false
	}

	view := e.viewFor(caller)
	result, ok = app.Read(op, view, e.readBuffer[:0])
	e.keepReadBuffer(result)

	// A result that was computed for an unknown caller may differ from the one that the real caller should get.
	return result, ok && !view.lacksCaller()
}

// AnswerAt is like AnswerFor, but evaluates the operation as of the end of batch n. ok is false if that batch has not
// been executed, or if the application cannot answer.
func (e *Engine) AnswerAt(n uint64, caller string, op []byte) (result []byte, ok bool) {
	if n > e.lastN || e.CheckVersions() != nil {
		return nil, false
	}

	if app, readsPast := e.sm.(statemachine.PastReader); readsPast {
		view := e.viewFor(caller)
		result, ok = app.ReadAt(n, op, view, e.readBuffer[:0])
		e.keepReadBuffer(result)
		if ok {
			return result, !view.lacksCaller()
		}
	}

	// Any application can answer for an earlier batch if its state has not changed since.
	if n == e.lastN || e.unchanged.covers(n, e.lastN, e.Epoch()) {
		return e.AnswerFor(caller, op)
	}
	return nil, false
}

// maxReadBuffer is the capacity, in bytes, of the largest buffer that is kept for the next read.
const maxReadBuffer = 1 << 20

func (e *Engine) keepReadBuffer(b []byte) {
	if cap(b) > maxReadBuffer {
		b = nil
	}
	e.readBuffer = b
}

// A quietRange is a range of batches that all ended with the same application state, because Apply was not called
// after the first of them. It lies within one epoch, because a new epoch may change the application's version.
type quietRange struct{ first, last, epoch uint64 }

// extend records that batch n was executed.
func (r *quietRange) extend(n, epoch uint64, applied bool) {
	if applied || n != r.last+1 || epoch != r.epoch {
		r.first = n
	}
	r.last = n
	r.epoch = epoch
}

// covers reports whether the application's state after batch n was the same as it is now, after batch last.
func (r *quietRange) covers(n, last, epoch uint64) bool {
	return r.first <= n && r.last == last && r.epoch == epoch
}
