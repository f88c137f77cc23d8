package merkle

import (
	"bytes"
	"iter"
	"math/rand/v2"
	"slices"

	"github.com/RaduBerinde/btreemap"

	"github.com/pbft-go/pbft/internal/base/wait"
)

// Adding millions of keys to the index one by one would miss the processor's caches at every step. The index is
// therefore built by a sample sort: the keys are divided into ranges that fit into the caches, and each range is sorted
// on its own. Every stage frees its input as it goes, so building takes little more memory than the index itself.

const (
	stripes         = 64   // the buckets are scanned in this many tasks
	minRangeKeys    = 4096 // the least number of keys in an average range
	maxRanges       = 1024
	samplesPerRange = 8
)

// build indexes the whole store. The result does not depend on the number of workers.
func (x *keyIndex) build(s *Store, workers int) {
	var found [stripes]run
	wait.ForEach(workers, stripes, func(_, stripe int) { found[stripe] = x.collect(s, stripe) })

	// The root seeds the sample. With a fixed seed, a client could arrange for all its keys to fall into one range.
	bounds := chooseBounds(found[:], s.tree.Root())

	var divided [stripes][]run
	wait.ForEach(workers, stripes, func(_, stripe int) {
		divided[stripe] = found[stripe].divide(bounds)
		found[stripe] = run{}
	})

	sorted := make([][]*run, len(bounds)+1)
	scratch := make([][][]byte, workers)
	wait.ForEach(workers, len(sorted), func(worker, i int) {
		keys := scratch[worker][:0]
		for _, ranges := range &divided {
			keys = slices.AppendSeq(keys, listedKeys(ranges[i].list))
			ranges[i] = run{}
		}
		scratch[worker] = keys

		slices.SortFunc(keys, bytes.Compare)
		for part := range slices.Chunk(keys, maxRun/2) {
			sorted[i] = append(sorted[i], newRun(part))
		}
	})

	x.runs = btreemap.New[[]byte, *run](16, bytes.Compare)
	x.setRun(nil, nil)
	for _, r := range slices.Concat(sorted...) {
		x.runs.ReplaceOrInsert(bytes.Clone(entryKey(r.list)), r)
	}
}

// collect returns the wanted keys in one stripe of the buckets. Timers and system entries are left out.
func (x *keyIndex) collect(s *Store, stripe int) (found run) {
	const width = NumBuckets / stripes
	for i := stripe * width; i < (stripe+1)*width; i++ {
		s.buckets[i].eachKey(func(key []byte) {
			if x.wanted(key) && BucketOf(key) == i {
				found.add(key, +1)
			}
		})
	}
	return found
}

// chooseBounds returns ascending keys that divide the keys of the runs into ranges of similar size.
func chooseBounds(runs []run, seed [32]byte) (bounds [][]byte) {
	count := 0
	for _, r := range runs {
		count += r.listed
	}
	ranges := min(count/minRangeKeys, maxRanges)
	if ranges < 2 {
		return nil
	}

	random := rand.New(rand.NewChaCha8(seed))
	meanGap := count / (ranges * samplesPerRange)
	gap := 0
	var sample [][]byte
	for _, r := range runs {
		for key := range listedKeys(r.list) {
			if gap == 0 {
				sample = append(sample, key)
				gap = 1 + random.IntN(2*meanGap)
			}
			gap--
		}
	}

	slices.SortFunc(sample, bytes.Compare)
	for i := samplesPerRange; i < len(sample); i += samplesPerRange {
		bounds = append(bounds, bytes.Clone(sample[i]))
	}
	return bounds
}

// divide distributes the keys of r among the ranges before, between and after the bounds.
func (r *run) divide(bounds [][]byte) []run {
	ranges := make([]run, len(bounds)+1)
	for key := range listedKeys(r.list) {
		i, _ := slices.BinarySearchFunc(bounds, key, bytes.Compare)
		ranges[i].add(key, +1)
	}
	return ranges
}

// listedKeys iterates over a key list, in which each key follows its length (u32).
func listedKeys(list []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := list; len(rest) > 0; {
			key := entryKey(rest)
			if !yield(key) {
				return
			}
			rest = rest[4+len(key):]
		}
	}
}
