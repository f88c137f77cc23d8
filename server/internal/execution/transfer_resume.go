package execution

import (
	"fmt"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
)

// A replica that restarts during a state transfer does not have to fetch the verified pieces again. They are
// written to disk with their digests, in a table that nothing else refers to. After the restart they are staged
// again and compared with whichever state is then being fetched. The save of that state deletes them.

const (
	// Pieces are written in groups of SaveBytes/progressShare bytes, which is 4 MiB by default.
	progressShare = 24
	// progressWrites is the number of such groups that are committed together.
	progressWrites = 8
	// progressTicks is the longest that a piece waits to be written, and also the longest that it then waits to be
	// committed. A crash therefore loses about a second of progress.
	progressTicks = 50
	// The pieces on disk are rewritten once their number exceeds twice the number of useful pieces by progressSlack.
	progressSlack = 1024
)

// progressBytes returns the number of bytes of pieces that are written at once.
func (s *saver) progressBytes() int { return s.e.cfg.SaveBytes / progressShare }

// progress tracks the fetched pieces on disk, which are numbered in order of arrival.
type progress struct {
	n       uint64 // the batch of the newest state that the pieces belong to, or 0 if there are none
	deleted uint64 // the pieces below this number have been deleted
	first   uint64 // the pieces below this number are obsolete
	next    uint64
	size    int64 // the size of the pieces from first on, in bytes

	open    *PendingSave // the save that pieces are being written to, or nil
	opened  uint64       // the tick at which open was started
	written int          // the bytes written to open
	saving  *PendingSave // the save that is complete but not yet durable, or nil
	taken   bool         // whether TakeSave has returned saving

	waiting []fetchedPiece // the pieces that have not been written yet
	bytes   int            // the size of the waiting pieces
	since   uint64         // the tick at which the first waiting piece arrived
}

// fetchedPiece identifies a staged piece: a client or, if client is nil, a bucket.
type fetchedPiece struct {
	client *clienttable.Client
	bucket int
}

// addFetched queues a staged piece of the state at n for writing.
func (s *saver) addFetched(n uint64, x fetchedPiece, size int) {
	p := &s.progress
	if len(p.waiting) == 0 {
		p.since = s.e.tick
	}
	p.n = max(p.n, n)
	p.waiting = append(p.waiting, x)
	p.bytes += size
}

// keepFetched arranges for the staged pieces to be rewritten if most of the pieces on disk belong to earlier states.
func (s *saver) keepFetched(staged *staged) {
	var list []fetchedPiece
	for i := range merkle.NumBuckets {
		if _, ok := staged.buckets.Leaf(i); ok {
			list = append(list, fetchedPiece{bucket: i})
		}
	}
	for _, c := range staged.clients {
		if c != nil && !s.e.clients.Holds(c) { // Skip this replica's own clients.
			list = append(list, fetchedPiece{client: c})
		}
	}

	if p := &s.progress; p.next-p.first > uint64(2*len(list)+progressSlack) {
		p.first = p.next
		p.size = 0
		p.waiting = list
		p.bytes = s.progressBytes() // This makes the write due at once.
	}
}

// progressDue reports whether saveProgress has anything to do.
func (s *saver) progressDue() bool {
	p := &s.progress
	switch {
	case s.gathering != nil && s.gathering.full:
		// A full save deletes the pieces itself, so no other save may change their table meanwhile.
		return false
	case s.e.transfer == nil:
		// No transfer is running. The pieces can be deleted once execution has reached their state.
		return p.saving == nil && p.n > 0 && s.e.lastN >= p.n
	default:
		return s.writeDue() || s.commitDue()
	}
}

func (s *saver) writeDue() bool {
	p := &s.progress
	enough := p.bytes >= s.progressBytes()
	overdue := len(p.waiting) > 0 && s.e.tick-p.since >= progressTicks
	if !enough && !overdue {
		return false
	}

	// Writing to a disk that has fallen behind would block the engine.
	return p.open == nil || (p.open.err == nil && !p.open.save.Behind())
}

func (s *saver) commitDue() bool {
	p := &s.progress
	if p.open == nil || p.saving != nil {
		return false
	}

	// A save that has failed is handed over at once, because Commit is what reports the error.
	return p.open.err != nil || p.written >= progressWrites*s.progressBytes() || s.e.tick-p.opened >= progressTicks
}

// saveProgress writes the waiting pieces, and hands them over for a commit once enough data or time has
// accumulated. This is independent of any save of the replica's own state. If the replica has caught up by
// executing batches, saveProgress deletes all pieces instead.
func (s *saver) saveProgress() {
	p := &s.progress
	if s.e.transfer == nil {
		s.openProgress(s.deleteFetched)
	} else if s.writeDue() {
		s.openProgress(s.writeFetched)
	}

	if s.e.transfer == nil || s.commitDue() {
		p.saving = p.open
		p.open = nil
	}
}

