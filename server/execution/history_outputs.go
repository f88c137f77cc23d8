package execution

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/feed"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The outputs of a batch are the application's results and events. The history keeps them for clients that follow a
// feed, encoded as docs/log-format.md describes. They are not part of the state and no digest covers them, so a
// replica may lack the outputs of any batch. Earlier releases did not record them, and missing outputs cannot be
// fetched, because no other replica could prove that they are correct.

const (
	outputsFormat = 1
	checksumBytes = 4
	oneByteLength = 128 // Lengths below this are encoded in one byte.

	// freeOutputs is the number of bytes of outputs that the fixed charge for a batch already covers.
	freeOutputs = 256
	// maxHeldOutputs limits the total size of the outputs in memory, in bytes. A few small operations can have huge
	// results, and a save can begin only at a checkpoint. Beyond the limit, the oldest outputs are dropped even if they
	// have not been saved yet.
	maxHeldOutputs = 256 << 20
	// maxEventsBuffer is the capacity, in bytes, of the largest buffer of events that is kept for the next batch.
	maxEventsBuffer = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// outputsCharge returns the number of bytes that an entry's outputs count towards the limits on the history.
func (x *LogEntry) outputsCharge() int { return max(len(x.outputs)-freeOutputs, 0) }

// An eventBuffer collects the encoded events of the batch that is being applied.
type eventBuffer struct {
	cluster crypto.ClusterID
	data    []byte
}

// Emit implements statemachine.Emitter. It does nothing outside Apply, because only batches have events.
func (s *appState) Emit(topic string, data []byte) {
	if b := s.events; b != nil {
		topic = strings.ToValidUTF8(topic[:min(len(topic), statemachine.MaxTopic)], "\uFFFD")
		b.data = append(binary.AppendUvarint(b.data, uint64(len(topic))), topic...)
		b.data = appendOutput(b.data, &b.cluster, data)
	}
}

// Atomically implements statemachine.Undoer. If the call fails, it discards the call's events along with its writes.
func (s *appState) Atomically(f func() error) error {
	b := s.events
	if b == nil {
		return s.Store.Atomically(f)
	}
	end, keep := len(b.data), false
	defer func() {
		if !keep {
			b.data = b.data[:end]
		}
	}()
	err := s.Store.Atomically(f)
	keep = err == nil
	return err
}

// appendOutput encodes a result or the data of an event. A value that is too large is replaced by its digest.
func appendOutput(b []byte, cluster *crypto.ClusterID, value []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(value)))
	if len(value) <= statemachine.MaxFollowed {
		return append(b, value...)
	}
	digest := cluster.ValueDigest(value)
	return append(b, digest[:]...)
}

// recordOutputs adds the outputs of the batch that has just been executed to its entry.
func (e *Engine) recordOutputs(x *LogEntry, out *Output) {
	results, events := &e.run.results, &e.run.events
	e.unchanged.extend(x.Header.N, e.Epoch(), results.Len() > 0 || len(out.Fired) > 0)
	if x.batch == nil {
		return
	}
	size := checksumBytes + 1 + binary.MaxVarintLen32 + len(events.data)
	if results.Size() <= statemachine.MaxFollowed { // Otherwise some results may be omitted, and need no room.
		size += results.Size() + results.Len() + results.Size()/oneByteLength
	}
	b := append(make([]byte, checksumBytes, size), outputsFormat)
	b = append(binary.AppendUvarint(b, uint64(len(events.data))), events.data...)
	for i := range results.Len() {
		if result := results.Get(i); len(result) < oneByteLength { // This fast path saves a function call.
			b = append(append(b, byte(len(result))), result...)
		} else {
			b = appendOutput(b, &e.cfg.Cluster, result)
		}
	}
	binary.BigEndian.PutUint32(b, outputsChecksum(x, b[checksumBytes:]))
	x.outputs, events.data = b, events.data[:0]
	if cap(events.data) > maxEventsBuffer {
		events.data = nil
	}
	if e.saver != nil {
		e.saver.bytes += x.outputsCharge()
	}
}

// shedOutputs drops the oldest outputs in memory while they exceed their limit.
func (h *history) shedOutputs() {
	for rest := h.from(h.shedFrom); h.outputs > max(maxHeldOutputs, h.limit) && len(rest) > 1; rest = rest[1:] {
		x := rest[0]
		h.bytes, h.outputs = h.bytes-x.outputsCharge(), h.outputs-x.outputsCharge()
		x.outputs, h.shedFrom = nil, x.Header.N+1
	}
}

// outputsChecksum returns the checksum that precedes an entry's outputs. It also covers the batch's digest, which
// ties the outputs to their batch.
func outputsChecksum(x *LogEntry, outputs []byte) uint32 {
	return crc32.Update(crc32.Checksum(x.Digest[:], castagnoli), castagnoli, outputs)
}

// saveOutputs writes the outputs of one batch, if they are known, and returns the units of work done.
func (s *saver) saveOutputs(w *save, x *LogEntry) (units int, err error) {
	if x.outputs == nil {
		return 0, nil
	}
	s.key = keyOf(s.key, tableOutputs, x.Header.N)
	return len(x.outputs) / unitBytes, w.save.Put(s.key, x.outputs)
}

// outputsOf returns the encoded outputs of a batch, from memory or from disk, or nil if they are not known.
func (e *Engine) outputsOf(x *LogEntry) []byte {
	s := e.saver
	if x.outputs != nil {
		return x.outputs[checksumBytes:]
	}
	if s == nil {
		return nil
	}
	value, ok, err := s.db.Get(keyOf(nil, tableOutputs, x.Header.N))
	s.readErr = cmp.Or(s.readErr, err)
	if !ok {
		return nil
	}
	if len(value) < checksumBytes || binary.BigEndian.Uint32(value) != outputsChecksum(x, value[checksumBytes:]) {
		s.lost(0, damagedHistory("the results of batch %d do not match their checksum", x.Header.N))
		return nil
	}
	return value[checksumBytes:]
}

// An outputsReader decodes a list of results or events.
type outputsReader struct {
	rest   []byte
	failed bool // failed is set if the outputs are missing or malformed, or if the reader has gone past their end.
}

// splitOutputs returns readers for the events and the results of a batch.
func splitOutputs(outputs []byte) (events, results outputsReader) {
	if len(outputs) == 0 || outputs[0] != outputsFormat {
		return outputsReader{failed: true}, outputsReader{failed: true}
	}
	results.rest = outputs[1:]
	events.rest = results.take(results.length())
	events.failed = results.failed
	return events, results
}

func (r *outputsReader) length() uint64 {
	n, size := binary.Uvarint(r.rest)
	if size <= 0 {
		*r = outputsReader{failed: true}
		return 0
	}
	r.rest = r.rest[size:]
	return n
}

func (r *outputsReader) take(n uint64) []byte {
	if n > uint64(len(r.rest)) {
		*r = outputsReader{failed: true}
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

// value reads the next result, or the data of an event, into an entry.
func (r *outputsReader) value(into *feed.Entry) {
	size := r.length()
	if size <= statemachine.MaxFollowed {
		into.Value = r.take(size)
		return
	}
	into.Size = size
	copy(into.Digest[:], r.take(uint64(len(into.Digest))))
}
