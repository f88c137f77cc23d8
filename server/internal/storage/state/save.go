package state

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
)

// Changes is the method set of a Save. It is an alias, so that other packages can declare an interface that
// includes NewSave without importing this package.
type Changes = interface {
	Put(key, value []byte) error
	Delete(key []byte) error
	DeleteRange(from, to []byte) error
	Behind() bool
	Commit() error
	Abort()
}

// A Save collects changes and applies them atomically. Within each table, keys must be strictly increasing, but
// changes to different tables may be interleaved. After an error, all later calls return that error, and the
// only thing left to do is Abort.
//
// Each table is written to its own sstables, which Pebble ingests on Commit, so a save needs neither a memtable
// nor Pebble's log. A separate goroutine writes the files (see writer.go), so that the caller waits for the
// disk only if many changes are queued.
type Save struct {
	d *DB
	// buf holds the encoded changes that have not been queued yet.
	buf []byte
	// work is the writer's queue of buffers. It is nil once it has been closed.
	work chan []byte
	w    *writer
	done bool
}

const (
	// bufferBytes is the size at which a buffer of changes is queued for the writer.
	bufferBytes = 64 << 10
	// maxQueued is the number of buffers that may be queued for the writer before the caller blocks. Behind gives
	// an earlier warning.
	maxQueued = 128
)

// NewSave begins a save. Several saves may be open at once if they write to different tables.
func (d *DB) NewSave() (Changes, error) {
	d.mu.Lock()
	defer d.mu.Unlock()

	if d.o.ReadOnly {
		return nil, errors.New("state: the database was opened read-only")
	}

	d.saves++
	s := &Save{d: d, work: make(chan []byte, maxQueued), w: newWriter(d, d.saves)}
	d.open = append(d.open, s)
	go s.w.run(s.work)
	return s, nil
}

// Put sets the value of a key. It copies both key and value.
func (s *Save) Put(key, value []byte) error { return s.add(opPut, key, value) }

// Delete removes a key, if it exists.
func (s *Save) Delete(key []byte) error { return s.add(opDelete, key, nil) }

// DeleteRange removes the keys in [from, to), which must lie within one table. It affects only keys that
// existed before the save, so the save may go on to put new keys in the range. Ranges must be in increasing
// order and must not overlap.
func (s *Save) DeleteRange(from, to []byte) error {
	if !withinOneTable(from, to) {
		return s.w.fail(fmt.Errorf("the range from %x to %x is empty or does not lie within one table", from, to))
	}
	return s.add(opDeleteRange, from, to)
}

// withinOneTable reports whether [from, to) is a non-empty range of keys that all belong to the same table.
func withinOneTable(from, to []byte) bool {
	if len(from) == 0 || bytes.Compare(from, to) >= 0 {
		return false
	}

	// The end is exclusive, so it may also be the lowest key of the next table.
	return to[0] == from[0] || (to[0] == from[0]+1 && len(to) == 1)
}

// Behind reports whether the writer's queue is more than half full. It is always false with Options.Small,
// because simulations must be deterministic.
func (s *Save) Behind() bool { return !s.d.o.Small && len(s.work) > maxQueued/2 }

// add appends a change to the buffer.
func (s *Save) add(op byte, key, value []byte) error {
	if err := s.w.failed(); err != nil {
		return err
	}
	if s.done {
		return s.w.fail(errOver)
	}
	if len(key) == 0 {
		return s.w.fail(errors.New("empty key"))
	}

	s.buf = append(s.buf, op)
	s.buf = binary.LittleEndian.AppendUint32(s.buf, uint32(len(key)))
	s.buf = binary.LittleEndian.AppendUint32(s.buf, uint32(len(value)))
	s.buf = append(append(s.buf, key...), value...)

	if len(s.buf) >= bufferBytes {
		s.flush()
	}
	return nil
}

// flush queues the buffer for the writer, and replaces it with an empty one.
func (s *Save) flush() {
	s.work <- s.buf
	select {
	case s.buf = <-s.d.spare:
	default:
		s.buf = make([]byte, 0, bufferBytes+bufferBytes/4)
	}
}

var errOver = errors.New("the save has already ended")

// Commit applies the changes. They are durable once it has returned nil, and a crash before then leaves either all or
// none of them. Commit waits for the disk, and may be called from a different goroutine than the earlier calls.
func (s *Save) Commit() error {
	if s.done {
		return s.w.fail(errOver)
	}

	if s.w.failed() == nil {
		s.end()
	}
	if err := s.w.failed(); err != nil {
		s.Abort()
		return err
	}

	s.done = true
	defer s.release()
	if len(s.w.paths) == 0 {
		return nil
	}

	// Pebble links the files into its directory, syncs the directory, and adds all of them to its manifest in a
	// single synced record.
	ingest := func() error { return s.d.pebble.Ingest(context.Background(), s.w.paths) }
	if err := s.d.despiteDamage(ingest); err != nil {
		return s.w.fail(err)
	}

	// The save is durable by now. This step only reclaims the space of keys that it has already deleted.
	if err := s.d.despiteDamage(func() error { return s.d.deleteFiles(s.w.emptied) }); err != nil {
		return s.w.fail(fmt.Errorf("remove the files of deleted ranges: %w", err))
	}
	return nil
}

// end queues the last buffer, and waits until the writer has synced its files or given up.
func (s *Save) end() {
	if s.work == nil {
		return
	}

	s.work <- s.buf
	close(s.work)
	s.work = nil
	s.buf = nil
	<-s.w.ended
}

// Abort discards the changes and removes the save's files. It does nothing after Commit.
func (s *Save) Abort() {
	if s.done {
		return
	}
	s.done = true

	// Failing the save first makes the writer discard its queue, instead of writing and syncing it.
	_ = s.w.fail(errDropped)
	s.end()
	s.w.drop()
	s.release()
}

func (s *Save) release() {
	s.d.mu.Lock()
	s.d.open = slices.DeleteFunc(s.d.open, func(o *Save) bool { return o == s })
	s.d.mu.Unlock()
}

// The operation codes in a buffer of changes.
const (
	opPut = iota
	opDelete
	opDeleteRange
)