// openProgress calls write with the open save, which it starts first if there is none.
func (s *saver) openProgress(write func(out Save) error) {
	p := &s.progress
	if p.open == nil {
		p.open = &PendingSave{disk: s.disk, aside: true}
		p.opened = s.e.tick
		p.written = 0
		p.open.save, p.open.err = s.db.NewSave()
	}

	if p.open.err == nil {
		p.open.err = write(p.open.save)
	}
	if p.open.err != nil {
		p.open.err = fmt.Errorf("execution: saving pieces of a fetched state: %w", p.open.err)
	}
}

// endProgress stops writing pieces because the transfer has ended.
func (s *saver) endProgress() {
	p := &s.progress
	if p.open != nil {
		p.open.abort()
	}

	// A save that the host has taken may be in the middle of its commit, and is left to finish.
	if p.saving != nil && !p.taken {
		p.saving.abort()
		p.saving = nil
	}

	p.open = nil
	p.waiting = nil
}

func (p *PendingSave) abort() {
	if p.save != nil {
		p.save.Abort()
	}
}

// deleteFetched deletes all fetched pieces from disk.
func (s *saver) deleteFetched(out Save) error {
	if s.e.fetched != nil {
		s.e.fetched.drop()
		s.e.fetched = nil
	}

	p := &s.progress
	p.deleted = p.next
	p.first = p.next
	p.size = 0
	if s.e.transfer == nil {
		p.n = 0
		p.waiting = nil
	}

	return out.DeleteRange([]byte{tableFetched}, []byte{tableFetched + 1})
}

func (s *saver) writeFetched(out Save) error {
	p := &s.progress
	if p.deleted < p.first {
		if err := out.DeleteRange(keyOf(nil, tableFetched, p.deleted), keyOf(nil, tableFetched, p.first)); err != nil {
			return err
		}
		p.deleted = p.first
	}

	left := s.room()
	staged := s.e.transfer.staged.buckets
	for ; len(p.waiting) > 0 && left > 0; p.waiting = p.waiting[1:] {
		piece := p.waiting[0]
		b := crypto.AppendU64(s.value[:0], p.n)
		if piece.client != nil {
			leaf := piece.client.Leaf()
			b = append(crypto.AppendU32(append(b, byte(message.Clients)), 0), leaf[:]...)
			b = piece.client.AppendPiece(b)
		} else if leaf, ok := staged.Leaf(piece.bucket); ok {
			b = append(crypto.AppendU32(append(b, byte(message.Application)), uint32(piece.bucket)), leaf[:]...)
			b = append(b, staged.Piece(piece.bucket)...)
		} else {
			continue // The bucket has been dropped since it was queued.
		}

		s.value = b
		s.key = keyOf(s.key, tableFetched, p.next)
		if err := out.Put(s.key, b); err != nil {
			return err
		}

		p.next++
		p.size += int64(len(b))
		p.written += len(b)
		left -= len(b)
	}

	// If any pieces are left, the next write is due at once.
	p.bytes = 0
	if len(p.waiting) > 0 {
		p.bytes = s.progressBytes()
	}
	return nil
}

// room returns the number of bytes of pieces to write now. The disk must still have space for the fetched state
// itself, estimated as the size of the current state plus twice that of the pieces, including those about to be
// written. If it does not, room drops the waiting pieces, which then exist only in memory, and returns 0.
func (s *saver) room() int {
	most := s.progressBytes() + 1
	db, ok := s.db.(interface {
		FreeSpace() (free, total uint64, err error)
	})
	if !ok {
		return most
	}
	free, _, err := db.FreeSpace()
	if err != nil {
		return most // If the disk has a real problem, the next write will report it.
	}

	if free < uint64(s.e.store.Size())+2*uint64(s.progress.size+int64(most)) {
		s.progress.waiting = nil
		return 0
	}
	return most
}

// loadFetched stages the pieces on disk, and returns the number of usable ones.
func (s *saver) loadFetched() (count int, err error) {
	e := s.e
	p := &s.progress
	found := newStaged(e)
	err = scanTable(s.db, tableFetched, func(key, value []byte) error {
		keyReader := crypto.NewReader(key[1:])
		r := crypto.NewReader(value)
		number := keyReader.U64()
		n := r.U64()
		component := message.Component(r.U8())
		index := int(r.U32())
		leaf := r.Digest()

		// Even a useless piece is counted, because it takes up its number and its space until it is deleted.
		if p.next == 0 {
			p.deleted = number
			p.first = number
		}
		p.n = max(p.n, n)
		p.next = number + 1
		p.size += int64(len(value))
		if keyReader.Done() != nil || r.Err() != nil || n <= e.lastN {
			return nil // The piece is malformed or obsolete.
		}

		piece := value[len(value)-r.Len():]
		if component == message.Clients {
			if c, err := e.clients.ParsePiece(leaf, piece); err == nil {
				found.clients = append(found.clients, c)
				count++
			}
		} else if index < merkle.NumBuckets && found.buckets.Put(index, leaf, piece) == nil {
			count++
		}
		return nil // A damaged piece will be fetched again.
	})

	if p.n > 0 {
		e.fetched = found
	}
	return count, err
}
