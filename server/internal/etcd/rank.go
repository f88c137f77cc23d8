package etcd

import (
	"bytes"
	"encoding/binary"
	"math/bits"
	"slices"
	"sort"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A candidate is one of the leading pairs of a range that is not sorted by key. Such a range returns no pair until it
// has examined all keys. If that takes several pages, only the ordinals of the candidates travel between them.
type candidate struct {
	op.Pair // Only the field by which the range is sorted need be set.
	version ordinal
}

// rank adds c to the candidates, if it is among the leading pairs. Its key must be greater than theirs.
func (r *reader) rank(q *op.Request, c candidate) {
	if q.Order.By == op.ByValue {
		r.spend(len(c.Value) * bits.Len(uint(len(r.best))) / (8 * bytesPerUnit))
	}

	// Pairs that compare equal must stay in the order of their keys, so c goes after them.
	precedes := func(i int) bool { return q.Order.Compare(c.Pair, r.candidates[r.best[i]].Pair) < 0 }
	place := sort.Search(len(r.best), precedes)
	limit, _ := sampling(q)
	if place >= limit {
		return
	}

	r.spend((len(r.best) - place) / movesPerUnit)
	kept := r.best[:min(len(r.best), limit-1)]
	r.best = slices.Insert(kept, place, int32(len(r.candidates)))
	r.candidates = append(r.candidates, new(c))
}

// resumeRanking loads the candidates of the previous page, and reports whether they exist.
func (r *reader) resumeRanking(o *op.Op) bool {
	if rest, marked := bytes.CutPrefix(o.Best, []byte{op.CursorMark}); marked {
		return r.resumeAfterCursor(o, rest)
	}
	return r.loadCandidates(o.Best, o.At)
}

func (r *reader) loadCandidates(ordinals []byte, at op.Position) bool {
	for len(ordinals) > 0 {
		c, rest := r.nextCandidate(ordinals, at)
		if c == nil {
			return false
		}

		r.best = append(r.best, int32(len(r.candidates)))
		r.candidates = append(r.candidates, c)
		ordinals = rest
	}
	return true
}

// nextCandidate loads the candidate with the first of the encoded ordinals. It returns nil if there are too many, or if
// the ordinal is not that of a put before the given position.
func (r *reader) nextCandidate(ordinals []byte, at op.Position) (c *candidate, rest []byte) {
	number, n := binary.Uvarint(ordinals)
	version := ordinal(number)
	r.work += getCost
	rec, ok := r.app.record(r.st, version.position())

	isEarlierPut := ok && rec.kind == putRecord && version < ordinalAt(at)
	if n <= 0 || len(r.best) == op.MaxRanked || !isEarlierPut {
		r.unanswerable = r.sweptSinceSnapshot() // The record may still have existed at the snapshot.
		return nil, nil
	}
	return &candidate{Pair: rec.Pair, version: version}, ordinals[n:]
}

// endRanking returns as many candidates as fit, if all keys have been examined, and leaves the others to the next page.
func (r *reader) endRanking(q *op.Request, at op.Position, response *op.Response) {
	r.spend(len(r.best) * getCost)
	if response.Rest == nil {
		r.endSampling(q, at, response)
	}

	for _, i := range r.best {
		c := r.candidates[i]
		if response.Rest == nil && !r.add(q, r.app.pair(r.st, c.version), c.version, response) {
			response.Rest = &op.Rest{At: at}
		}
		if response.Rest != nil {
			response.Rest.Best = binary.AppendUvarint(response.Rest.Best, uint64(c.version))
		}
	}
	if r.cursor != nil {
		r.passCursorOn(q, at, response)
	}

	// A transaction may have further ranges to sort.
	r.best = nil
	r.candidates = nil
	r.cursor = nil
}
