package execution

import (
	"bytes"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/history/feed"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// maxPageRead limits the bytes of bodies and outputs that are read for one page, however few entries they yield. A
// limit is needed because execution waits while they are read, and the page may keep them in memory.
const maxPageRead = 2 * feed.PageBytes

// Page returns the next page of a feed, starting at the given position. It reports false if the batch at that
// position has not been executed yet. The page stays valid, because it aliases only memory that is never modified.
func (e *Engine) Page(kind feed.Kind, from feed.Position) (feed.Page, bool) {
	if from.Batch > e.lastN {
		return feed.Page{}, false
	}

	end := feed.Position{Batch: e.lastN + 1}
	builder := pageBuilder{Page: feed.Page{From: from, Next: from}}
	for x := range e.batches(from.Batch, kind == feed.Log) {
		// A page never reaches across missing batches, or the follower would not notice that it had lost entries.
		if x.Header.N != builder.Next.Batch {
			end.Batch = x.Header.N
			break
		}
		if !builder.add(e, kind, x) || builder.read >= maxPageRead || x.Header.N-from.Batch >= feed.MaxBatches {
			break
		}
	}

	if builder.Next == from { // The history lacks the first batch, so report a gap up to the next available batch.
		builder.Gap = true
		builder.Next = end
	}
	return builder.Page, true
}

// A pageBuilder fills a page, batch by batch.
type pageBuilder struct {
	feed.Page
	bytes int // bytes is the total size of the page's entries.
	read  int // read is the total size of the bodies and outputs that have been read for the page.
}

// add adds the entries of the batch at b.Next. It reports false if the page is complete.
func (b *pageBuilder) add(e *Engine, kind feed.Kind, batch *LogEntry) bool {
	if batch.null { // A null batch has no entries.
		b.Next = feed.Position{Batch: batch.Header.N + 1}
		return true
	}

	outputs := e.outputsOf(batch)
	b.read += len(outputs)
	events, results := splitOutputs(outputs)
	if kind == feed.Log {
		b.read += int(batch.Header.Bytes)
		return b.addOperations(batch, &results)
	}

	// A page is either all gap or all events, so it ends at any boundary between known and missing events.
	if b.Next != b.From && b.Gap != events.Failed {
		return false
	}
	b.Gap = events.Failed

	for index := uint32(0); len(events.Rest) > 0; index++ {
		entry := feed.Entry{Position: feed.Position{Batch: batch.Header.N, Index: index}, TimeUS: batch.TimeUS}
		entry.Topic = string(events.Bytes())
		entry.Value, entry.Size, entry.Digest = events.Value()
		if !b.addEntry(&entry) {
			return false
		}
	}

	b.Next = feed.Position{Batch: batch.Header.N + 1}
	return true
}

// addOperations adds the operations that a batch has executed. It reports false if the page is complete.
func (b *pageBuilder) addOperations(batch *LogEntry, results *archive.Values) bool {
	var r request.Request
	outcomes := batch.outcomes
	index := uint32(0)
	for i := 0; batch.batch != nil && i < len(batch.batch.Groups); i++ {
		g := &batch.batch.Groups[i]
		client := string(g.Client)
		for cur := g.Cursor(); cur.Next(&r); outcomes = outcomes[1:] {
			if outcomes[0] != executedOK || r.Kind != request.KindOperation {
				continue
			}

			entry := feed.Entry{
				Position: feed.Position{Batch: batch.Header.N, Index: index}, TimeUS: batch.TimeUS,
				Client: client, Number: r.Number, Op: r.Op,
			}

			// The results can only be read in sequence, so this includes those that precede the start of the page.
			entry.Value, entry.Size, entry.Digest = results.Value()
			entry.NoResult = results.Failed
			if !b.addEntry(&entry) {
				return false
			}
			index++
		}
	}

	b.Next = feed.Position{Batch: batch.Header.N + 1}
	return b.bytes < feed.PageBytes
}

// addEntry adds an entry, unless it precedes the start of the page. It reports false if the page was already full.
func (b *pageBuilder) addEntry(entry *feed.Entry) bool {
	switch {
	case entry.Before(b.From):
	case b.bytes >= feed.PageBytes && len(b.Entries) > 0:
		return false
	default:
		if b.read > maxPageRead { // A slow follower must not keep all outputs of a large batch in memory.
			entry.Value = bytes.Clone(entry.Value)
		}
		b.Entries = append(b.Entries, *entry)
		b.Next = entry.Next()
		b.bytes += entry.Bytes()
	}
	return true
}
