package app

import (
	"github.com/pbft-go/pbft/internal/etcd/op"
	"github.com/pbft-go/pbft/server/statemachine"
)

// An allowance is the number of bytes and units of work that one operation may still spend on the pairs in its
// responses.
type allowance struct{ bytes, work int }

var (
	// pageAllowance applies to operations that only read.
	pageAllowance = allowance{bytes: 1 << 20, work: 100_000}
	// writeAllowance applies to operations that may write. It keeps their results within the 4 KiB that replicas keep for
	// clients that missed the reply. Such an operation cannot be repeated, whereas the read of a further page can be.
	writeAllowance = allowance{bytes: 3 << 10, work: 2000}
)

const (
	// pairOverhead is the number of bytes that a pair is charged to an allowance, in addition to its key and its value.
	pairOverhead = 24
	// A read as of an earlier batch has to skip the keys that were written after that batch. It gives up once it has
	// skipped more than maxLaterKeys of them.
	maxLaterKeys = 200_000
)

// A reader answers the read-only parts of one operation, as of a snapshot.
//
// Its answers must not depend on anything that happened after the snapshot. In particular, it charges only for work
// that it would also have done at that time, so that all replicas end a page at the same key.
type reader struct {
	app *App
	st  statemachine.View
	at  snapshot

	left allowance
	// writes is set if the operation may write. A response that does not fit is then left out entirely.
	writes bool
	// returned is set once a pair has been returned. Until then, a read accepts a pair of any size.
	returned bool

	work      int
	compared  int // the number of keys that comparisons have examined
	touched   int // the size of the data that has been compared or is to be written, in bytes
	laterKeys int
	// unknown is set if the answer needs data that has been swept since the snapshot, or would take too long.
	unknown bool
}

// newReader returns a reader that is valid until the next call.
func (a *App) newReader(st statemachine.View, at snapshot) *reader {
	a.reader = reader{app: a, st: st, at: at, left: pageAllowance}
	return &a.reader
}

// answer executes an operation that only reads.
func (r *reader) answer(o *op.Op) op.Result {
	result := op.Result{Kind: o.Kind, Revision: r.at.revision, Error: o.Validate()}
	if result.Error != op.OK {
		return result
	}
	switch o.Kind {
	case op.KindRequest:
		p := plan{reader: r}
		result.Error = p.prepare(&o.Request, &result.Response)
		if result.Error == op.OK {
			r.respond(&o.Request, &result.Response, op.After(r.at.revision))
		}
	case op.KindPage:
		result.Revision, result.Error = 0, r.page(o, &result.Response)
	case op.KindEvents:
		r.events(o, &result)
		return result
	case op.KindStatus:
		result.Compacted, result.Full = r.at.compacted, r.at.alarmed()
		result.Used, result.Limit = int64(r.at.used), int64(r.at.limit)
	}
	if result.Error == op.ErrCompacted {
		result.Compacted = r.at.compacted
	}
	return result
}

func (r *reader) page(o *op.Op, response *op.Response) op.Error {
	switch {
	case o.At.Compare(op.After(r.at.revision)) > 0:
		return op.ErrFutureRevision
	case o.At.Compare(r.at.swept) < 0:
		return op.ErrCompacted
	}
	response.Kind = op.Range
	response.Count = r.collect(&o.Request, o.At, response)
	return op.OK
}

// respond completes the response that plan.prepare began, once the changes are in the index. at is the position before
// the request, and respond returns the position after it.
func (r *reader) respond(q *op.Request, response *op.Response, at op.Position) op.Position {
	next := at
	switch q.Kind {
	case op.Range:
		if q.Revision > 0 {
			at = op.After(q.Revision)
		}
		response.Count = r.collect(q, at, response)
	case op.Put:
		next.Index++
	case op.Delete:
		next.Index += uint16(response.Deleted)
	case op.Txn:
		branch := q.Branch(response.Succeeded)
		for i := range branch {
			next = r.respond(&branch[i], &response.Responses[i], next)
		}
	}
	if q.PrevKV {
		r.collect(&op.Request{Span: q.Span}, at, response)
	}
	response.Revision = next.Revision
	if next.Index == 0 {
		response.Revision--
	}
	return next
}

// collect adds the pairs of the range q at the given position to response, until the allowance is used up. It returns
// the number of keys in the part of the range that it covered.
func (r *reader) collect(q *op.Request, at op.Position, response *op.Response) (count int64) {
	began := false
	r.each(q.Span, at, func(it *item, version stamp) bool {
		if r.left.work > 0 && (!version.exists() || r.take(q, version, response)) {
			r.spend(visitCost)
			began = true
			if version.exists() {
				count++
			}
			return true
		}
		r.left.work = 0
		response.Rest = &op.Rest{At: at}
		if r.writes {
			response.Pairs, count = nil, 0
		} else if began {
			response.Rest.From = []byte(it.key)
		}
		return false
	})
	return count
}

// take adds a version of a key to the pairs of response if q asks for it. It reports false if there is no room.
func (r *reader) take(q *op.Request, version stamp, response *op.Response) bool {
	enough := q.CountOnly || q.Limit > 0 && int64(len(response.Pairs)) >= q.Limit
	if enough || !within(version.position().Revision, q.MinMod, q.MaxMod) {
		return true
	}
	r.spend(getCost)
	pair := r.app.pair(r.st, version)
	if !within(pair.Create, q.MinCreate, q.MaxCreate) {
		return true
	}
	if q.KeysOnly {
		pair.Value = nil
	}
	if !r.fits(pairSize(&pair)) {
		return false
	}
	response.Pairs = append(response.Pairs, pair)
	return true
}

func pairSize(p *op.Pair) int { return pairOverhead + len(p.Key) + len(p.Value) }

// fits reports whether the result has room for size more bytes, and if so uses them up.
func (r *reader) fits(size int) bool {
	if size > r.left.bytes && (r.returned || r.writes) {
		return false
	}
	r.left.bytes -= size
	r.returned = true
	return true
}

func (r *reader) spend(work int) {
	r.work += work
	r.left.work -= work
}

// within reports whether v is between two inclusive bounds. A bound of 0 is absent.
func within(v, lowest, highest int64) bool {
	return (lowest == 0 || v >= lowest) && (highest == 0 || v <= highest)
}

// each calls visit for the keys in span that existed at the given position, with their version at that position, until
// visit returns false. It also visits the keys that were changed between the position and the snapshot, so that the
// caller can limit the work of skipping them. For those keys, version may be 0 or a deletion.
func (r *reader) each(span op.Span, at op.Position, visit func(it *item, version stamp) bool) {
	r.work += getCost
	if r.unknown || at.Compare(r.app.meta.swept) < 0 {
		r.unknown = true
		return
	}
	since, horizon := stampAt(at), stampAt(op.After(r.at.revision))
	r.app.index.walk(span, since, func(it *item) bool {
		version, next := it.around(since)
		if version.exists() || next < horizon {
			return visit(it, version)
		}
		r.laterKeys++
		r.unknown = r.laterKeys > maxLaterKeys
		return !r.unknown
	})
}
