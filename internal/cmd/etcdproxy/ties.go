package etcdproxy

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/pbft-go/pbft/internal/etcd/op"
)

// A tie is a pair whose place is not yet known. version and pivot refer to values that the replicas are to compare.
type tie struct {
	pair           *op.Pair
	version, pivot []byte
}

// tiesIn cuts the references off the abridged values in r. All ranges of a transaction then share their round trips.
func tiesIn(q *op.Request, r *op.Response) (ties []tie) {
	for i := range r.Responses {
		ties = append(ties, tiesIn(&q.Branch(r.Succeeded)[i], &r.Responses[i])...)
	}
	for i := range r.Pairs {
		if p := &r.Pairs[i]; q.Abridged && len(p.Value) > op.ExcerptBytes {
			ties = append(ties, tie{pair: p, version: p.Value[op.ExcerptBytes:]})
			p.Value = p.Value[:op.ExcerptBytes]
		}
	}
	return ties
}

// breakTies extends abridged values until they sort as the whole values would. Each round compares the pairs that look
// alike with a random one of them, so no choice of values can force more rounds than quicksort has levels.
func (j *joiner) breakTies(ctx context.Context, ties []tie, at op.Position) (err error) {
	for len(ties) > 0 && err == nil {
		alike := make(map[string][]tie)
		for _, t := range ties {
			alike[string(t.pair.Value)] = append(alike[string(t.pair.Value)], t)
		}
		ties = ties[:0]
		for _, group := range alike {
			i := rand.IntN(len(group))
			pivot := group[i]
			pivot.pair.Value = append(slices.Clip(pivot.pair.Value), op.SameValue)
			for _, t := range slices.Delete(group, i, i+1) {
				ties = append(ties, tie{t.pair, t.version, pivot.version})
			}
		}
		ties, err = j.contrast(ctx, ties, at)
	}
	return err
}

// contrast appends to each value how it differs from its pivot. It returns the ties whose values may continue.
func (j *joiner) contrast(ctx context.Context, ties []tie, at op.Position) (open []tie, err error) {
	const margin = 128 // This leaves room for the last tie and for the other fields of a page.
	q := op.Request{Kind: op.Range, Span: op.Span{Key: []byte{0}}, Abridged: true}
	for n := len(ties); len(ties) > 0; ties = ties[n:] {
		page, r := &op.Op{Kind: op.KindPage, Request: q, At: at}, new(op.Response)
		for i, t := range ties[:min(2*n, len(ties))] { // If the values are large, a page gets through only a few.
			if i == 0 || !slices.Equal(t.pivot, ties[i-1].pivot) {
				page.Best = append(append(page.Best, op.CursorMark), t.pivot...)
			}
			if page.Best = append(page.Best, t.version...); len(page.Best)+margin > min(mediumWrite, j.p.store.maxBytes) {
				break
			}
		}
		if err := j.join(ctx, page, r); err != nil {
			return nil, err
		}
		n = len(r.Pairs)
		j.taken -= n * pairOverhead // Only the values are kept.
		j.p.joined.release(n * pairOverhead)
		for i, t := range ties[:n] {
			if t.pair.Value = slices.Concat(t.pair.Value, r.Pairs[i].Value); len(r.Pairs[i].Value) == op.ContrastBytes {
				open = append(open, t)
			}
		}
	}
	return open, nil
}
