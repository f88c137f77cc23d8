package execution

import (
	"math"

	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/program/deployment"
	"github.com/pbft-go/pbft/internal/protocol/kvop"
	"github.com/pbft-go/pbft/internal/protocol/rules"
)

// This file finds the writes of a batch, with their authors, in the certified history (docs/internals/mirror.md).

// A writeSource says where the history has the writes of a batch.
type writeSource int

const (
	uncertified   writeSource = iota // Only the replicas that have executed the batch may have its net changes.
	kvLog                            // They follow from the operations and results of kv, and from its expiries.
	programEvents                    // The program has recorded them among its events.
)

// sourcesKey is the key of the system entry of a cluster that runs programs. It holds the last batch that kv executed
// before a conversion, and the first batch from which on all writes are recorded. Either is 0 if there is none. The
// version in force cannot tell, because the history reaches back to earlier ones.
var sourcesKey = []byte("W")

// RecordConversion notes that all batches so far were executed by kv. A restore that turns kv into a cluster that runs
// programs must call it after it has adopted the state, and before the next batch. It works under all rules.
func (e *Engine) RecordConversion() { e.setPair(sourcesKey, e.lastN, 0) }

func (e *Engine) recordsWrites() bool {
	return e.cfg.Limits.Programs && e.cfg.RulesVersion >= rules.ProgramWritesSince
}

// openWrites runs at the start of each batch other than a null batch.
func (e *Engine) openWrites() {
	if !e.recordsWrites() {
		return
	}
	if lastKV, first := e.pair(sourcesKey); first == 0 {
		e.setPair(sourcesKey, lastKV, e.firstRecorded(lastKV, e.lastN))
	}
}

// firstRecorded returns the first batch that lacks no record, if the recording begins with batch n. Nothing is written
// before the first program is active, so a cluster that has never had one lacks none at all.
func (e *Engine) firstRecorded(lastKV, n uint64) uint64 {
	if e.Program().Exists() {
		return n
	}
	return lastKV + 1
}

// sourceOf returns the source of the writes of batch n, and the last batch that is sure to have the same one.
func (e *Engine) sourceOf(n uint64) (source writeSource, last uint64) {
	switch {
	case e.changes.derived:
		return kvLog, math.MaxUint64
	case !e.cfg.Limits.Programs:
		return uncertified, math.MaxUint64
	}

	lastKV, first := e.pair(sourcesKey)
	if first == 0 && e.recordsWrites() { // Only null batches have been executed under these rules.
		first = e.firstRecorded(lastKV, e.lastN+1)
	}

	switch {
	case n <= lastKV:
		return kvLog, lastKV
	case first == 0:
		return uncertified, math.MaxUint64
	case n < first:
		return uncertified, first - 1
	}
	return programEvents, math.MaxUint64
}

// A write is a put or a delete. It has either a client and a number, or a cause.
type write struct {
	kvop.Change
	client string
	number uint64
	cause  string
}

// visitWrites passes the writes of a batch to visit, in the order in which they were made. Their slices alias the
// batch and its outputs. For kvLog, the batch must have its body.
//
// It reports false if it cannot tell all the writes, and the caller must then discard those that it has got.
func (e *Engine) visitWrites(source writeSource, batch *LogEntry, outputs []byte, visit func(*write)) (known bool) {
	events, results := splitOutputs(outputs)
	if source == programEvents {
		return visitRecords(&events, visit)
	}

	// Only the events say which keys have expired.
	lacksExpiries := events.Failed && e.cfg.RulesVersion >= rules.KVAtomicSince
	if source != kvLog || results.Failed || lacksExpiries {
		return false
	}

	// A key's expiry precedes its writes in the same batch.
	w := write{cause: "expiry"}
	for len(events.Rest) > 0 {
		topic := events.Bytes()
		key, _, _ := events.Value()
		if string(topic) == kvop.ExpiredTopic {
			w.Change = kvop.Change{Verb: kvop.Delete, Key: key}
			visit(&w)
		}
	}

	var changes []kvop.Change
	for op := range operationsOf(batch, &results) {
		if changes, known = kvop.AppendChanges(changes[:0], op.Op, op.Value); !known {
			return false
		}
		for _, change := range changes {
			w = write{Change: change, client: op.Client, number: op.Number}
			visit(&w)
		}
	}
	return true
}

// visitRecords is like visitWrites, for the events of a program.
func visitRecords(events *archive.Values, visit func(*write)) (known bool) {
	var w write
	for len(events.Rest) > 0 {
		topic := events.Bytes()
		data, _, _ := events.Value()
		if !deployment.IsWrite(topic) {
			continue
		}

		record, ok := deployment.ParseWrite(data)
		if !ok {
			return false
		}

		w.Change = kvop.Change{Verb: kvop.Put, Key: record.Key, Value: record.Value}
		if string(topic) == deployment.DeleteTopic {
			w.Change = kvop.Change{Verb: kvop.Delete, Key: record.Key}
		}
		if w.client != string(record.Client) { // A client's writes come in runs, which can share the string.
			w.client = string(record.Client)
		}
		w.number = record.Number
		w.cause = string(record.Function)
		visit(&w)
	}
	return !events.Failed
}

// HideWrites removes from a record of the history whatever shows a program's writes, for a reader who may not see its
// entries. The link goes too, because its digests would confirm a guess at a value.
func (e *Engine) HideWrites(r *archive.Record) {
	if source, _ := e.sourceOf(r.Header.N); source == programEvents {
		r.Keep(archive.Parts(0).With(archive.Batch).With(archive.Results))
	}
}
