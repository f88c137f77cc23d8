package execution

import (
	"iter"
	"math"

	"github.com/pbft-go/pbft/crypto"
	"github.com/pbft-go/pbft/internal/request"
	"github.com/pbft-go/pbft/server/message"
)

// history has the newest executed batches in memory, up to a limit in bytes of their bodies,
// and at least one. Older ones are on disk (archive.go).
type history struct {
	limit, bytes int
	unsavedFrom  uint64      // entries from this number on are not on disk yet, and stay
	spillFrom    uint64      // spillFrom is the first entry that saver.spill has not looked at.
	entries      []*LogEntry // by rising N without gaps
	byDigest     map[crypto.Digest]*LogEntry
}

// LogEntry is one executed batch.
type LogEntry struct {
	Header   message.Header
	Digest   crypto.Digest
	View     uint64
	TimeUS   int64
	Requests []LoggedRequest // filled in by Engine.Log

	batch    *message.Batch // nil: the null batch
	outcomes []byte         // by request: see outcomeOf
	place    logPlace       // of the body, if it was read from disk or is spilled (spill.go)
}

const (
	entryOverhead = 256 // bytes of an entry beside its body
	dumpOverhead  = 40  // the most that one of a dump takes beside client and operation, as a message

	// maxTrim is how many entries trim removes at once. Those that a save made removable go a few at
	// a time, as others are added: the memory of thousands at once would be returned to the system,
	// and cost 3 us a page to get again.
	maxTrim = 2
	// maxAnnounced is how many digests a peer has in digestIndex. It asks for a window at a time.
	maxAnnounced = 4 * message.MaxCommitted
)

func (x *LogEntry) size() int {
	s := entryOverhead + 2*len(x.outcomes)
	if x.batch != nil {
		s += len(x.batch.Body) + 128*len(x.batch.Groups)
	}
	return s
}

func (h *history) add(x *LogEntry) {
	h.entries = append(h.entries, x)
	h.byDigest[x.Digest] = x
	h.bytes += x.size()
	h.trim()
}

// trim removes the oldest entries while there are too many bytes.
func (h *history) trim() {
	limit := math.MaxInt
	if h.unsavedFrom != math.MaxUint64 {
		limit = maxTrim
	}
	for ; limit > 0 && h.bytes > h.limit && len(h.entries) > 1 && h.entries[0].Header.N < h.unsavedFrom; limit-- {
		h.dropOldest()
	}
}

func (h *history) dropOldest() {
	old := takeFirst(&h.entries)
	h.bytes -= old.size()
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

// batches yields the batches from number from on that are in memory or on disk, in order, but none
// that is damaged. Without bodies, those from disk have neither body nor outcomes.
func (e *Engine) batches(from uint64, bodies bool) iter.Seq[*LogEntry] {
	return func(yield func(*LogEntry) bool) {
		held, more := e.history.from(from), true
		if s := e.saver; s != nil && s.readErr == nil {
			to := s.disk.state.N + 1
			if len(held) > 0 {
				to = min(to, held[0].Header.N)
			}
			if from < to {
				s.readErr = s.scan(from, to, bodies, func(x *LogEntry) bool {
					more = yield(x)
					return more
				})
			}
		}
		for i := 0; more && i < len(held); i++ {
			x := held[i]
			if bodies {
				x = e.saver.withBody(x)
			}
			more = x == nil || yield(x)
		}
	}
}

// HistoryFirst returns the smallest number in the history, 0 if there is none.
func (e *Engine) HistoryFirst() (first uint64) {
	if held := e.history.entries; len(held) > 0 {
		first = held[0].Header.N
	}
	if s := e.saver; s != nil && len(s.disk.history) > 0 && (first == 0 || s.disk.history[0].first < first) {
		first = s.disk.history[0].first
	}
	return first
}

// Committed returns, for a peer, the digests of at most limit batches from..to of the history.
func (e *Engine) Committed(peer int, from, to uint64, limit int) (out []message.NDigest) {
	for x := range e.batches(from, false) {
		if x.Header.N > to || len(out) == limit {
			break
		}
		out = append(out, message.NDigest{N: x.Header.N, Digest: x.Digest})
	}
	e.announced.add(peer, out)
	return out
}

// Body returns the batch with digest d, or nil. It finds a batch on disk only if Committed
// returned its digest before: a peer that lacks a batch asks for that first.
func (e *Engine) Body(d crypto.Digest) (b *message.Batch) {
	if x := e.history.byDigest[d]; x != nil {
		if x = e.saver.withBody(x); x == nil {
			return nil
		}
		return x.batch
	}
	if n := e.announced.find(d); n != 0 {
		e.batches(n, true)(func(x *LogEntry) bool { // of the first one
			if x.Digest == d {
				b = x.batch
			}
			return false
		})
	}
	return b
}

// digestIndex has the numbers of the batches whose digests were sent to peers lately: digests are no
// keys on disk. Each peer has its own part, so that one that asks without end removes only its own.
type digestIndex []map[crypto.Digest]uint64 // by peer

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

// LoggedRequest is one request of an executed batch; its slices alias it.
type LoggedRequest struct {
	Client   string
	Session  uint64
	Number   uint64
	Kind     request.Kind
	Op       []byte
	Origin   uint16
	Status   request.Status
	Executed bool // here, not before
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
			o := x.outcomes[len(list)]
			list = append(list, LoggedRequest{
				Client: string(g.Client), Session: g.Session, Number: r.Number, Kind: r.Kind, Op: r.Op,
				Origin: g.Origin, Status: request.Status(o >> 1), Executed: o&1 == 1,
			})
		}
	}
	return list
}

// Log returns at most limit batches from number from on, decoded. Some between them may be missing.
func (e *Engine) Log(from uint64, limit int) (out []LogEntry) {
	for x := range e.batches(from, true) {
		if len(out) == limit {
			break
		}
		out = append(out, *x)
		out[len(out)-1].Requests = x.decode()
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

// DumpPage has the requests that the batches from Begin to End-1 executed.
type DumpPage struct {
	Entries    []DumpEntry
	Begin, End uint64
	Next       uint64 // from of the next call, 0 at the end
}

// Dump returns executed requests, each once, from batch from on, as long as they fit into
// limitBytes and no batch is missing. It returns at least one batch, whatever its size, unless
// none is left. If Begin is above from, the batches between are missing.
func (e *Engine) Dump(from uint64, limitBytes int) (d DumpPage) {
	bytes := 0
	for x := range e.batches(from, true) {
		n, before := x.Header.N, len(d.Entries)
		if d.End == 0 {
			d.Begin = n
		} else if n != d.End {
			break
		}
		for _, r := range x.decode() {
			if r.Executed && r.Kind == request.KindOperation {
				d.Entries = append(d.Entries, DumpEntry{Client: r.Client, Number: r.Number, Op: r.Op, N: n})
				bytes += len(r.Client) + len(r.Op) + dumpOverhead
			}
		}
		if bytes > limitBytes && n > d.Begin {
			d.Entries = d.Entries[:before]
			break
		}
		d.End = n + 1
	}
	if d.End == 0 {
		d.Begin = max(from, e.lastN+1)
		d.End = d.Begin
	}
	if d.End <= e.lastN {
		d.Next = d.End
	}
	return d
}
