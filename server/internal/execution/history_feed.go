package execution

import (
	"bytes"
	"iter"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxPageRead limits the bytes of bodies and outputs that are read for one page, however few entries they yield. A
// limit is needed because execution waits while they are read, and the page may keep them in memory.
const maxPageRead = 2 * feed.PageBytes

// Page returns the next page of a feed, starting at the given position. It reports false if the batch at that
// position has not been executed yet. The page stays valid, because it aliases only memory that is never modified.
func (e *Engine) Page(kind feed.Kind, from feed.Position) (feed.Page, bool) {
	return e.PageUpTo(kind, from, e.lastN)
}

// PageUpTo is like Page, but treats the batches after last as if they had not been executed.
func (e *Engine) PageUpTo(kind feed.Kind, from feed.Position, last uint64) (feed.Page, bool) {
	last = min(last, e.lastN)
	if from.Batch > last {
		return feed.Page{}, false
	}

	builder := newPageBuilder(e, kind, from)
	last = min(last, builder.last)
	end := feed.Position{Batch: last + 1}
	for x := range e.batchesIn(from.Batch, last, builder.needsBodies()) {
		// A page never reaches across missing batches, or the follower would not notice that it had lost entries.
		if x.Header.N != builder.Next.Batch {
			end.Batch = x.Header.N
			break
		}
		if !builder.add(x) || builder.read >= maxPageRead || x.Header.N-from.Batch >= feed.MaxBatches {
			break
		}
	}

	if builder.Next == from { // The history lacks the first batch, so report a gap up to the next available batch.
		builder.Gap = true
		builder.Next = end
	}
	if builder.Gap {
		builder.Stamp = feed.Stamp{}
	}
	return builder.Page, true
}

// A pageBuilder fills a page, batch by batch.
type pageBuilder struct {
	feed.Page
	engine *Engine
	kind   feed.Kind
	visit  func(key []byte) // visit, if it is set, gets the key or the topic of each entry, in place of the page.

	source writeSource // source is where the history has the writes of the page's batches.
	last   uint64      // last is the last batch with that source.

	batch feed.Stamp // batch is the stamp of the batch that is being added.
	bytes int        // bytes is the total size of the page's entries.
	read  int        // read is the total size of the bodies and outputs that have been read for the page.
}

func newPageBuilder(e *Engine, kind feed.Kind, from feed.Position) *pageBuilder {
	b := &pageBuilder{Page: feed.Page{From: from, Next: from}, engine: e, kind: kind}
	b.source, b.last = e.sourceOf(from.Batch)
	return b
}

func (b *pageBuilder) needsBodies() bool {
	return b.kind == feed.Log || (b.kind == feed.Changes && b.source == kvLog)
}

// add adds the entries of the batch at b.Next. It reports false if the page is complete.
func (b *pageBuilder) add(batch *LogEntry) bool {
	b.batch = b.engine.stampOf(batch)
	if b.Next != b.From && b.batch.Era != b.Stamp.Era { // A page has only one era.
		return false
	}

	whole := batch.null || b.addOutputs(batch) // A null batch has no entries.
	if whole {
		b.Next = feed.Position{Batch: batch.Header.N + 1}
		b.Stamp = b.batch
	}
	return whole && (b.kind != feed.Log || b.bytes < feed.PageBytes)
}

// addOutputs adds the entries of a batch other than the null batch. It reports whether it has added all of them.
func (b *pageBuilder) addOutputs(batch *LogEntry) bool {
	outputs := b.engine.outputsOf(batch)
	b.read += len(outputs)
	if b.needsBodies() {
		b.read += int(batch.Header.Bytes)
	}

	events, results := splitOutputs(outputs)
	switch {
	case b.kind == feed.Log:
		return b.addOperations(batch, &results)
	case b.kind == feed.Events:
		return b.admits(events.Failed) && b.addEvents(batch, &events)
	case b.source != uncertified:
		// If the writes are not known, the batch becomes a gap, after which a mirror starts afresh instead of going wrong.
		var changes []kvop.Change
		known := b.engine.visitWrites(b.source, batch, outputs, func(w *write) { changes = append(changes, w.Change) })
		return b.admits(!known) && (!known || b.addDerivedChanges(batch, changes))
	default:
		changes, known := changesOf(outputs)
		return b.admits(!known) && b.addChanges(batch, changes)
	}
}

// admits reports whether the page can take a batch whose entries are known, or missing. It is either all gap or all
// entries, so it ends at any boundary between the two.
func (b *pageBuilder) admits(missing bool) bool {
	if b.Next != b.From && b.Gap != missing {
		return false
	}
	b.Gap = missing
	return true
}

func (b *pageBuilder) addEvents(batch *LogEntry, events *archive.Values) bool {
	for position := (feed.Position{Batch: batch.Header.N}); len(events.Rest) > 0; {
		entry := feed.Entry{Position: position}
		topic := events.Bytes()
		entry.Value, entry.Size, entry.Digest = events.Value()

		// The records of writes do not even take up positions, which would show how many there are.
		if b.source == programEvents && deployment.IsWrite(topic) {
			continue
		}

		entry.Topic = string(topic)
		if !b.addEntry(&entry) {
			return false
		}
		position.Index++
	}
	return true
}

func (b *pageBuilder) addChanges(batch *LogEntry, changes []byte) bool {
	for index := uint32(0); len(changes) > 0; index++ {
		var now version
		entry := feed.Entry{Position: feed.Position{Batch: batch.Header.N, Index: index}, Topic: feed.Delete}
		entry.Op, now, changes = cutChange(changes)
		if now.exists {
			entry.Topic = feed.Put
			entry.Value = now.value
		}
		if !b.addEntry(&entry) {
			return false
		}
	}
	return true
}

// addOperations adds the operations that a batch has executed.
func (b *pageBuilder) addOperations(batch *LogEntry, results *archive.Values) bool {
	for entry := range operationsOf(batch, results) {
		if !b.addEntry(entry) {
			return false
		}
	}
	return true
}

func (b *pageBuilder) addDerivedChanges(batch *LogEntry, changes []kvop.Change) bool {
	for i, change := range changes {
		position := feed.Position{Batch: batch.Header.N, Index: uint32(i)}
		entry := feed.Entry{Position: position, Topic: string(change.Verb), Op: change.Key, Value: change.Value}
		if !b.addEntry(&entry) {
			return false
		}
	}
	return true
}

// operationsOf yields the operations that a batch has executed, as entries of the log. It reuses the entry. The results
// can only be read in sequence, so it always begins with the first operation.
func operationsOf(batch *LogEntry, results *archive.Values) iter.Seq[*feed.Entry] {
	return func(yield func(*feed.Entry) bool) {
		var r request.Request
		var entry feed.Entry
		outcomes := batch.outcomes
		position := feed.Position{Batch: batch.Header.N}

		for i := 0; batch.batch != nil && i < len(batch.batch.Groups); i++ {
			g := &batch.batch.Groups[i]
			client := string(g.Client)
			for cur := g.Cursor(); cur.Next(&r); outcomes = outcomes[1:] {
				if outcomes[0] != executedOK || r.Kind != request.KindOperation {
					continue
				}

				entry = feed.Entry{Position: position, Client: client, Number: r.Number, Op: r.Op}
				entry.Value, entry.Size, entry.Digest = results.Value()
				entry.NoResult = results.Failed
				if !yield(&entry) {
					return
				}
				position.Index++
			}
		}
	}
}

// addEntry adds an entry, unless it precedes the start of the page. It reports false if the page was already full.
func (b *pageBuilder) addEntry(entry *feed.Entry) bool {
	switch {
	case b.visit != nil:
		b.visit(feed.LabelOf(b.kind, entry))
	case entry.Before(b.From):
	case b.bytes >= feed.PageBytes && len(b.Entries) > 0:
		return false
	default:
		if b.read > maxPageRead { // A slow follower must not keep all outputs of a large batch in memory.
			entry.Value = bytes.Clone(entry.Value)
			if b.kind == feed.Changes {
				entry.Op = bytes.Clone(entry.Op)
			}
		}

		entry.Era = b.batch.Era
		entry.TimeUS = b.batch.TimeUS
		b.Entries = append(b.Entries, *entry)
		b.Next = entry.Next()
		b.Stamp = b.batch
		b.bytes += entry.Bytes()
	}
	return true
}
