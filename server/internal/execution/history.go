package execution

import (
	"cmp"
	"iter"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/message"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// history holds the most recently executed batches in memory, up to a limit in bytes. It never trims the newest
// batch. Older batches are on disk (see disk_archive.go).
type history struct {
	limit, bytes int
	unsavedFrom  uint64         // entries from this batch on are not on disk yet and must be kept
	spillFrom    uint64         // the first batch that saver.spill has not looked at
	outputs      int            // the part of bytes that is charged for results and events
	bare         archive.Ranges // the batches whose outputs were dropped, or are too large for a record
	entries      []*LogEntry    // the batches, which have consecutive, ascending numbers
	byDigest     map[crypto.Digest]*LogEntry
}

// LogEntry is one executed batch.
type LogEntry struct {
	Header   message.Header
	Digest   crypto.Digest
	View     uint64
	TimeUS   int64
	Requests []LoggedRequest // filled in by Engine.Log

	batch    *message.Batch // nil for the null batch
	outcomes []byte         // one for each request; see archive.Outcome
	outputs  []byte         // the results and events, or nil if they are not in memory; see history_outputs.go
	link     []byte         // the link to the history tree, or nil if it is not in memory; see history_records.go
	null     bool           // whether this is the null batch
	deploys  bool           // whether this replica has tried a new program in the batch
	place    logPlace       // the body's location in the log, if the entry is from disk or spilled (see disk_spill.go)

	former *crypto.ClusterID // the cluster that executed the batch, if that was before a restore
}

// cluster returns the cluster that executed the batch.
func (x *LogEntry) cluster(c *Config) crypto.ClusterID { return *cmp.Or(x.former, &c.Cluster) }

// diskSize returns the number of bytes that the entry counts towards Config.HistoryKeep.
func (x *LogEntry) diskSize() int64 {
	return batchOverhead + int64(x.Header.Bytes) + int64(x.outputsCharge())
}

const (
	entryOverhead = 256 // the bytes charged for an entry on top of its body
	dumpOverhead  = 40  // the maximum encoded size of a DumpEntry in bytes, excluding its client and operation

	// dumpBytesPerBatch is how much of its limit Dump needs for each batch that it reads. Execution waits meanwhile, and a
	// page of small batches would otherwise hold it up for far longer than a page of large ones.
	dumpBytesPerBatch = 512

	// maxTrim is the number of entries that trim removes per call if the history is kept on disk. A save makes thousands
	// of entries removable at once, but they are dropped gradually as new ones arrive. Otherwise their memory would be
	// returned to the operating system, and getting it back costs 3 µs per page.
	maxTrim = 2
	// maxAnnounced is the maximum number of digests per peer in digestIndex. A peer asks for one window at a time.
	maxAnnounced = 4 * message.MaxCommitted
)

func (x *LogEntry) size() int {
	s := entryOverhead + 2*len(x.outcomes) + x.outputsCharge()
	if x.batch != nil {
		s += len(x.batch.Body) + 128*len(x.batch.Groups)
	}
	return s
}

func (h *history) add(x *LogEntry) {
	h.entries = append(h.entries, x)
	h.byDigest[x.Digest] = x
	h.bytes += x.size()
	h.outputs += x.outputsCharge()
	if !fitsRecord(x.outputs) {
		h.markBare(x.Header.N)
	}

	h.trim()
	h.shedOutputs()
}

// trim removes the oldest entries while the history exceeds its limit.
func (h *history) trim() {
	left := math.MaxInt
	if h.unsavedFrom != math.MaxUint64 {
		left = maxTrim
	}

	for ; left > 0 && h.bytes > h.limit && len(h.entries) > 1 && h.entries[0].Header.N < h.unsavedFrom; left-- {
		h.dropOldest()
	}
}

func (h *history) dropOldest() {
	old := takeFirst(&h.entries)
	h.bytes -= old.size()
	h.outputs -= old.outputsCharge()
	delete(h.byDigest, old.Digest)
}

func (h *history) clear() {
	*h = history{limit: h.limit, unsavedFrom: h.unsavedFrom, byDigest: make(map[crypto.Digest]*LogEntry)}
}

func (h *history) from(n uint64) []*LogEntry {
	if len(h.entries) == 0 || n <= h.entries[0].Header.N {
		return h.entries
	}
	return h.entries[min(n-h.entries[0].Header.N, uint64(len(h.entries))):]
}

// batches yields, in order, the batches in memory or on disk whose numbers are at least from. It skips damaged
// and withdrawn ones. If bodies is false, the entries may lack their bodies.
func (e *Engine) batches(from uint64, bodies bool) iter.Seq[*LogEntry] {
	return e.batchesIn(from, math.MaxUint64, bodies)
}

// batchesIn is like batches, but ends with batch last.
func (e *Engine) batchesIn(from, last uint64, bodies bool) iter.Seq[*LogEntry] {
	return func(yield func(*LogEntry) bool) {
		held := e.history.from(from)
		more := true

		// The disk and the memory may overlap, so the disk supplies only the batches before the first one in memory.
		if s := e.saver; s != nil && s.readErr == nil {
			to := min(s.disk.state.N, last) + 1
			if len(held) > 0 {
				to = min(to, held[0].Header.N)
			}
			sound := archive.Span(from, to-1).Minus(s.withdrawn)
			for i := 0; more && i < len(sound) && s.readErr == nil; i++ {
				err := s.scan(sound[i].First, sound[i].Last+1, bodies, func(x *LogEntry) bool {
					more = yield(x)
					return more
				})
				s.readErr = cmp.Or(s.readErr, err) // The yield function may have recorded a read error too.
			}
		}

		for i := 0; more && i < len(held) && held[i].Header.N <= last; i++ {
			x := held[i]
			if bodies {
				x = e.saver.withBody(x)
			}
			if x != nil { // The log may have lost a spilled body.
				more = yield(x)
			}
		}
	}
}

// HistoryFirst returns the number of the oldest batch in the history, or 0 if the history is empty.
func (e *Engine) HistoryFirst() (first uint64) {
	if held := e.history.entries; len(held) > 0 {
		first = held[0].Header.N
	}
	if s := e.saver; s != nil && len(s.disk.history) > 0 && (first == 0 || s.disk.history[0].first < first) {
		first = s.disk.history[0].first
	}
	return first
}

// Committed returns the digests of at most limit batches in the range [from, to], for a peer. It remembers them so
// that Body can find those batches.
func (e *Engine) Committed(peer int, from, to uint64, limit int) (out []message.NDigest) {
	for x := range e.batches(from, false) {
		if x.Header.N > to || len(out) == limit {
			break
		}
		if x.former == nil { // The batches from before a restore are not valid in this cluster.
			out = append(out, message.NDigest{N: x.Header.N, Digest: x.Digest})
		}
	}

	e.announced.add(peer, out)
	return out
}

// Body returns the batch with digest d, or nil. It finds a batch on disk only if Committed has recently returned
// its digest. That suffices, because a peer that lacks a batch first asks for the digest.
func (e *Engine) Body(d crypto.Digest) (b *message.Batch) {
	if x := e.history.byDigest[d]; x != nil {
		x = e.saver.withBody(x)
		if x == nil {
			return nil
		}
		return x.batch
	}

	if n := e.announced.find(d); n != 0 {
		e.batches(n, true)(func(x *LogEntry) bool { // Only the first batch is of interest.
			if x.Digest == d {
				b = x.batch
			}
			return false
		})
	}
	return b
}

// digestIndex maps the digests that were recently sent to peers to their batch numbers, because the history on disk
// is not indexed by digest. Each peer has its own map, so a peer that floods the replica with queries evicts only
// its own entries.
type digestIndex []map[crypto.Digest]uint64 // indexed by peer

func (s *digestIndex) add(peer int, list []message.NDigest) {
	for peer >= len(*s) {
		*s = append(*s, make(map[crypto.Digest]uint64))
	}

	numbers := (*s)[peer]
	if len(numbers)+len(list) > maxAnnounced {
		clear(numbers)
	}
	for _, x := range list {
		numbers[x.Digest] = x.N
	}
}

func (s digestIndex) find(d crypto.Digest) uint64 {
	for _, numbers := range s {
		if n := numbers[d]; n != 0 {
			return n
		}
	}
	return 0
}

// LoggedRequest is one request of an executed batch. Its slices alias the batch.
type LoggedRequest struct {
	Client   string
	Session  uint64
	Number   uint64
	Kind     request.Kind
	Op       []byte
	Origin   uint16
	Status   request.Status
	Executed bool // whether this batch executed the request, as opposed to skipping it
}

// decode returns all requests of the batch.
func (x *LogEntry) decode() (list []LoggedRequest) {
	if x.batch == nil {
		return nil
	}

	var r request.Request
	for i := range x.batch.Groups {
		g := &x.batch.Groups[i]
		for cur := g.Cursor(); cur.Next(&r); {
			outcome := x.outcomes[len(list)]
			list = append(list, LoggedRequest{
				Client: string(g.Client), Session: g.Session, Number: r.Number, Kind: r.Kind, Op: r.Op,
				Origin: g.Origin, Status: request.Status(outcome >> 1), Executed: outcome&1 == 1,
			})
		}
	}
	return list
}

// Log returns at most limit decoded batches, starting at batch from. The sequence may have gaps.
func (e *Engine) Log(from uint64, limit int) (out []LogEntry) {
	for x := range e.batches(from, true) {
		if len(out) == limit {
			break
		}

		out = append(out, *x)
		entry := &out[len(out)-1]
		entry.Requests = x.decode()

		// The outputs and the link are not part of the log's listing.
		entry.outputs = nil
		entry.link = nil
	}
	return out
}

// DumpEntry is one executed request.
type DumpEntry struct {
	Client string
	Number uint64
	Op     []byte
	N      uint64
}

// DumpPage holds the requests that were executed by the batches in the range [Begin, End).
type DumpPage struct {
	Entries    []DumpEntry
	Begin, End uint64
	Next       uint64 // the value of from for the next call to Dump, or 0 at the end
}

// Dump returns the executed requests, without duplicates, starting at batch from. It stops before it would exceed
// limitBytes, after one batch for every 512 bytes of that limit, or at a gap in the history. It returns at least one
// batch, however large, unless none is left. If Begin is greater than from, the batches in between are missing.
func (e *Engine) Dump(from uint64, limitBytes int) (page DumpPage) {
	bytes := 0
	for x := range e.batches(from, true) {
		n := x.Header.N
		before := len(page.Entries)
		if page.End == 0 {
			page.Begin = n
		} else if n != page.End {
			break
		}

		for _, r := range x.decode() {
			if r.Executed && r.Kind == request.KindOperation {
				page.Entries = append(page.Entries, DumpEntry{Client: r.Client, Number: r.Number, Op: r.Op, N: n})
				bytes += len(r.Client) + len(r.Op) + dumpOverhead
			}
		}

		// A page holds only whole batches, because the next call can resume only at the start of one.
		if bytes > limitBytes && n > page.Begin {
			page.Entries = page.Entries[:before]
			break
		}

		page.End = n + 1
		if int(page.End-page.Begin) >= limitBytes/dumpBytesPerBatch {
			break
		}
	}

	if page.End == 0 {
		page.Begin = max(from, e.lastN+1)
		page.End = page.Begin
	}
	if page.End <= e.lastN {
		page.Next = page.End
	}
	return page
}
