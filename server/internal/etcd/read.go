package etcd

import (
	"cmp"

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
	// A transaction with more entries than largeTxn gets an allowance in proportion, or it would need a page for each.
	largeTxn = 512
	// numbersCost is the work of comparing or sorting a key by a number that the index holds.
	numbersCost = 3
	// movesPerUnit is the number of elements of reader.best that can be moved for one unit of work.
	movesPerUnit = 2048
)

// A reader answers the read-only parts of one operation, as of a snapshot.
//
// Its answers must not depend on anything that happened after the snapshot. In particular, it charges only for work
// that it would also have done at that time, so that all replicas end a page at the same key.
type reader struct {
	app  *App
	st   statemachine.View
	asOf snapshot

	left allowance
	// writes is set if the operation may write. A response that does not fit is then left out entirely.
	writes bool
	// returned is set once a pair has been returned. Until then, a read accepts a pair of any size.
	returned bool
	// deletionRecords holds the number of records of each planned deletion that has no response yet.
	deletionRecords []uint16
	// best holds the leading pairs of the range that is being sorted, as indexes into candidates. Inserting into a slice
	// of pointers would be many times slower while the garbage collector runs.
	best       []int32
	candidates []*candidate
	cursor     *candidate // See frozen_v3_reads.go.

	work         int
	comparedKeys int // the number of keys that comparisons have examined
	touchedBytes int // the size of the data that has been compared or is to be written
	laterKeys    int // the number of keys that were skipped, and count towards maxLaterKeys
	// unanswerable is set if the answer needs data that has been swept since the snapshot, or would take too long.
	unanswerable bool
}

// newReader returns a reader that is valid until the next call.
func (a *App) newReader(st statemachine.View, at snapshot) *reader {
	a.reader = reader{app: a, st: st, asOf: at, left: pageAllowance, writes: !a.op.ReadOnly()}

	entries, _ := a.op.Request.Size()
	switch {
	case a.op.Extended && entries > largeTxn:
		a.reader.left = allowance{bytes: 1<<20 + 128*entries, work: 100_000 + 2*getCost*entries}
	case a.reader.writes:
		a.reader.left = writeAllowance
	case a.op.Short:
		a.reader.left = shortAllowance
	}
	return &a.reader
}

// sweptSinceSnapshot reports whether records that existed at the snapshot may have been removed.
func (r *reader) sweptSinceSnapshot() bool { return r.asOf.swept != r.app.meta.swept }

// answer executes an operation that only reads.
func (r *reader) answer(o *op.Op) op.Result {
	result := op.Result{Kind: o.Kind, Revision: r.asOf.revision, Error: o.Validate()}
	if result.Error != op.OK {
		return result
	}

	switch o.Kind {
	case op.KindRequest:
		if o.Long {
			result.Error = r.advanceComparisons(&o.Request)
			result.Revision = r.asOf.revision
			break
		}

		p := plan{reader: r}
		result.Error = p.prepare(&o.Request, &result.Response)
		if result.Error == op.OK {
			r.respond(&o.Request, &result.Response, op.After(r.asOf.revision))
		}
	case op.KindPage:
		result.Error = r.page(o, &result.Response)
		result.Revision = 0 // The store's revision would make the replicas' answers differ while writes continue.
	case op.KindEvents:
		r.events(o, &result)
		return result
	case op.KindStatus:
		result.Compacted = r.asOf.compacted
		result.Full = r.asOf.alarmed()
		result.Used = int64(r.asOf.used)
		result.Limit = int64(r.asOf.limit)
	}

	explain(&result, o, r.asOf.compacted)
	return result
}

// advanceComparisons takes a step of a long read. It stays at the revision of the previous step, so that the replicas
// agree while writes continue.
func (r *reader) advanceComparisons(q *op.Request) op.Error {
	var checked int64
	for _, c := range q.RangeCompares() {
		checked = max(checked, c.Checked.Revision)
	}
	r.asOf.revision = min(r.asOf.revision, checked)

	p := plan{reader: r}
	err := p.prepare(q, new(op.Response))
	r.work += r.laterKeys * visitCost
	if r.unanswerable {
		return op.ErrCompacted
	}
	return cmp.Or(err, op.ErrUnfinished)
}

// page reads a further page of a range. Its pairs are valid until the next page is read.
func (r *reader) page(o *op.Op, response *op.Response) op.Error {
	switch {
	case o.At.Compare(op.After(r.asOf.revision)) > 0:
		return op.ErrFutureRevision
	case o.At.Compare(r.asOf.swept) < 0:
		return op.ErrCompacted
	case asksForContrasts(o):
		return r.contrast(o, response)
	case !r.resumeRanking(o):
		return op.ErrMalformed
	}

	r.app.page.reset()
	response.Kind = op.Range
	response.Pairs = r.app.page.pairs
	response.Count = r.collect(&o.Request, o.At, response)
	r.app.page.pairs = response.Pairs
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
		next.Index += r.deletionRecords[0]
		r.deletionRecords = r.deletionRecords[1:]
	case op.Txn:
		branch := q.Branch(response.Succeeded)
		for i := range branch {
			next = r.respond(&branch[i], &response.Responses[i], next)
		}
	}

	if q.PrevKV {
		r.collect(&op.Request{Span: q.Span}, at, response)
	}

	// As in etcd, a response has the new revision only once the operation has changed something.
	response.Revision = next.Revision
	if next.Index == 0 {
		response.Revision--
	}
	return next
}

