package execution

import (
	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// maxPageBatches limits the batches that one page covers, so that a follower who is far behind never holds up
// execution for long, however few entries those batches have.
const maxPageBatches = 512

// Page returns the next page of a feed, starting at the given position, or false if the position's batch has not been
// executed yet. The page stays valid, because it aliases only memory that is never modified.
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
		if !b.add(e, kind, x) || x.Header.N-from.Batch >= maxPageBatches {
			break
		}
	}
	if b.Next == from { // The history lacks the first batch, so report a gap up to the next one that it has.
		b.Gap, b.Next = true, end
	}
	return b.Page, true
}

// A pageBuilder fills a page, batch by batch.
type pageBuilder struct {
	feed.Page
	bytes int // bytes is the size of the entries, and of any bodies that were read to find them.
}

// add adds the entries of the batch at b.Next. It reports false if the page is complete.
func (b *pageBuilder) add(e *Engine, kind feed.Kind, x *LogEntry) bool {
	switch isNull := x.Header == (message.Header{Epoch: x.Header.Epoch, N: x.Header.N}); {
	case isNull: // The application was not called.
		b.Next = feed.Position{Batch: x.Header.N + 1}
		return true
	case kind == feed.Log:
		_, results := splitOutputs(e.outputsOf(x))
		return b.addOperations(x, &results)
	}
	// A page is either a gap or not, so it ends where the events begin or cease to be known.
	events, _ := splitOutputs(e.outputsOf(x))
	if b.Next != b.From && b.Gap != events.failed {
		return false
	}
	b.Gap = events.failed
	for index := uint32(0); len(events.rest) > 0; index++ {
		entry := feed.Entry{Position: feed.Position{Batch: x.Header.N, Index: index}, TimeUS: x.TimeUS}
		entry.Topic = string(events.take(events.length()))
		events.value(&entry)
		if !b.addEntry(&entry) {
			return false
		}
	}
	b.Next = feed.Position{Batch: x.Header.N + 1}
	return true
}

// addOperations adds the operations that a batch has executed. It reports false if the page is complete.
func (b *pageBuilder) addOperations(x *LogEntry, results *outputsReader) bool {
	var r request.Request
	outcomes, index := x.outcomes, uint32(0)
	for i := 0; x.batch != nil && i < len(x.batch.Groups); i++ {
		g := &x.batch.Groups[i]
		client := string(g.Client)
		for cur := g.Cursor(); cur.Next(&r); outcomes = outcomes[1:] {
			if outcomes[0] != executedOK || r.Kind != request.KindOperation {
				b.bytes += len(r.Op)
				continue
			}
			entry := feed.Entry{
				Position: feed.Position{Batch: x.Header.N, Index: index}, TimeUS: x.TimeUS,
				Client: client, Number: r.Number, Op: r.Op,
			}
			results.value(&entry)
			entry.NoResult = results.failed
			if !b.addEntry(&entry) {
				return false
			}
			index++
		}
	}
	b.Next = feed.Position{Batch: x.Header.N + 1}
	return b.bytes < feed.PageBytes
}

// addEntry adds an entry, unless it comes before the page. It reports false if the page was already complete.
func (b *pageBuilder) addEntry(entry *feed.Entry) bool {
	switch {
	case entry.Before(b.From):
	case b.bytes >= feed.PageBytes && len(b.Entries) > 0:
		return false
	default:
		b.Entries, b.Next = append(b.Entries, *entry), entry.Next()
		b.bytes += entry.Bytes()
	}
	return true
}
