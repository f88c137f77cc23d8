package search

import (
	"hash/maphash"
	"slices"
	"sort"

	"github.com/pbft-go/pbft/internal/history/archive"
)

const (
	filterBits = 1 << 15 // the size of a span's Bloom filter, which takes 4 KiB
	probes     = 8       // the number of bits that a key sets
	maxSpans   = 8192    // the number of spans beyond which neighbours are merged

	// A span is full once its weight, which counts bytes of history and bits of its filter, reaches fullWeight. At that
	// point a quarter of the bits are set at most, so one in 65,536 absent keys matches. Merged spans match more
	// often, so searches slow down beyond about 8 GB of history, or 8 million separately sent requests.
	fullWeight = 1 << 20
	bitWeight  = 4 * fullWeight / filterBits

	// The requests in a group of at least bulk requests share one key for every block of numbers, which keeps the summary
	// of a busy client small. Other requests do not, since a slow client spreads a block over many spans.
	bulk  = 16
	block = 64
)

// A key stands for a request, or for a block of requests.
type key uint64

// seed keeps clients from choosing numbers that match many filters.
var seed = maphash.MakeSeed()

func keyOf(client []byte, number uint64, inBulk bool) key {
	if inBulk {
		number = ^(number / block) // No request has a number this large.
	}
	return key(maphash.Comparable(seed, [2]uint64{maphash.Bytes(seed, client), number}))
}

func (k key) bit(probe int) (word int, mask uint64) {
	at := (k + key(probe)*(k>>32|1)) % filterBits
	return int(at / 64), 1 << (at % 64)
}

// A span is a Bloom filter of the requests in a range of batches.
type span struct {
	archive.Range
	weight int
	filter *[filterBits / 64]uint64
}

func (s *span) add(k key) {
	for i := range probes {
		if word, mask := k.bit(i); s.filter[word]&mask == 0 {
			s.filter[word] |= mask
			s.weight += bitWeight
		}
	}
}

func (s *span) has(k key) bool {
	for i := range probes {
		if word, mask := k.bit(i); s.filter[word]&mask == 0 {
			return false
		}
	}
	return true
}

// A summary says which of the batches that have been read so far may have executed a request. Once it has maxSpans
// spans, it becomes less precise instead of larger.
type summary struct {
	spans []span // sorted and disjoint
	// read holds the batches that the spans describe. A span may reach across others, such as a gap that is filled later.
	read archive.Ranges
}

// add records the keys of batch n, which has the given size.
func (s *summary) add(n uint64, size int, keys []key) {
	if len(s.spans) == maxSpans {
		s.mergeLightest()
	}

	i := sort.Search(len(s.spans), func(i int) bool { return s.spans[i].Last >= n })
	switch {
	case i < len(s.spans) && s.spans[i].First <= n:
		// Spans must stay disjoint, so one that reaches across the batch takes it even if it is full.
	case i > 0 && s.spans[i-1].Last == n-1 && s.spans[i-1].weight < fullWeight:
		i--
		s.spans[i].Last = n
	default:
		s.spans = slices.Insert(s.spans, i, span{
			Range:  archive.Range{First: n, Last: n},
			weight: 0,
			filter: new([filterBits / 64]uint64),
		})
	}

	s.spans[i].weight += size
	for _, k := range keys {
		s.spans[i].add(k)
	}
	s.read = s.read.Union(archive.Span(n, n))
}

// mergeLightest makes room for a span by merging the two neighbours that weigh least together.
func (s *summary) mergeLightest() {
	weight := func(i int) int { return s.spans[i].weight + s.spans[i+1].weight }
	best := 0
	for i := range len(s.spans) - 1 {
		if weight(i) < weight(best) {
			best = i
		}
	}

	earlier := &s.spans[best]
	later := &s.spans[best+1]
	earlier.Last = later.Last
	earlier.weight = weight(best)
	for i, word := range later.filter {
		earlier.filter[i] |= word
	}
	s.spans = slices.Delete(s.spans, best+1, best+2)
}

// trim forgets the batches before first, which must be positive.
func (s *summary) trim(first uint64) {
	s.spans = slices.DeleteFunc(s.spans, func(x span) bool { return x.Last < first })
	s.read = s.read.Minus(archive.Span(1, first-1))
}

// matches returns the batches that have been read, and may have executed a request.
func (s *summary) matches(client string, number uint64) (found archive.Ranges) {
	// The size of the request's group is unknown, so it may have been recorded under either key.
	alone := keyOf([]byte(client), number, false)
	inBulk := keyOf([]byte(client), number, true)
	for i := range s.spans {
		if x := &s.spans[i]; x.has(alone) || x.has(inBulk) {
			found.Add(x.Range)
		}
	}

	return found.Intersect(s.read)
}
