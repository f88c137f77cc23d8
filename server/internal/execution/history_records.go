package execution

import (
	"encoding/binary"
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/internal/consensus"
)

// This file links each executed batch to the history tree, and presents the history as records, which is the form in
// which other replicas, backups and receipts read it.

const (
	// These values follow the checksum of a stored link.
	linkKnown   = 1
	linkGuessed = 2

	// maxRepeated limits the results of repeated requests that a link keeps, in bytes. A small request can repeat a large
	// result, so without a limit a client could inflate the history.
	maxRepeated = 1 << 20
)

// appendHistory adds the leaf of the batch that has just been executed to the history tree, and records its link.
func (e *Engine) appendHistory(exec *consensus.Exec, entry *LogEntry, blocks []Block) {
	cluster := e.cfg.Cluster
	leaves := make([]crypto.Digest, len(blocks))
	for i := range blocks {
		leaves[i] = request.ResultLeaf(cluster, []byte(blocks[i].Client), blocks[i].Session, blocks[i].Digest)
	}

	// Appending the leaf merges some peaks, which the frontier then forgets. The link keeps them, because they are
	// needed to prove that a batch is in the tree.
	peaks := e.frontier.Peaks
	merged := peaks[len(peaks)-archive.Height(e.frontier.Size+1):]
	link := archive.Link{ResultsRoot: cluster.MerkleRoot(leaves), Merged: merged}

	// Under older rules, the leaf covers the results only through the reply blocks, so whoever verifies them needs all
	// answers to recompute those blocks.
	covered := e.cfg.RulesVersion >= rules.OutputsSince
	link.Answers = e.run.answers(!covered)
	if covered {
		events, results := splitOutputs(entry.outputs)
		link.Outputs = archive.OutputsDigest(cluster, entry.outcomes, results.Rest, events.Rest, link.Answers)
	}

	entry.link = encodeLink(&entry.Digest, linkKnown, &link)
	e.frontier.Append(cluster, link.Leaf(cluster, exec.Epoch, exec.N, exec.Digest, exec.TimeUS))
}

// answers encodes the results of the batch's administrative requests. If all is set, it adds the other results that did
// not come from the application, without which the reply blocks cannot be recomputed.
func (r *batchRun) answers(all bool) (b []byte) {
	if len(r.batch.Ops) == len(r.requests) {
		return nil
	}

	for i := range r.requests {
		item := &r.requests[i]
		isOther := item.client != nil && !item.operation
		if item.config != nil || (all && isOther && len(b)+len(item.result.Value) <= maxRepeated) {
			b = archive.AppendAnswer(b, i, item.result)
		}
	}
	return b
}

func encodeLink(batch *crypto.Digest, kind byte, l *archive.Link) []byte {
	b := make([]byte, checksumBytes, checksumBytes+1+l.Size())
	return withChecksum(batch, l.Append(append(b, kind)))
}

// record returns an entry as a record, with whatever outputs and link the history has for it.
func (e *Engine) record(entry *LogEntry) *archive.Record {
	record := &archive.Record{
		Cluster:  entry.cluster(&e.cfg),
		Header:   entry.Header,
		Null:     entry.null,
		TimeUS:   entry.TimeUS,
		Outcomes: entry.outcomes,
	}
	if entry.batch != nil {
		record.Body = entry.batch.Body
	}

	outputs := e.outputsOf(entry)
	link := e.attachment(entry, tableLinks, entry.link)
	events, results := splitOutputs(outputs)
	record.Parts = partsOf(entry, outputs, link)
	record.Results = results.Rest
	record.Events = events.Rest
	record.Keep(record.Parts)

	// The link is added after Keep, which would remove one that is only a guess.
	if link != nil {
		record.Link = archive.ReadLink(new(crypto.NewReader(link[checksumBytes+1:])), entry.Header.N)
	}
	return record
}

// partsOf returns the parts of an entry that has the given outputs and link, either of which may be nil.
func partsOf(x *LogEntry, outputs, link []byte) (parts archive.Parts) {
	if !fitsRecord(outputs) {
		outputs = nil
	}

	events, results := splitOutputs(outputs)
	for part, has := range [archive.NumParts]bool{
		archive.Batch: true, archive.Results: x.null || !results.Failed, archive.Events: x.null || !events.Failed,
		archive.Proof: link != nil && link[checksumBytes] == linkKnown,
	} {
		if has {
			parts = parts.With(archive.Part(part))
		}
	}
	return parts
}

// entryOf is the inverse of record, except that the entry has no body.
func (e *Engine) entryOf(record *archive.Record) *LogEntry {
	entry := &LogEntry{
		Header:   record.Header,
		Digest:   record.Digest(),
		TimeUS:   record.TimeUS,
		null:     record.Null,
		outcomes: record.Outcomes,
	}
	if record.Cluster != e.cfg.Cluster {
		entry.former = &record.Cluster
	}

	if record.Parts.Has(archive.Results) && !record.Null {
		b := append(make([]byte, checksumBytes), resultsFormat)
		if record.Parts.Has(archive.Events) {
			b[checksumBytes] = outputsFormat
			b = append(binary.AppendUvarint(b, uint64(len(record.Events))), record.Events...)
		}
		entry.outputs = withChecksum(&entry.Digest, append(b, record.Results...))
	}

	if record.Parts.Has(archive.Proof) {
		entry.link = encodeLink(&entry.Digest, linkKnown, record.Link)
	}
	return entry
}

// Records yields the batches of the history from first to last in ascending order, and skips any that are missing. If
// bodies is false, the records may lack their bodies. The records stay valid, but their bytes must not be modified.
func (e *Engine) Records(first, last uint64, bodies bool) iter.Seq[*archive.Record] {
	return func(yield func(*archive.Record) bool) {
		for x := range e.batchesIn(first, last, bodies) {
			if !yield(e.record(x)) {
				return
			}
		}
	}
}

// Holdings returns the parts of the history that the engine holds. If it has a disk, they all survive a restart.
func (e *Engine) Holdings() (held archive.Holdings) {
	h := &e.history
	first := uint64(1)
	if s := e.saver; s != nil {
		held = s.held
		first = s.disk.state.N + 1
	}

	// The batches that have not been saved yet count too, because a restart executes them again from the log.
	if rest := h.from(first); len(rest) > 0 {
		all := archive.Span(rest[0].Header.N, e.lastN)
		held = held.Union(archive.Holdings{all, all.Minus(h.bare), all.Minus(h.bare), all})
	}
	return held
}
