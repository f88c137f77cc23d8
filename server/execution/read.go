package execution

import "github.com/pbft-go/pbft/server/statemachine"

// Epoch returns the epoch of the next batch.
func (e *Engine) Epoch() uint64 { return e.epochs.number(&e.cfg) }

// Answer evaluates a read-only operation against the current state. ok is false if the operation has to be ordered
// instead. The result is valid until the next call.
func (e *Engine) Answer(op []byte) (result []byte, ok bool) {
	app, ok := e.sm.(statemachine.Reader)
	if !ok || e.CheckVersions() != nil {
		return nil, false
	}
	e.readBuffer, ok = app.Read(op, e.appState(), e.readBuffer[:0])
	result = e.readBuffer
	if cap(e.readBuffer) > maxReadBuffer {
		e.readBuffer = nil
	}
	return result, ok
}

// maxReadBuffer is the capacity, in bytes, of the largest buffer that is kept for the next read.
const maxReadBuffer = 1 << 20
