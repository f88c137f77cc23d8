package app

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A candidate is one of the leading pairs of a range that is not sorted by key. Such a range returns no pair until it
// has examined all keys. If that takes several pages, only the stamps of the candidates travel between them.
type candidate struct {
	op.Pair // Only the field by which the range is sorted need be set.
	version stamp
}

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
func inSample(q *op.Request, version stamp) bool {
	_, stride := sampling(q)
	x := uint64(version^version>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return stride == 1 || (x^x>>31)%stride == 0
}

// follows reports whether a pair comes after c in the order of q.
func (r *reader) follows(q *op.Request, key string, pair op.Pair, c *candidate) bool {
	if q.Order.By == op.ByValue {
		r.spend(len(pair.Value) / (8 * bytesPerUnit))
	}
	order := q.Order.Compare(pair, c.Pair)
	return order > 0 || order == 0 && key > string(c.Key)
}

// rank adds c to the candidates, if it is among the leading pairs. Its key must be greater than theirs.
func (r *reader) rank(q *op.Request, c candidate) {
	if q.Order.By == op.ByValue {
		r.spend(len(c.Value) * bits.Len(uint(len(r.best))) / (8 * bytesPerUnit))
	}
	i := sort.Search(len(r.best), func(i int) bool { return q.Order.Compare(c.Pair, r.candidates[r.best[i]].Pair) < 0 })
	if limit, _ := sampling(q); i < limit {
		r.spend((len(r.best) - i) / movesPerUnit)
		r.best = slices.Insert(r.best[:min(len(r.best), limit-1)], i, int32(len(r.candidates)))
		r.candidates = append(r.candidates, new(c))
	}
}

// resumeRanking loads the cursor and the candidates of the previous page, and reports whether they exist.
func (r *reader) resumeRanking(o *op.Op) bool {
	b, marked := bytes.CutPrefix(o.Best, []byte{op.CursorMark})
	if marked && len(b) > 0 && b[0] == 0 {
		r.cursor, b = new(candidate), b[1:]
	}
	for len(b) > 0 {
		version, n := binary.Uvarint(b)
		r.work += getCost
		rec, ok := r.app.record(r.st, stamp(version).position())
		if n <= 0 || len(r.best) == op.MaxRanked || !ok || rec.kind != putRecord || stamp(version) >= stampAt(o.At) {
			r.unknown = r.at.swept != r.app.meta.swept
			return false
		}
		if c := (&candidate{rec.Pair, stamp(version)}); marked && r.cursor == nil {
			r.cursor = c
		} else {
			r.best, r.candidates = append(r.best, int32(len(r.candidates))), append(r.candidates, c)
		}
		b = b[n:]
	}
	return !marked || r.cursor != nil && o.Request.Limit > 0 && o.Request.Order.By != op.ByKey
}

// endRanking returns as many candidates as fit, if all keys have been examined, and leaves the others to the next page.
func (r *reader) endRanking(q *op.Request, at op.Position, response *op.Response) {
	r.spend(len(r.best) * getCost)
	switch wanted, _ := sampling(q); {
	case response.Rest != nil:
	case q.Sampled() && len(r.best) == wanted:
		response.Rest, r.best = &op.Rest{At: at}, r.best[wanted-1:]
	case q.Sampled(), q.Limit == 0:
		r.best = nil
	}
	var best []byte
	if r.cursor != nil {
		best = binary.AppendUvarint([]byte{op.CursorMark}, uint64(r.cursor.version))
	}
	for _, i := range r.best {
		c := r.candidates[i]
		if response.Rest == nil && !r.add(q, r.app.pair(r.st, c.version), c.version, response) {
			response.Rest = &op.Rest{At: at}
		}
		if response.Rest != nil {
			best = binary.AppendUvarint(best, uint64(c.version))
		}
	}
	if n := len(r.best); response.Rest != nil {
		response.Rest.Best = best
	} else if r.cursor != nil && int64(n) == q.Limit {
		response.Rest = &op.Rest{At: at, Best: binary.AppendUvarint(nil, uint64(r.candidates[r.best[n-1]].version))}
	}
	r.best, r.candidates, r.cursor = nil, nil, nil
}

// contrast returns the contrasts of as many values in o.Best as the allowance covers, and of at least one.
func (r *reader) contrast(o *op.Op, response *op.Response) op.Error {
	response.Kind = op.Range
	var pivot []byte
	for rest := o.Best; len(rest) > 0 && r.left.work > 0; {
		b, isPivot := bytes.CutPrefix(rest, []byte{op.CursorMark})
		version, n := binary.Uvarint(b)
		if n <= 0 || stamp(version) >= stampAt(o.At) {
			return op.ErrMalformed
		}
		r.spend(getCost)
		rec, ok := r.app.record(r.st, stamp(version).position())
		if !ok || rec.kind != putRecord {
			r.unknown = r.at.swept != r.app.meta.swept
			return op.ErrCompacted
		}
		if rest = b[n:]; isPivot {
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
		value, pivot, shared = value[1:], pivot[1:], shared+1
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
