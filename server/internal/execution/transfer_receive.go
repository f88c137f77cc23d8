package execution

import (
	"errors"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// Installed describes a fetched state that has replaced this replica's own.
type Installed struct {
	State   *message.State
	Windows []consensus.Window // the windows of all clients
	Next    *message.Epoch     // the next epoch, or nil if none has been ordered
	WakeUS  int64              // see consensus.Executed.WakeUS
	Clock   consensus.Clock    // see consensus.Executed.Clock

	// Overtaken is set if the replica caught up by executing batches first, and so has kept its own state.
	Overtaken bool
}

// Receive handles a source's answer during a state transfer. It returns nil until the state is complete. The state
// then replaces this replica's own, and the caller must not execute any more batches up to its sequence number.
func (e *Engine) Receive(from message.ReplicaID, m message.Message, post Post) *Installed {
	t := e.transfer
	if t == nil || int(from) >= len(t.sources) || t.sources[from].absent {
		return nil
	}

	size := 0
	switch m := m.(type) {
	case *message.Manifest:
		t.onManifest(int(from), m)
	case *message.Nodes:
		size = len(m.Digests)*len(crypto.Digest{}) + len(m.Same)
		t.noteAnswer(int(from), want{component: m.Component, level: m.Level, index: m.First})
		t.onNodes(int(from), m)
	case *message.Piece:
		size = len(m.Data)
		t.noteAnswer(int(from), want{component: m.Component, level: 0, index: m.Index})
		t.onPiece(int(from), m)
	default:
		return nil
	}
	t.received += uint64(size)
	e.received += uint64(size)

	if t.state != nil && t.digestsLeft == 0 && len(t.todo)+len(t.waiting) == 0 {
		return t.install()
	}

	// The answer may have made room for another request, which should not have to wait for the next tick.
	t.sendFetches(post)
	if s := e.saver; s != nil && s.progressDue() {
		s.saveProgress()
	}
	return nil
}

// complete records that a want has been received. A request ends when its last want is complete.
func (t *transfer) complete(w want) {
	f := t.waiting[w]
	delete(t.waiting, w)
	t.dropPart(w)
	if w.level != 0 {
		t.digestsLeft--
	}

	s := &t.sources[f.to]
	s.failedDeltas = max(s.failedDeltas-1, 0)

	f.left--
	if f.left == 0 {
		t.endFetch(f)
		s.late = 0
	}
}

// isAskedOf reports whether a request for w to the given replica is in flight.
func (t *transfer) isAskedOf(w want, from int) bool {
	f := t.waiting[w]
	return f != nil && f.to == from
}

// onPiece handles one fragment of a piece, and verifies the piece once it is complete.
func (t *transfer) onPiece(from int, m *message.Piece) {
	w := want{component: m.Component, level: 0, index: m.Index}
	if m.N != t.e.Transferring() || !t.isAskedOf(w, from) {
		return
	}

	asked := t.waiting[w]
	have := t.partial[w].data
	if m.Offset != uint64(len(have)) || (m.Difference && !asked.differences) {
		return // The fragment is a duplicate, or an earlier one was lost.
	}

	// Nothing can be verified until the piece is complete, so these limits bound the memory that a faulty source can tie
	// up. Every fragment but the last must be full, which keeps it from dragging a piece out with tiny ones.
	tooLarge := m.Size > maxPiece || (m.Difference && m.Size > fragment) || t.sources[from].bytes+len(m.Data) > maxParts
	wrongLength := m.Offset > m.Size || uint64(len(m.Data)) != min(fragment, m.Size-m.Offset)
	if tooLarge || wrongLength {
		t.ban(from, errors.New("a piece has an impossible size"))
		return
	}

	asked.bytes += len(m.Data) + pieceOverhead
	data := m.Data
	if len(have) > 0 || uint64(len(data)) < m.Size {
		data = append(have, data...)
	}

	if uint64(len(data)) < m.Size {
		t.keepPart(w, from, data)
	} else if size, err := t.stagePiece(w, data, m.Difference); err == nil {
		// Both sides must count the same bytes to agree on where the answer ends, and the source has charged a bucket's
		// difference at the size of the whole bucket.
		asked.bytes += size - len(data)
		t.complete(w)
	} else if !m.Difference || !t.noteFailedDelta(from, w) {
		// A difference can fail because fingerprints collide, but a wrong whole piece is the source's fault.
		t.dropPart(w)
		t.ban(from, err)
		return
	}

	if asked.left > 0 && asked.bytes >= answerBytes {
		t.endFetch(asked) // The source sends no more than this in one answer.
	}
}

// Progress describes how far a transfer has got.
type Progress struct {
	// Pieces is the number of pieces that differ from this replica's state, or 0 if that is not yet known. Done is the
	// number of them that have been received.
	Pieces, Done int
	Bytes        uint64 // the number of bytes received
	Ticks        uint64 // the time since the transfer began
}

// Progress returns the progress of the transfer, or nil if there is none.
func (e *Engine) Progress() *Progress {
	t := e.transfer
	if t == nil {
		return nil
	}

	p := &Progress{Pieces: t.pieces, Bytes: t.received, Ticks: e.tick - t.began}
	if t.pieces > 0 {
		p.Done = t.pieces - len(t.todo) - len(t.waiting)
	}
	return p
}

// Received returns the total number of bytes received by state transfers.
func (e *Engine) Received() uint64 { return e.received }
