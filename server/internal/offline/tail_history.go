package offline

import (
	"errors"
	"slices"

	"github.com/pbft-go/pbft/server/internal/execution"
	"github.com/pbft-go/pbft/server/internal/storage"
)

// A longer history need not contain a shorter one, because a quorum may have begun again from nothing or from old
// snapshots. This file compares the committed batches of two logs by their digests.

// Diverges returns a number at which the two logs have committed different batches, if they list one.
func (t *Tail) Diverges(other *Tail) (n uint64, found bool) {
	for _, b := range t.UpTo(min(t.Committed, other.Committed)).Batches {
		if other.excludes(b) {
			return b.N, true
		}
	}
	return 0, false
}

// Confirms reports whether t lists the last committed batch of another log, with the same digest.
func (t *Tail) Confirms(other *Tail) bool {
	last, listed := other.find(other.Committed)
	return other.Committed == 0 || (listed && t.has(other.Batches[last]))
}

// Extended returns t with the digests that are needed to compare it with other logs. It reads them from the history in
// dir, which is the directory that t describes. Batches that the history no longer has stay unlisted.
func (t *Tail) Extended(dir string, others ...*Tail) (_ *Tail, err error) {
	var wanted []uint64
	for _, other := range others {
		shared := other.UpTo(min(t.Committed, other.Committed)).Batches
		if len(shared) > 0 && t.has(shared[len(shared)-1]) {
			shared = nil
		}
		shared = shared[max(0, len(shared)-tailOverlap):]

		uncertain := other.UpTo(t.Committed).after(other.Committed)
		uncertain = uncertain[:min(len(uncertain), maxListed)]
		for _, b := range slices.Concat(shared, uncertain) {
			if _, listed := t.find(b.N); !listed {
				wanted = append(wanted, b.N)
			}
		}
	}
	if len(wanted) == 0 {
		return t, nil // Opening a large state takes a while.
	}

	i, err := storage.Inspect(dir, execution.Expendable)
	if err != nil {
		return t, err
	}
	defer func() { err = errors.Join(err, i.Close()) }()

	e, _, err := openHistory(i)
	if err != nil {
		return t, err
	}
	return t.withHistory(e, wanted), nil
}

// withHistory returns t with the digests that an engine's history has for some committed batches.
func (t *Tail) withHistory(e *execution.Engine, numbers []uint64) *Tail {
	extended := *t
	extended.Batches = slices.Clone(t.Batches)
	for _, n := range numbers {
		at, listed := extended.find(n)
		if listed {
			continue
		}
		if found := e.Committed(0, n, n, 1); len(found) > 0 {
			extended.Batches = slices.Insert(extended.Batches, at, TailBatch{N: n, Digest: found[0].Digest})
		}
	}
	return &extended
}

// landmarks returns the earlier batches that a vote lists for a history that ends with batch last: each power of two,
// and its latest multiple. Histories of very different lengths then still have some numbers in common.
func landmarks(last uint64) (numbers []uint64) {
	for step := uint64(1); step != 0 && step <= last; step *= 2 {
		numbers = append(numbers, step, last-last%step)
	}
	return numbers
}
