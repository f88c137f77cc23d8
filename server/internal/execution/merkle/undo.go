package merkle

import (
	"slices"

	"github.com/pbft-go/pbft/server/statemachine"
)

// A journal records what the writes within Atomically have overwritten. It is empty outside Atomically.
type journal struct {
	depth   int  // the number of calls to Atomically that are in progress
	refused bool // whether the innermost call has run out of room
	list    []overwritten
	bytes   []byte // the keys and values in list, back to back
}

// overwritten is an entry as it was before a write. Its key is journal.bytes[key:value], and its value is
// journal.bytes[value:end].
type overwritten struct {
	bucket          int
	key, value, end int
	existed         bool
}

// maxJournal is the capacity, in bytes, of the largest journal that is kept for the next call to Atomically.
const maxJournal = 1 << 20

// Atomically calls f, and undoes its writes if it fails, panics or runs out of room. It implements
// statemachine.Undoer.
func (s *Store) Atomically(f func() error) error {
	// Calls may be nested. Each undoes only the writes since its own start, and running out of room in an inner call
	// does not by itself fail the outer one.
	j := &s.journal
	start := len(j.list)
	outerRefused := j.refused
	j.depth++
	j.refused = false

	// The undo is deferred so that it also happens if f panics.
	keep := false
	defer func() {
		if !keep {
			s.undo(start)
		}
		j.depth--
		j.refused = outerRefused

		// The records of an inner call that succeeded must stay, because an outer call may still fail.
		if j.depth == 0 {
			j.list = j.list[:0]
			j.bytes = j.bytes[:0]
			if cap(j.bytes) > maxJournal {
				*j = journal{}
			}
		}
	}()

	err := f()
	if err == nil && j.refused {
		err = statemachine.ErrFull
	}
	keep = err == nil
	return err
}

// remember records the entry for key in bucket i, which is about to be written.
func (s *Store) remember(i int, key []byte) {
	j := &s.journal
	value, existed := s.get(i, key)

	at := len(j.bytes)
	j.bytes = append(append(j.bytes, key...), value...)
	j.list = append(j.list, overwritten{
		bucket:  i,
		key:     at,
		value:   at + len(key),
		end:     len(j.bytes),
		existed: existed,
	})
}

// undo reverts the writes from position start of the journal onwards, newest first. It ignores the size limits,
// because it only restores an earlier state, and that state may exceed a limit that has been lowered.
func (s *Store) undo(start int) {
	j := &s.journal
	for _, old := range slices.Backward(j.list[start:]) {
		key := j.bytes[old.key:old.value]
		value := j.bytes[old.value:old.end]
		if old.existed {
			s.set(old.bucket, key, value)
		} else {
			s.replace(old.bucket, key, nil, nil, 0)
		}
		s.indexTimer(old.bucket, key)
		j.bytes = j.bytes[:old.key]
	}
	j.list = j.list[:start]
}
