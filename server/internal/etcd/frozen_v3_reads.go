package etcd

import (
	"bytes"
	"encoding/binary"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// This file is frozen. It answers the reads that only proxies of release 0.4 send: short pages, and the samples,
// bounds, cursors and abridged values with which they sort large ranges. A read can be ordered, so these answers, and
// the work that they count, are part of version 3 of the rules. No other part of the package requires you to read this
// file.

// shortAllowance applies to reads with op.Op.Short.
var shortAllowance = allowance{bytes: 256 << 10, work: 25_000}

// sampleMargin is how many candidates a sample stays short of the limit. It is about four standard deviations.
const sampleMargin = 400

// sampling returns how many candidates q keeps, and how many keys each of them stands for.
func sampling(q *op.Request) (candidates int, stride uint64) {
	if !q.Sampled() {
		return int(q.Limit), 1
	}
	stride = uint64(q.Limit)/op.MaxRanked + 1
	return int(uint64(q.Limit)/stride) - sampleMargin, stride
}

// inSample reports whether q considers a version. It mixes the bits as SplitMix64 does, so that regular patterns of
// writes do not bias the sample.
func inSample(q *op.Request, version ordinal) bool {
	_, stride := sampling(q)
	x := uint64(version^version>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return stride == 1 || (x^x>>31)%stride == 0
}

// collectAllOrNone is like collect, for the first read of a sampled range. A small range needs no sample.
func (r *reader) collectAllOrNone(q op.Request, at op.Position, response *op.Response) (count int64) {
	q.Limit = op.MaxRanked
	count = r.collect(&q, at, response)
	if response.Rest != nil || hasEnoughPairs(&q, response) {
		response.Pairs = nil
		response.Rest = &op.Rest{At: at}
		return 0
	}
	return count
}

// endSampling drops the candidates that are not to be returned, once all keys have been examined. A complete sample
// passes its last candidate on as a bound. In a range without a limit, the only candidate is that bound.
func (r *reader) endSampling(q *op.Request, at op.Position, response *op.Response) {
	switch wanted, _ := sampling(q); {
	case q.Sampled() && len(r.best) == wanted:
		response.Rest = &op.Rest{At: at}
		r.best = r.best[wanted-1:]
	case q.Sampled(), q.Limit == 0:
		r.best = nil
	}
}

// isOutOfBounds reports whether a pair of a sorted range lies at or before the cursor, or after the bound.
func (r *reader) isOutOfBounds(q *op.Request, key string, pair op.Pair) bool {
	if r.cursor != nil && r.cursor.version != 0 && !r.follows(q, key, pair, r.cursor) {
		return true
	}
	return q.Limit <= 0 && len(r.candidates) > 0 && r.follows(q, key, pair, r.candidates[0])
}

// follows reports whether a pair comes after c in the order of q.
func (r *reader) follows(q *op.Request, key string, pair op.Pair, c *candidate) bool {
	if q.Order.By == op.ByValue {
		r.spend(len(pair.Value) / (8 * bytesPerUnit))
	}
	order := q.Order.Compare(pair, c.Pair)
	return order > 0 || (order == 0 && key > string(c.Key))
}

// resumeAfterCursor is like resumeRanking, but the first of the encoded ordinals is the cursor.
func (r *reader) resumeAfterCursor(o *op.Op, ordinals []byte) bool {
	switch {
	case len(ordinals) == 0:
	case ordinals[0] == 0: // This cursor comes before all pairs.
		r.cursor = new(candidate)
		ordinals = ordinals[1:]
	default:
		r.cursor, ordinals = r.nextCandidate(ordinals, o.At)
	}
	return r.cursor != nil && r.loadCandidates(ordinals, o.At) && o.Request.Limit > 0 && o.Request.Order.By != op.ByKey
}

// passCursorOn repeats the cursor for the next page. After the last page of a full pass, it names the next cursor.
func (r *reader) passCursorOn(q *op.Request, at op.Position, response *op.Response) {
	if response.Rest != nil {
		cursor := binary.AppendUvarint([]byte{op.CursorMark}, uint64(r.cursor.version))
		response.Rest.Best = append(cursor, response.Rest.Best...)
	} else if n := len(r.best); int64(n) == q.Limit {
		response.Rest = &op.Rest{At: at, Best: binary.AppendUvarint(nil, uint64(r.candidates[r.best[n-1]].version))}
	}
}

// abridge replaces all but the start of a long value with a reference to its version.
func abridge(value []byte, version ordinal) []byte {
	if len(value) < op.ExcerptBytes {
		return value
	}
	return binary.AppendUvarint(value[:op.ExcerptBytes:op.ExcerptBytes], uint64(version))
}

func asksForContrasts(page *op.Op) bool {
	return page.Request.Abridged && page.Request.Order.By == op.ByKey && len(page.Best) > 0
}

// contrast returns the contrasts of as many values in o.Best as the allowance covers, and of at least one.
func (r *reader) contrast(o *op.Op, response *op.Response) op.Error {
	response.Kind = op.Range
	var pivot []byte
	for rest := o.Best; len(rest) > 0 && r.left.work > 0; {
		b, isPivot := bytes.CutPrefix(rest, []byte{op.CursorMark})
		version, n := binary.Uvarint(b)
		if n <= 0 || ordinal(version) >= ordinalAt(o.At) {
			return op.ErrMalformed
		}

		r.spend(getCost)
		rec, ok := r.app.record(r.st, ordinal(version).position())
		if !ok || rec.kind != putRecord {
			r.unanswerable = r.sweptSinceSnapshot()
			return op.ErrCompacted
		}

		rest = b[n:]
		if isPivot {
			pivot = rec.Value
		} else {
			response.Pairs = append(response.Pairs, op.Pair{Value: r.contrastOf(rec.Value, pivot)})
		}
	}
	return op.OK
}

func (r *reader) contrastOf(value, pivot []byte) []byte {
	var shared uint32
	for len(value) > 0 && len(pivot) > 0 && value[0] == pivot[0] {
		value = value[1:]
		pivot = pivot[1:]
		shared++
	}
	r.spend(int(shared) / bytesPerUnit)

	switch bytes.Compare(value, pivot) {
	case 0:
		return []byte{op.SameValue}
	case 1: // Above the pivot, the values that share the most with it come first.
		shared = ^shared
	}
	return append(binary.BigEndian.AppendUint32(nil, shared), value[:min(len(value), op.ExcerptBytes)]...)
}
