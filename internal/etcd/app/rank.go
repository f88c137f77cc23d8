package app

import (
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

// sampleMargin is the number of extra candidates in a sample. It amounts to at least four standard deviations.
const sampleMargin = 400

// sampling returns how many candidates q keeps, and how many keys each of them stands for.
func sampling(q *op.Request) (candidates int, stride uint64) {
	if !q.Sampled() {
		return int(q.Limit), 1
	}
	stride = uint64(q.Limit)/(op.MaxRanked-sampleMargin) + 1
	return int(uint64(q.Limit)/stride) + sampleMargin, stride
}

// inSample reports whether q considers a version. It mixes the bits as SplitMix64 does, so that regular patterns of
// writes do not bias the sample.
func inSample(q *op.Request, version stamp) bool {
	_, stride := sampling(q)
	x := uint64(version^version>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return stride == 1 || (x^x>>31)%stride == 0
}

// beyondBound reports whether a pair comes after the candidate, if any, that bounds a sorted range without a limit.
func (r *reader) beyondBound(q *op.Request, key string, pair op.Pair) bool {
	if len(r.candidates) == 0 {
		return false
	}
	if q.Order.By == op.ByValue {
		r.spend(len(pair.Value) / (8 * bytesPerUnit))
	}
	order := q.Order.Compare(pair, r.candidates[0].Pair)
	return order > 0 || order == 0 && key > string(r.candidates[0].Key)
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

// resumeRanking loads the candidates of the previous page, and reports whether they exist.
func (r *reader) resumeRanking(o *op.Op) bool {
	for b := o.Best; len(b) > 0; {
		version, n := binary.Uvarint(b)
		r.work += getCost
		rec, ok := r.app.record(r.st, stamp(version).position())
		if n <= 0 || len(r.best) == op.MaxRanked || !ok || rec.kind != putRecord || stamp(version) >= stampAt(o.At) {
			r.unknown = r.at.swept != r.app.meta.swept
			return false
		}
		r.best, b = append(r.best, int32(len(r.candidates))), b[n:]
		r.candidates = append(r.candidates, &candidate{rec.Pair, stamp(version)})
	}
	return true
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
	for _, i := range r.best {
		c := r.candidates[i]
		if response.Rest == nil && !r.add(q, r.app.pair(r.st, c.version), response) {
			response.Rest = &op.Rest{At: at}
		}
		if response.Rest != nil {
			response.Rest.Best = binary.AppendUvarint(response.Rest.Best, uint64(c.version))
		}
	}
	r.best, r.candidates = nil, nil
}
