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
	b := pageBuilder{Page: feed.Page{From: from, Next: from}}
	for x := range e.batches(from.Batch, kind == feed.Log) {
		if x.Header.N != b.Next.Batch {
			end.Batch = x.Header.N
			break
		}
		if !b.add(e, kind, x) || b.read >= maxPageRead || x.Header.N-from.Batch >= feed.MaxBatches {
			break
		}
	}
	if b.Next == from { // The history lacks the first batch, so report a gap up to the next available batch.
		b.Gap = true
		b.Next = end
	}
	return b.Page, true
}

// A pageBuilder fills a page, batch by batch.
type pageBuilder struct {
	feed.Page
	bytes int // bytes is the total size of the page's entries.
	read  int // read is the total size of the bodies and outputs that have been read for the page.
}

// add adds the entries of the batch at b.Next. It reports false if the page is complete.
func (b *pageBuilder) add(e *Engine, kind feed.Kind, x *LogEntry) bool {
	if x.null { // A null batch has no entries.
		b.Next = feed.Position{Batch: x.Header.N + 1}
		return true
	}
	outputs := e.outputsOf(x)
	b.read += len(outputs)
	events, results := splitOutputs(outputs)
	if kind == feed.Log {
		b.read += int(x.Header.Bytes)
		return b.addOperations(x, &results)
	}
	// A page is either all gap or all events, so it ends at any boundary between known and missing events.
	if b.Next != b.From && b.Gap != events.Failed {
		return false
	}
	b.Gap = events.Failed
	for index := uint32(0); len(events.Rest) > 0; index++ {
		entry := feed.Entry{Position: feed.Position{Batch: x.Header.N, Index: index}, TimeUS: x.TimeUS}
		entry.Topic = string(events.Bytes())
		entry.Value, entry.Size, entry.Digest = events.Value()
		if !b.addEntry(&entry) {
			return false
		}
	}
	b.Next = feed.Position{Batch: x.Header.N + 1}
	return true
}

// addOperations adds the operations that a batch has executed. It reports false if the page is complete.
func (b *pageBuilder) addOperations(x *LogEntry, results *archive.Values) bool {
	var r request.Request
	outcomes := x.outcomes
	index := uint32(0)
	for i := 0; x.batch != nil && i < len(x.batch.Groups); i++ {
		g := &x.batch.Groups[i]
		client := string(g.Client)
		for cur := g.Cursor(); cur.Next(&r); outcomes = outcomes[1:] {
			if outcomes[0] != executedOK || r.Kind != request.KindOperation {
				continue
			}
			entry := feed.Entry{
				Position: feed.Position{Batch: x.Header.N, Index: index}, TimeUS: x.TimeUS,
				Client: client, Number: r.Number, Op: r.Op,
			}
			entry.Value, entry.Size, entry.Digest = results.Value()
			entry.NoResult = results.Failed
			if !b.addEntry(&entry) {
				return false
			}
			index++
		}
	}
	b.Next = feed.Position{Batch: x.Header.N + 1}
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
		b.Entries, b.Next = append(b.Entries, *entry), entry.Next()
		b.bytes += entry.Bytes()
	}
	return true
}
