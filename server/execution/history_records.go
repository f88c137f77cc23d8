package execution

import (
	"encoding/binary"
	"iter"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/request"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/consensus"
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
func (e *Engine) appendHistory(x *consensus.Exec, entry *LogEntry, blocks []Block) {
	c := e.cfg.Cluster
	peaks := e.frontier.Peaks
	leaves := make([]crypto.Digest, len(blocks))
	for i := range blocks {
		leaves[i] = request.ResultLeaf(c, []byte(blocks[i].Client), blocks[i].Session, blocks[i].Digest)
	}
	link := archive.Link{ResultsRoot: c.MerkleRoot(leaves), Merged: peaks[len(peaks)-archive.Height(e.frontier.Size+1):]}
	covered := e.cfg.RulesVersion >= rules.OutputsSince
	link.Answers = e.run.answers(!covered)
	if covered {
		events, results := splitOutputs(entry.outputs)
		link.Outputs = archive.OutputsDigest(c, entry.outcomes, results.Rest, events.Rest, link.Answers)
	}
	entry.link = encodeLink(&entry.Digest, linkKnown, &link)
	e.frontier.Append(c, link.Leaf(c, x.Epoch, x.N, x.Digest, x.TimeUS))
}

// answers encodes the results of the batch's administrative requests. If all is set, it adds the other results that did
// not come from the application, without which the reply blocks cannot be recomputed.
func (r *batchRun) answers(all bool) (b []byte) {
	if len(r.batch.Ops) == len(r.requests) {
		return nil
	}
	for i := range r.requests {
		k := &r.requests[i]
		if k.config != nil || (all && k.client != nil && !k.operation && len(b)+len(k.result.Value) <= maxRepeated) {
			b = archive.AppendAnswer(b, i, k.result)
		}
	}
	return b
}

func encodeLink(batch *crypto.Digest, kind byte, l *archive.Link) []byte {
	b := make([]byte, checksumBytes, checksumBytes+1+l.Size())
	return withChecksum(batch, l.Append(append(b, kind)))
}

// record returns an entry as a record, with whatever outputs and link the history has for it.
func (e *Engine) record(x *LogEntry) *archive.Record {
	r := &archive.Record{
		Cluster: x.cluster(&e.cfg), Header: x.Header, Null: x.null, TimeUS: x.TimeUS, Outcomes: x.outcomes,
	}
	if x.batch != nil {
		r.Body = x.batch.Body
	}
	outputs := e.outputsOf(x)
	link := e.attachment(x, tableLinks, x.link)
	events, results := splitOutputs(outputs)
	r.Parts = partsOf(x, outputs, link)
	r.Results = results.Rest
	r.Events = events.Rest
	r.Keep(r.Parts)
	if link != nil {
		r.Link = archive.ReadLink(new(crypto.NewReader(link[checksumBytes+1:])), x.Header.N)
	}
	return r
}

// partsOf returns the parts of an entry that has the given outputs and link, either of which may be nil.
func partsOf(x *LogEntry, outputs, link []byte) (parts archive.Parts) {
	if len(outputs) > archive.MaxOutputs {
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
func (e *Engine) entryOf(r *archive.Record) *LogEntry {
	x := &LogEntry{Header: r.Header, Digest: r.Digest(), TimeUS: r.TimeUS, null: r.Null, outcomes: r.Outcomes}
	if r.Cluster != e.cfg.Cluster {
		x.former = &r.Cluster
	}
	if r.Parts.Has(archive.Results) && !r.Null {
		b := append(make([]byte, checksumBytes), resultsFormat)
		if r.Parts.Has(archive.Events) {
			b[checksumBytes] = outputsFormat
			b = append(binary.AppendUvarint(b, uint64(len(r.Events))), r.Events...)
		}
		x.outputs = withChecksum(&x.Digest, append(b, r.Results...))
	}
	if r.Parts.Has(archive.Proof) {
		x.link = encodeLink(&x.Digest, linkKnown, r.Link)
	}
	return x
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
	if rest := h.from(first); len(rest) > 0 {
		all := archive.Span(rest[0].Header.N, e.lastN)
		held = held.Union(archive.Holdings{all, all.Minus(h.bare), all.Minus(h.bare), all})
	}
	return held
}
