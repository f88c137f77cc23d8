package receiptsearch

import (
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A search is the state of one call of Search.
type search struct {
	Finding
	Query                 // Its batches shrink as the window rules them out.
	known  *summary       // known is the summary that spares this search from reading batches.
	oldest uint64         // oldest is the first batch of the history.
	left   archive.Ranges // left holds the batches that have not been ruled out.

	// A client's numbers mostly rise, so its other requests suggest that the batch lies between low and high. This decides
	// only what is read first.
	low, high uint64
}

// next rules out what it can with the summary, and returns the batches to read next. It reports false if none are left.
func (s *search) next(known *summary) (archive.Range, bool) {
	likely := known.matches(s.Client, s.Number).Intersect(s.left)
	s.left = s.left.Minus(known.read).Union(likely)
	upper := archive.Span((s.low+s.high)/2, s.high)
	whole := archive.Span(s.low, s.high)
	for _, batches := range []archive.Ranges{likely, s.left} {
		for _, part := range []archive.Ranges{upper, whole, batches} {
			if both := batches.Intersect(part); len(both) > 0 {
				r := both[0]
				r.Last = min(r.Last, r.First+stepBytes/batchBytes-1) // Skipping a damaged batch takes time too.
				return r, true
			}
		}
	}
	return archive.Range{}, false
}

// examine looks for the request in a batch, and adds the batch to the summary.
func (s *search) examine(r *archive.Record, known *summary) {
	batch, err := r.Parse()
	if err != nil {
		return // The batch stays out of the summary, so it is read again once it has been repaired.
	}
	n := r.Header.N
	keys := make([]key, 0, r.Header.Count)
	s.Missing = s.Missing.Minus(archive.Span(n, n))
	var notBefore, notAfter bool
	for it := range r.Items(batch) {
		if !it.Executed {
			continue
		}
		if k := keyOf(it.Group.Client, it.Number, it.Group.Count >= bulk); len(keys) == 0 || k != keys[len(keys)-1] {
			keys = append(keys, k)
		}
		switch {
		case string(it.Group.Client) != s.Client:
		case it.Number < s.Number:
			s.low = max(s.low, n)
			notBefore = notBefore || s.Number-it.Number >= s.Window
		case it.Number > s.Number:
			s.high = min(s.high, n)
			notAfter = notAfter || it.Number-s.Number >= s.Window
		case len(it.Group.Signature) == request.GroupSignatureSize:
			s.Batch = n
			s.Session = it.Group.Session
			s.left = nil
		default:
			// A client without a key can be forgotten and use the number again. All replicas must name the same execution.
			s.Batch, s.Session, s.left = n, it.Group.Session, s.left.Minus(archive.Span(1, n))
		}
	}
	if s.Window > 0 && notBefore { // The request would have closed a number that this batch has executed.
		s.In = s.In.Minus(archive.Span(1, n-1))
	}
	if s.Window > 0 && notAfter { // This batch has closed the request's number.
		s.In = s.In.Intersect(archive.Span(1, n))
	}
	if !known.read.Contains(n) {
		known.add(n, sizeOf(r), keys)
	}
}
