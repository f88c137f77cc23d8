package execution

import (
	"errors"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/server/consensus"
	"github.com/pbft-go/pbft/server/message"
)

// Installed is a state of other replicas that replaced this replica's own.
type Installed struct {
	State   *message.State
	Windows []consensus.Window // of all clients
	Next    *message.Epoch     // that was ordered; nil: none

	// Overtaken is set if the batches came first, so that the replica has kept its own state.
	Overtaken bool
}

// Receive takes a part of a state that is being fetched. Once the state is complete, it replaces
// this replica's own, and Receive returns it: batches up to it must not be executed any more.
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
		t.noteAnswer(int(from), want{m.Component, m.Level, m.First})
		t.onNodes(int(from), m)
	case *message.Piece:
		size = len(m.Data)
		t.noteAnswer(int(from), want{m.Component, 0, m.Index})
		t.onPiece(int(from), m)
	default:
		return nil
	}
	t.received += uint64(size)
	e.received += uint64(size)
	if t.state != nil && t.digestsLeft == 0 && len(t.todo)+len(t.waiting) == 0 {
		return t.install()
	}
	t.sendFetches(post)
	if s := e.saver; s != nil && s.progressDue() {
		s.saveProgress()
	}
	return nil
}

// complete removes a want that is here. With its last want a request ends.
func (t *transfer) complete(w want) {
	f := t.waiting[w]
	delete(t.waiting, w)
	t.dropPart(w)
	if w.level != 0 {
		t.digestsLeft--
	}
	s := &t.sources[f.to]
	s.misfits = max(s.misfits-1, 0)
	if f.left--; f.left == 0 {
		t.endFetch(f)
		s.late = 0
	}
}

// isAskedOf reports whether a request for w to the replica is in flight.
func (t *transfer) isAskedOf(w want, from int) bool {
	f := t.waiting[w]
	return f != nil && f.to == from
}

// onPiece takes a part of a piece. A piece is verified when it is complete.
func (t *transfer) onPiece(from int, m *message.Piece) {
	w := want{m.Component, 0, m.Index}
	if m.N != t.e.Transferring() || !t.isAskedOf(w, from) {
		return
	}
	f, have := t.waiting[w], t.partial[w].data
	switch {
	case m.Offset != uint64(len(have)) || m.Difference && !f.differences:
		return // repeated, or a part before it was lost
	case m.Size > maxPiece || m.Difference && m.Size > fragment || t.sources[from].bytes+len(m.Data) > maxParts ||
		m.Offset > m.Size || uint64(len(m.Data)) != min(fragment, m.Size-m.Offset):
		t.ban(from, errors.New("a piece with an impossible size"))
		return
	}
	f.bytes += len(m.Data) + pieceOverhead
	data := m.Data
	if len(have) > 0 || uint64(len(data)) < m.Size {
		data = append(have, data...)
	}
	if uint64(len(data)) < m.Size {
		t.keepPart(w, from, data)
	} else if size, err := t.stagePiece(w, data, m.Difference); err == nil {
		f.bytes += size - len(data)
		t.complete(w)
	} else if !m.Difference || !t.misfit(from, w) {
		t.dropPart(w)
		t.ban(from, err)
		return
	}
	if f.left > 0 && f.bytes >= answerBytes {
		t.endFetch(f) // the source sends no more in one answer
	}
}

// Progress is how far a transfer has come.
type Progress struct {
	Pieces, Done int    // that differ from this replica's state, and those that are here; 0: not known yet
	Bytes        uint64 // received
	Ticks        uint64 // since it began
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

// Received returns how many bytes of other replicas' states were fetched.
func (e *Engine) Received() uint64 { return e.received }
