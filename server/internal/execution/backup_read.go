package execution

import (
	"errors"

	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// A backup reads the entire state of a checkpoint, in small queries that run between batches.

// Piece is one part of a state in wire format: a bucket with its entries, a client, or the frontier of the history
// tree.
type Piece struct {
	Component message.Component
	Index     uint32
	Data      []byte
}

// Keys returns the number of keys in a piece of the application's state. The piece must have been verified.
func (p *Piece) Keys() (n uint64) {
	_ = merkle.Entries(p.Data, func(key, _ []byte) error { // A verified piece is well formed.
		if merkle.IsMark(int(p.Index), key) {
			return nil
		}
		n++
		return nil
	})
	return n
}

// Reading iterates over the state of a checkpoint, and retains that state until Release is called. Only the
// engine's goroutine may use it.
type Reading struct {
	e    *Engine
	c    checkpoint // shares its snapshots with the engine's checkpoint
	next Piece      // the next piece to read; its Data is not set
}

const (
	readBytes  = 128 << 10 // Next stops once it has collected this many bytes, which takes about 50 µs
	readPieces = 512       // Next looks at no more than this many pieces, most of which may be empty
)

// OpenSnapshot starts reading the checkpoint at n. It returns nil if that checkpoint is not retained or not yet
// digested.
func (e *Engine) OpenSnapshot(n uint64) *Reading {
	c := e.checkpointAt(n)
	if c == nil {
		return nil
	}

	shared := checkpoint{
		state: c.state, snapshot: c.snapshot.Share(), clients: c.clients.Share(),
		frontier: c.frontier, epochs: c.epochs,
	}
	return &Reading{e: e, c: shared, next: Piece{Component: message.Application}}
}

// State returns the preimage of the checkpoint's digest.
func (r *Reading) State() *message.State { return r.c.state }

// Epoch returns the epoch of the checkpoint, or nil if that epoch began with the configuration file.
func (r *Reading) Epoch() *message.Epoch { return r.c.epochs.now }

// NextEpoch returns the epoch that was ordered but had not begun at the checkpoint, or nil if there
// is none.
func (r *Reading) NextEpoch() *message.Epoch { return r.c.epochs.next }

// Release ends the reading. It is safe to call more than once.
func (r *Reading) Release() {
	if r.c.snapshot != nil {
		r.c.release()
		r.c.snapshot = nil
	}
}

var errReadingOver = errors.New(
	"the checkpoint is gone: it was read too slowly, or the replica has since replaced its state with one from its peers")

// Next returns the next non-empty pieces of the state. done is true if there are no more after these.
func (r *Reading) Next() (list []Piece, done bool, err error) {
	if r.c.snapshot == nil || !r.c.clients.Valid() {
		return nil, false, errReadingOver
	}

	for looked, bytes := 0, 0; looked < readPieces && bytes < readBytes; looked++ {
		p := r.next
		p.Data = r.e.piece(&r.c, p.Component, p.Index)
		if len(p.Data) > 0 {
			list = append(list, p)
			bytes += len(p.Data)
		}

		// This is a loop because a component may have no pieces at all, as an empty client table does.
		r.next.Index++
		for int(r.next.Index) >= r.size(r.next.Component) {
			if r.next.Component == message.History {
				return list, true, nil
			}
			r.next = Piece{Component: r.next.Component + 1}
		}
	}
	return list, false, nil
}

// size returns the number of pieces in a component.
func (r *Reading) size(c message.Component) int {
	switch c {
	case message.Application:
		return merkle.NumBuckets
	case message.Clients:
		return r.c.clients.Len()
	default:
		return 1
	}
}
