package archive

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"sort"
	"strings"

	"github.com/pbft-go/pbft/crypto"
)

// A Range is the batches from First to Last, inclusive.
type Range struct{ First, Last uint64 }

// Ranges is a set of batch numbers, as ascending ranges that neither overlap nor touch. Only Add modifies a set.
type Ranges []Range

// MaxBatch is the highest number in a set.
const MaxBatch = math.MaxInt64

// Span returns the set of the batches from first to last, which may be empty.
func Span(first, last uint64) Ranges {
	first = max(first, 1)
	last = min(last, MaxBatch)
	if first > last {
		return nil
	}
	return Ranges{{first, last}}
}

// Add adds a range in place. It must not begin before the set's last range does.
func (s *Ranges) Add(r Range) {
	if k := len(*s) - 1; k >= 0 && r.First <= (*s)[k].Last+1 {
		(*s)[k].Last = max((*s)[k].Last, r.Last)
	} else {
		*s = append(*s, r)
	}
}

// Union returns the batches that are in s or in t.
func (s Ranges) Union(t Ranges) (out Ranges) {
	for len(s)+len(t) > 0 {
		if len(s) == 0 || (len(t) > 0 && t[0].First < s[0].First) {
			s, t = t, s
		}
		out.Add(s[0])
		s = s[1:]
	}
	return out
}

// Intersect returns the batches that are in both s and t.
func (s Ranges) Intersect(t Ranges) (out Ranges) {
	for len(s) > 0 && len(t) > 0 {
		if t[0].Last < s[0].Last {
			s, t = t, s
		}
		out = append(out, Span(max(s[0].First, t[0].First), s[0].Last)...)
		s = s[1:]
	}
	return out
}

// Minus returns the batches that are in s but not in t.
func (s Ranges) Minus(t Ranges) Ranges {
	var others Ranges
	next := uint64(1)
	for _, r := range t {
		others = append(others, Span(next, r.First-1)...)
		next = r.Last + 1
	}
	return s.Intersect(append(others, Span(next, MaxBatch)...))
}

// Contains reports whether batch n is in the set.
func (s Ranges) Contains(n uint64) bool {
	i := sort.Search(len(s), func(i int) bool { return s[i].Last >= n })
	return i < len(s) && s[i].First <= n
}

// Count returns the number of batches in the set.
func (s Ranges) Count() (count uint64) {
	for _, r := range s {
		count += r.Last - r.First + 1
	}
	return count
}

// Bounds returns the first and the last batch of the set, or zeros if it is empty.
func (s Ranges) Bounds() Range {
	if len(s) == 0 {
		return Range{}
	}
	return Range{First: s[0].First, Last: s[len(s)-1].Last}
}

// MaxRanges is the largest number of ranges in a set that is sent over the network.
const MaxRanges = 256

// Coarse returns a superset of s with at most MaxRanges ranges, in which the oldest gaps are closed.
func (s Ranges) Coarse() Ranges {
	if len(s) <= MaxRanges {
		return s
	}
	out := slices.Clone(s[len(s)-MaxRanges:])
	out[0].First = s[0].First
	return out
}

// Valid reports whether a set from an untrusted source is well formed.
func (s Ranges) Valid() bool {
	next := uint64(1)
	for _, r := range s {
		if r.First < next || r.Last < r.First || r.Last > MaxBatch {
			return false
		}
		next = r.Last + 2
	}
	return true
}

// String returns a short phrase such as "1 to 80, 93".
func (s Ranges) String() string {
	const shown = 3
	var words []string
	for i, r := range s {
		switch {
		case i == shown:
			return fmt.Sprintf("%s and %d later ones", strings.Join(words, ", "), s[i:].Count())
		case r.First == r.Last:
			words = append(words, fmt.Sprint(r.First))
		default:
			words = append(words, fmt.Sprint(r.First, " to ", r.Last))
		}
	}
	return strings.Join(words, ", ")
}

// Append appends the set's encoding.
func (s Ranges) Append(b []byte) []byte {
	b = crypto.AppendU32(b, uint32(len(s)))
	for _, r := range s {
		b = crypto.AppendU64(crypto.AppendU64(b, r.First), r.Last)
	}
	return b
}

// ReadRanges decodes a set that Append has encoded.
func ReadRanges(in *crypto.Reader) (s Ranges, err error) {
	for n := in.U32(); n > 0 && in.Err() == nil; n-- {
		s = append(s, Range{First: in.U64(), Last: in.U64()})
	}
	if in.Err() != nil || !s.Valid() {
		return nil, errors.New("a list of ranges of batches is malformed")
	}
	return s, nil
}

// InAtLeast returns the batches that are in at least k of the sets. k must be positive.
func InAtLeast(k int, sets []Ranges) Ranges {
	in := make([]Ranges, k+1) // in[i] holds the batches that are in at least i of the sets so far.
	in[0] = Span(1, MaxBatch)
	for _, s := range sets {
		for i := k; i > 0; i-- {
			in[i] = in[i].Union(in[i-1].Intersect(s))
		}
	}
	return in[k]
}

// Holdings lists, for each part, the batches of which a replica holds that part.
type Holdings [NumParts]Ranges

// Add adds parts of batch n in place. No later batch may have been added yet.
func (h *Holdings) Add(n uint64, parts Parts) {
	for p := range NumParts {
		if parts.Has(p) {
			h[p].Add(Range{First: n, Last: n})
		}
	}
}

// Of returns the parts of batch n that are held.
func (h Holdings) Of(n uint64) (parts Parts) {
	for p := range NumParts {
		if h[p].Contains(n) {
			parts = parts.With(p)
		}
	}
	return parts
}

// Union returns what is held in h or in other.
func (h Holdings) Union(other Holdings) Holdings {
	for p := range h {
		h[p] = h[p].Union(other[p])
	}
	return h
}

// Without returns h without any part of the given batches.
func (h Holdings) Without(batches Ranges) Holdings {
	for p := range h {
		h[p] = h[p].Minus(batches)
	}
	return h
}
