package execution

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"strings"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/rules"
	"github.com/pbft-go/pbft/server/statemachine"
)

// The outputs of a batch are the application's results, events and changes. The history keeps them for clients that
// follow a feed, encoded as history-format.md describes. A replica may lack the outputs of a batch that it has, because
// early releases did not record them, and because they are stored in files of their own.

const (
	outputsFormat = 1 // The events and the results follow.
	resultsFormat = 2 // Only the results follow, because the events could not be verified.
	changesFormat = 3 // The changes, the events and the results follow.
	checksumBytes = 4
	oneByteLength = 128 // Lengths below this are encoded in one byte.

	// The fixed charge for a batch already covers this many bytes of outputs, and of its link.
	freeOutputs = 256
	freeLink    = 512
	// maxHeldOutputs limits the total size of the outputs in memory, in bytes. A few small operations can have huge
	// results, and a save can begin only at a checkpoint. Beyond the limit, the largest outputs are dropped even if they
	// have not been saved yet.
	maxHeldOutputs = 256 << 20
	// maxEventsBuffer is the capacity, in bytes, of the largest buffer of events that is kept for the next batch.
	maxEventsBuffer = 1 << 20
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// outputsCharge returns the number of bytes that an entry's outputs and link count towards the limits on the history.
func (x *LogEntry) outputsCharge() int {
	return max(len(x.outputs)-freeOutputs, 0) + max(len(x.link)-freeLink, 0)
}

// An eventBuffer collects the encoded events of the batch that is being applied.
type eventBuffer struct {
	cluster crypto.ClusterID
	data    []byte

	fingerprint uint64 // see EventsFingerprint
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

	// The events are cut back in a deferred call, so that a panic in f discards them too.
	end := len(b.data)
	keep := false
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
func (e *Engine) recordOutputs(entry *LogEntry, out *Output) {
	results := &e.run.results
	events := &e.run.events
	changes, hasChanges := e.endChanges()

	events.fingerprint = 0
	if len(events.data) > 0 && e.cfg.RulesVersion >= rules.SealsSince {
		events.fingerprint = uint64(len(events.data))<<32 | uint64(crc32.ChecksumIEEE(events.data))
	}

	// The answers to ordered reads are not kept. They follow the other results.
	kept := e.run.writes()
	keptBytes := results.Size()
	for i := kept; i < results.Len(); i++ {
		keptBytes -= len(results.Get(i))
	}

	// A program's answers can also depend on what the administrators change, such as the reader's organisation.
	administered := e.cfg.Limits.Programs && len(out.Acts) > 0
	e.unchanged.extend(entry.Header.N, e.Epoch(), e.run.applies() || administered)
	if entry.batch == nil {
		return
	}

	// The entry keeps this buffer, so its size is estimated in advance to avoid both copying and waste.
	size := checksumBytes + 1 + 2*binary.MaxVarintLen32 + len(changes) + len(events.data)
	if keptBytes <= statemachine.MaxFollowed { // Otherwise some results may be omitted, and need no room.
		size += keptBytes + kept + keptBytes/oneByteLength
	}

	b := append(make([]byte, checksumBytes, size), outputsFormat)
	if hasChanges {
		b[checksumBytes] = changesFormat
		b = append(binary.AppendUvarint(b, uint64(len(changes))), changes...)
	}
	b = append(binary.AppendUvarint(b, uint64(len(events.data))), events.data...)
	for i := range kept {
		if result := results.Get(i); len(result) < oneByteLength { // This fast path saves a function call.
			b = append(append(b, byte(len(result))), result...)
		} else {
			b = appendOutput(b, &e.cfg.Cluster, result)
		}
	}
	entry.outputs = withChecksum(&entry.Digest, b)
	entry.deploys = e.run.deploys

	events.data = events.data[:0]
	if cap(events.data) > maxEventsBuffer {
		events.data = nil
	}
}

// shedOutputs drops the largest outputs in memory while the total exceeds its limit. A client that causes huge results
// thus loses those, rather than everybody's.
func (h *history) shedOutputs() {
	for h.outputs > max(maxHeldOutputs, h.limit) && len(h.entries) > 1 {
		older := h.entries[:len(h.entries)-1]
		largest := slices.MaxFunc(older, func(a, b *LogEntry) int { return a.sheddable() - b.sheddable() })
		freed := largest.sheddable()
		if freed <= 0 {
			return
		}

		h.bytes -= freed
		h.outputs -= freed
		largest.outputs = nil
		h.markBare(largest.Header.N)
	}
}

// sheddable returns the number of bytes that shedOutputs can gain from an entry. The outputs of a deployment are kept,
// or a client could erase the source of the outgoing program by causing huge results in that batch.
func (x *LogEntry) sheddable() int {
	if x.deploys {
		return 0
	}
	return len(x.outputs) - freeOutputs
}

// markBare notes that the outputs of batch n cannot be passed on.
func (h *history) markBare(n uint64) {
	h.bare = h.bare.Union(archive.Span(n, n)).Minus(archive.Span(1, h.entries[0].Header.N-1))
}

// checksum returns the checksum that belongs in the first bytes of a stored value. It also covers the digest of a
// batch, which ties the value to that batch.
func checksum(batch *crypto.Digest, value []byte) uint32 {
	return crc32.Update(crc32.Checksum(batch[:], castagnoli), castagnoli, value[checksumBytes:])
}

func withChecksum(batch *crypto.Digest, value []byte) []byte {
	binary.BigEndian.PutUint32(value, checksum(batch, value))
	return value
}

func hasChecksum(batch *crypto.Digest, value []byte) bool {
	return len(value) > checksumBytes && binary.BigEndian.Uint32(value) == checksum(batch, value)
}

// saveAttachments writes the outputs and the link of one batch, if they are known, and lists the batch in the
// inventory. It returns the units of work done.
func (s *saver) saveAttachments(p *PendingSave, x *LogEntry) (units int, err error) {
	p.gained.Add(x.Header.N, partsOf(x, x.outputs, x.link))

	put := func(table byte, value []byte) error {
		if value == nil {
			return nil
		}
		s.key = keyOf(s.key, table, x.Header.N)
		return p.save.Put(s.key, value)
	}

	units = (len(x.outputs) + len(x.link)) / unitBytes
	if err := put(tableOutputs, x.outputs); err != nil {
		return units, err
	}
	return units, put(tableLinks, x.link)
}

// outputsOf returns the encoded outputs of a batch, from memory or from disk, or nil if they are not known.
func (e *Engine) outputsOf(x *LogEntry) []byte { return e.attachment(x, tableOutputs, x.outputs) }

// attachment returns inMemory if that is not nil, and otherwise the batch's value in a table, or nil if it has none.
func (e *Engine) attachment(x *LogEntry, table byte, inMemory []byte) []byte {
	s := e.saver
	n := x.Header.N
	if inMemory != nil || s == nil {
		return inMemory
	}

	value, ok, err := s.db.Get(keyOf(nil, table, n))
	s.readErr = cmp.Or(s.readErr, err)
	switch {
	case !ok:
	case hasChecksum(&x.Digest, value):
		return value
	case table == tableLinks:
		s.lost(0, damagedHistory("the link of batch %d does not match its checksum", n))
		s.noteDamage(n, archive.Proof)
	default:
		s.lost(0, damagedHistory("the results of batch %d do not match their checksum", n))
		s.noteDamage(n, archive.Results)
	}
	return nil
}

// splitOutputs returns readers for the events and the results of a batch. A reader has Failed set if its part is not
// known, which distinguishes that from a part that is empty.
func splitOutputs(outputs []byte) (events, results archive.Values) {
	events.Failed = true
	results.Failed = true
	if outputs == nil {
		return events, results
	}

	rest := outputs[checksumBytes+1:]
	switch outputs[checksumBytes] {
	case resultsFormat:
		results = archive.Values{Rest: rest}
	case outputsFormat, changesFormat:
		results = archive.Values{Rest: rest}
		if outputs[checksumBytes] == changesFormat {
			results.Bytes()
		}
		events.Rest = results.Bytes()
		events.Failed = results.Failed
	}
	return events, results
}

// changesOf returns the encoded changes of a batch. Only the replicas that have executed the batch have them.
func changesOf(outputs []byte) (changes []byte, known bool) {
	if outputs == nil || outputs[checksumBytes] != changesFormat {
		return nil, false
	}

	in := archive.Values{Rest: outputs[checksumBytes+1:]}
	changes = in.Bytes()
	return changes, !in.Failed
}

// fitsRecord reports whether the results and events of a batch are small enough to be passed on.
func fitsRecord(outputs []byte) bool {
	changes, _ := changesOf(outputs)
	return len(outputs)-len(changes) <= archive.MaxOutputs
}
