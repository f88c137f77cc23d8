package execution

import (
	"bytes"
	"encoding/binary"
	"slices"

	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/execution/clienttable"
	"github.com/pbft-go/pbft/server/internal/execution/merkle"
	"github.com/pbft-go/pbft/server/statemachine"
)

// This file notes which keys a batch writes, and what they held before (docs/internals/mirror.md). Comparing that with
// the new state gives the batch's changes, whatever the order of the writes, and whichever of them were undone.

const (
	// maxBatchChanges limits both the earlier and the new values that are noted for one batch, in bytes. The changes of a
	// batch that exceeds it are lost.
	maxBatchChanges = 66 << 20
	// noteOverhead is what a noted key counts besides its bytes and those of its value. Like maxBatchChanges, it must be
	// the same in all releases, or they would not vouch for the changes of the same batches.
	noteOverhead = 64

	// The recent past is kept for pastTicks after a reader has asked for it, and within these limits. All readers share
	// it, so that the memory does not grow with the number of mirrors that are copying.
	pastTicks      = 1000
	maxPastBytes   = 32 << 20
	maxPastBatches = 4096
)

// A changeLog notes the application's writes.
type changeLog struct {
	prefixes []string // the prefixes under which the application's keys are indexed
	derived  bool     // whether the changes follow from the log, and need not be stored

	noting  bool // whether the current batch's writes are noted
	batch   notebook
	written int // the size of the keys and values that it has written, if its changes are stored
	past    recentPast
	readers readerDates
	owners  clienttable.PastOwners
}

// A version is the content of a key at some point.
type version struct {
	value  []byte
	exists bool
}

// A recentPast lets replicas that have executed different numbers of batches list the entries as of the same one.
type recentPast struct {
	until   uint64       // the tick at which it is given up, or 0 if it is not kept
	first   uint64       // the earliest batch whose state it can restore
	batches []overwrites // the later batches that have written anything, oldest first
	bytes   int
}

func newChangeLog(sm statemachine.StateMachine) (c changeLog) {
	if app, ok := sm.(statemachine.Ordered); ok {
		c.prefixes = app.OrderedPrefixes()
	}
	if host, ok := sm.(interface{ RunsKV() bool }); ok {
		c.derived = host.RunsKV()
	}
	return c
}

// storesChanges reports whether the history keeps the changes of the next batch. They cover all keys, not just the
// indexed ones, so that servers whose prefixes differ during an upgrade never agree on a list that is incomplete.
func (e *Engine) storesChanges() bool {
	certified := e.changes.derived || e.recordsWrites()
	return len(e.changes.prefixes) > 0 && !certified && e.cfg.RulesVersion >= rules.ChangesSince
}

// beginChanges prepares for the writes of batch n.
func (e *Engine) beginChanges(n uint64) {
	c := &e.changes
	if e.tick >= c.past.until {
		c.past = recentPast{}
	}

	c.noting = e.storesChanges() || c.past.until > 0
	c.batch.begin(n)
	c.written = 0
}

// Put implements statemachine.State.
func (s *appState) Put(key, value []byte) bool {
	if s.engine.changes.noting {
		s.engine.noteWrite(key, len(value))
	}
	return s.Store.Put(key, value)
}

// Delete implements statemachine.State.
func (s *appState) Delete(key []byte) {
	if s.engine.changes.noting {
		s.engine.noteWrite(key, 0)
	}
	s.Store.Delete(key)
}

// noteWrite must be called before a key gets a value of the given size, or is deleted.
func (e *Engine) noteWrite(key []byte, size int) {
	if e.storesChanges() {
		e.changes.written += len(key) + size
	}

	e.changes.batch.note(key, e.store)
}

// endChanges returns the encoded changes of the batch that has just been executed, if the history is to keep them.
func (e *Engine) endChanges() (changes []byte, known bool) {
	c := &e.changes
	batch := &c.batch
	defer batch.end()

	c.noting = false
	if c.past.until > 0 {
		c.past.add(&batch.overwrites)
	}

	if !e.storesChanges() || batch.overflows() {
		return nil, false
	}
	return batch.changesIn(e.store)
}

// changesIn encodes the keys that now have another content, in ascending order. The result is valid until the next
// batch begins.
func (o *notebook) changesIn(store *merkle.Store) (b []byte, known bool) {
	slices.SortFunc(o.notes, func(x, y note) int { return bytes.Compare(o.keyOf(x), o.keyOf(y)) })

	b = o.encoded[:0]
	for _, n := range o.notes {
		key := o.keyOf(n)
		old := o.versionOf(n)
		value, exists := store.Get(key)
		if exists == old.exists && bytes.Equal(value, old.value) {
			continue
		}
		if len(b)+len(key)+len(value) > maxBatchChanges {
			return nil, false
		}

		// The lowest bit of the key's length tells a put from a delete.
		if exists {
			b = append(binary.AppendUvarint(b, uint64(2*len(key)+1)), key...)
			b = append(binary.AppendUvarint(b, uint64(len(value))), value...)
		} else {
			b = append(binary.AppendUvarint(b, uint64(2*len(key))), key...)
		}
	}

	o.encoded = b
	return b, true
}

// cutChange decodes the first of some stored changes. Their checksum has shown that this replica has encoded them.
func cutChange(b []byte) (key []byte, now version, rest []byte) {
	head, n := binary.Uvarint(b)
	key = b[n:][: head/2 : head/2]
	rest = b[n+len(key):]
	if head%2 == 0 {
		return key, version{}, rest
	}

	size, n := binary.Uvarint(rest)
	now = version{value: rest[n:][:size:size], exists: true}
	return key, now, rest[n+len(now.value):]
}

// add copies a batch, and forgets the oldest ones that exceed the limits. A batch that has overflowed is among those.
func (p *recentPast) add(batch *overwrites) {
	if len(batch.notes) == 0 {
		return
	}

	p.batches = append(p.batches, overwrites{n: batch.n, notes: slices.Clone(batch.notes), data: bytes.Clone(batch.data)})
	p.bytes += batch.bytes()
	for p.bytes > maxPastBytes || len(p.batches) > maxPastBatches {
		oldest := takeFirst(&p.batches)
		p.bytes -= oldest.bytes()
		p.first = oldest.n
	}
}