// collect adds the pairs of the range q at the given position to response, until the allowance is used up. It returns
// the number of keys in the part of the range that it covered.
func (r *reader) collect(q *op.Request, at op.Position, response *op.Response) (count int64) {
	if q.Sampled() && r.app.op.Kind != op.KindPage {
		return r.collectAllOrNone(*q, at, response)
	}

	began := false
	visit := func(it item, version ordinal) bool {
		hasTime := r.left.work > 0

		// Once only the count is missing, the summaries in the index save visiting the remaining keys.
		if r.app.op.Extended && hasTime && hasEnoughPairs(q, response) {
			count = r.count(q.Span, at)
			return false
		}

		covered := hasTime
		if hasTime && version.exists() {
			covered = r.take(q, it, version, response)
		}
		if !covered {
			r.left.work = 0 // The later ranges of a transaction are left to further pages too.
			response.Rest = &op.Rest{At: at}
			if began {
				response.Rest.From = []byte(it.key())
			}
			return false
		}

		r.spend(visitCost)
		began = true
		if version.exists() {
			count++
		}
		return true
	}

	backward := q.Order.Descending && q.Order.By == op.ByKey
	r.each(q.Span, at, walker{backward: backward}, visit)
	r.endRanking(q, at, response)

	// The caller has to read a page anyway, so the result of a write is kept as small as possible.
	if r.writes && response.Rest != nil {
		response.Pairs = nil
		response.Rest = &op.Rest{At: at}
		count = 0
	}
	return count
}

// count returns the number of keys in span at the given position. It visits only those that have changed since.
func (r *reader) count(span op.Span, at op.Position) (count int64) {
	r.spend(getCost)
	unchanged := r.each(span, at, walker{known: ordinalAt(at)}, func(_ item, version ordinal) bool {
		r.spend(visitCost)
		if version.exists() {
			count++
		}
		return true
	})
	return count + int64(unchanged)
}

func hasEnoughPairs(q *op.Request, response *op.Response) bool {
	return q.CountOnly || (q.Limit > 0 && int64(len(response.Pairs)) >= q.Limit)
}

// take adds a version of a key to the pairs of response if q asks for it. It reports false if there is no room.
func (r *reader) take(q *op.Request, it item, version ordinal, response *op.Response) bool {
	if hasEnoughPairs(q, response) || !within(version.position().Revision, q.MinMod, q.MaxMod) || !inSample(q, version) {
		return true
	}

	sortedByNumber := q.Order.By != op.ByKey && q.Order.By != op.ByValue
	numbersOnly := sortedByNumber && q.Lease == 0
	pair, cost := r.inspect(it, version, numbersOnly)
	r.spend(cost)

	hasOtherLease := q.Lease != 0 && pair.Lease != q.Lease
	if hasOtherLease || !within(pair.Create, q.MinCreate, q.MaxCreate) {
		return true
	}

	if q.Order.By != op.ByKey {
		if r.isOutOfBounds(q, it.key(), pair) {
			return true
		}
		if q.Limit > 0 {
			r.rank(q, candidate{Pair: pair, version: version})
			return true
		}
	}

	if numbersOnly { // The response needs the whole pair.
		r.spend(getCost)
		pair = r.app.pair(r.st, version)
	}
	return r.add(q, pair, version, response)
}

// inspect returns a version of a key, and the work to charge for it. With numbersOnly, the pair may have only its
// revisions and its version. The charge must not depend on whether the key has changed since the snapshot.
func (r *reader) inspect(it item, version ordinal, numbersOnly bool) (op.Pair, int) {
	switch {
	case !numbersOnly:
		return r.app.pair(r.st, version), getCost
	case version != it.last:
		return r.app.pair(r.st, version), numbersCost
	}
	return op.Pair{Create: it.create, Mod: version.position().Revision, Version: it.version}, numbersCost
}

// add appends a pair to response, or reports false if there is no room.
func (r *reader) add(q *op.Request, pair op.Pair, version ordinal, response *op.Response) bool {
	if q.KeysOnly {
		pair.Value = nil
	} else if q.Abridged {
		pair.Value = abridge(pair.Value, version)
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
	// A read accepts its first pair regardless of size, because a pair larger than a page could otherwise never be read.
	mayExceed := !r.returned && !r.writes
	if size > r.left.bytes && !mayExceed {
		return false
	}

	r.left.bytes -= size
	r.returned = true
	return true
}

// spend counts work towards both the batch and the allowance.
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
//
// Of the other keys, each skips those whose version is before w.known, and returns their number.
func (r *reader) each(span op.Span, at op.Position, w walker, visit func(it item, version ordinal) bool) (skipped int) {
	r.work += getCost
	if r.unanswerable || at.Compare(r.app.meta.swept) < 0 {
		r.unanswerable = true
		return 0
	}

	since := ordinalAt(at)
	horizon := ordinalAt(op.After(r.asOf.revision))
	known := w.known
	w.since = since
	w.visit = func(it item) bool {
		version, next := it.around(since)
		wanted := version.exists() && version >= known
		changedBeforeSnapshot := next < horizon
		if wanted || changedBeforeSnapshot {
			return visit(it, version)
		}

		// A walk at the time of the snapshot would not have stopped at this key, so it must not use up the allowance.
		r.laterKeys++
		if version.exists() {
			skipped++
		}
		r.unanswerable = r.laterKeys > maxLaterKeys
		return !r.unanswerable
	}

	w.walk(&r.app.index, span)
	return skipped + w.skipped
}
