package state

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/objstorage"
	"github.com/cockroachdb/pebble/v2/objstorage/objstorageprovider"
	"github.com/cockroachdb/pebble/v2/sstable"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// writer writes the files of a save.
type writer struct {
	d      *DB
	id     uint64
	tables [256]*table
	paths  []string
	// emptied lists the deleted ranges in which the save has put no new keys.
	emptied []pebble.KeyRange
	// err is the first error that the save encountered, or nil.
	err atomic.Pointer[error]
	// ended is closed when run returns.
	ended chan struct{}
}

// table is the state for writing one table. A deleted range stays open until a key beyond it arrives or the
// table's last file is finished.
type table struct {
	// w writes the current file. It is nil if no file is open.
	w *sstable.Writer
	// size is the approximate size of the current file, in bytes.
	size int
	// last is the most recent key, or the start of the most recent range.
	last []byte
	// ranged is set if last is the start of a range, in which case the same key may follow.
	ranged bool
	// from and to are the bounds of the open range. to is nil if there is none.
	from, to []byte
	// refilled is set if the save has written keys within the open range.
	refilled bool
}

func newWriter(d *DB, id uint64) *writer { return &writer{d: d, id: id, ended: make(chan struct{})} }

// errDropped stops the writer of an aborted save.
var errDropped = errors.New("the save was dropped")

// fail fails the save with err, unless err is nil, and returns the save's first error, if any.
func (w *writer) fail(err error) error {
	if err != nil {
		err = fmt.Errorf("state: %w", err)
		w.err.CompareAndSwap(nil, &err)
	}
	return w.failed()
}

func (w *writer) failed() error {
	if err := w.err.Load(); err != nil {
		return *err
	}
	return nil
}

// run applies changes until the queue is closed, and then finishes the files.
func (w *writer) run(work <-chan []byte) {
	defer close(w.ended)

	for buf := range work {
		// The queue is drained even after a failure, or the caller could block on it for ever.
		if w.failed() == nil {
			_ = w.fail(w.apply(buf))
		}

		// A buffer that a large value has inflated is not worth keeping.
		if cap(buf) <= 2*bufferBytes {
			select {
			case w.d.spare <- buf[:0]:
			default:
			}
		}
	}

	for _, t := range w.tables {
		if t != nil && t.w != nil && w.failed() == nil {
			_ = w.fail(w.finish(t, nil))
		}
	}
}

// apply writes the changes in a buffer.
func (w *writer) apply(buf []byte) error {
	for len(buf) > 0 {
		// Each change begins with nine bytes: its operation, the length of its key and the length of its value.
		op := buf[0]
		keyEnd := 9 + int(binary.LittleEndian.Uint32(buf[1:]))
		valueEnd := keyEnd + int(binary.LittleEndian.Uint32(buf[5:]))
		if err := w.change(op, buf[9:keyEnd:keyEnd], buf[keyEnd:valueEnd:valueEnd]); err != nil {
			return err
		}
		buf = buf[valueEnd:]
	}
	return nil
}

// change writes one change. For opDeleteRange, key and value are the bounds of the range.
func (w *writer) change(op byte, key, value []byte) error {
	t, err := w.at(key)
	if err != nil {
		return err
	}

	t.ranged = op == opDeleteRange
	t.size += len(key) + len(value) + 8
	switch op {
	case opPut:
		return t.w.Set(key, value)
	case opDelete:
		return t.w.Delete(key)
	case opDeleteRange:
		if t.to != nil {
			return fmt.Errorf("the range from %x to %x overlaps the one from %x", t.from, t.to, key)
		}

		// The range is only noted here, because it may have to be divided between several files. closeRange writes it.
		t.from = slices.Clone(key)
		t.to = slices.Clone(value)
	}
	return nil
}

// at returns the table for a key, ready for that key to be written. The key must be above the table's previous one.
func (w *writer) at(key []byte) (*table, error) {
	t := w.tables[key[0]]
	if t == nil {
		t = &table{}
		w.tables[key[0]] = t
	}

	order := bytes.Compare(key, t.last)
	inOrder := t.last == nil || order > 0 || (order == 0 && t.ranged)
	if !inOrder {
		return nil, fmt.Errorf("key %x follows %x, but the keys of a table must be in ascending order", key, t.last)
	}

	// One file that both trimmed a table's start and added to its end would be merged with every file in between.
	trims := false
	if t.to != nil && bytes.Compare(key, t.to) >= 0 {
		trims = isTableStart(t.from)
		if err := w.closeRange(t, t.to); err != nil {
			return nil, err
		}
	}
	t.refilled = t.to != nil

	if t.w != nil && (trims || t.size >= int(w.d.sizes.file)) {
		if err := w.finish(t, key); err != nil {
			return nil, err
		}
	}
	if t.w == nil {
		if err := w.begin(t); err != nil {
			return nil, err
		}
	}

	t.last = append(t.last[:0], key...)
	return t, nil
}

// isTableStart reports whether a key is the lowest one of its table.
func isTableStart(key []byte) bool { return len(key) == 1 }

// closeRange writes the deletion of the open range, up to the given key. Any remainder of the range stays open.
func (w *writer) closeRange(t *table, to []byte) error {
	if err := t.w.DeleteRange(t.from, to); err != nil {
		return err
	}

	if bytes.Equal(to, t.to) {
		// Commit removes whatever lies in an emptied range, which would include any keys that this save put there.
		if !t.refilled {
			w.emptied = append(w.emptied, pebble.KeyRange{Start: t.from, End: t.to})
		}
		t.from = nil
		t.to = nil
	} else {
		t.from = slices.Clone(to)
	}
	return nil
}

// syncEvery is the number of bytes written to a file between syncs. Syncing as the file grows means that
// neither its final sync nor a sync of the write-ahead log has to wait for the whole file.
const syncEvery = 512 << 10

func (w *writer) begin(t *table) error {
	path := w.d.fs.PathJoin(w.d.o.Dir, saveDir, fmt.Sprintf("%d-%d%s", w.id, len(w.paths), tableExt))
	f, err := w.d.fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	w.paths = append(w.paths, path)
	f = vfs.NewSyncingFile(f, vfs.SyncingFileOptions{BytesPerSync: syncEvery})
	t.w = sstable.NewWriter(&saveFile{Writable: objstorageprovider.NewFileWritable(f), w: w}, w.d.tables)
	t.size = 0
	return nil
}

// saveFile is a file whose writes fail once the save has failed or been aborted.
type saveFile struct {
	objstorage.Writable
	w *writer
}

// Write implements objstorage.Writable.
func (f *saveFile) Write(b []byte) error {
	if err := f.w.failed(); err != nil {
		return err
	}
	return f.Writable.Write(b)
}

// finish syncs and closes the current file of a table. next is the first key of the table's next file, or nil
// if this is the last one.
func (w *writer) finish(t *table, next []byte) error {
	// Pebble refuses to ingest files that overlap, so an open range must end where the next file begins.
	if t.to != nil {
		if next == nil {
			next = t.to
		}
		if err := w.closeRange(t, next); err != nil {
			return err
		}
	}

	sst := t.w
	t.w = nil
	return sst.Close()
}

// drop removes the files of a failed or aborted save. run must have returned.
func (w *writer) drop() {
	for _, t := range w.tables {
		if t != nil && t.w != nil {
			_ = t.w.Close() // this is expected to fail; see saveFile
			t.w = nil
		}
	}

	for _, path := range w.paths {
		_ = w.d.fs.Remove(path) // if this fails, the next Open removes the file
	}
}
