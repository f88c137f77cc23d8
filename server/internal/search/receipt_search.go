package search

import (
	"github.com/pbft-go/pbft/internal/history/archive"
	"github.com/pbft-go/pbft/internal/protocol/request"
)

// A search is the state of one call of Search.
type search struct {
	Finding
	ReceiptQuery                // Query.In shrinks as the client's window rules batches out.
	known        *summary       // known is the summary that spares this search from reading batches.
	oldest       uint64         // oldest is the first batch of the history.
	left         archive.Ranges // left holds the batches that have not been ruled out.

	// A client's numbers mostly rise, so its other requests suggest that the batch lies between low and high. This decides
	// only what is read first.
	low, high uint64
}

// next rules out what it can with the summary, and returns the batches to read next. It reports false if none are left.
func (s *search) next() (archive.Range, bool) {
	// The summary's filters may match in vain, but never miss a request. Of the batches that it covers, only the
	// matches therefore need to be read.
	likely := s.known.matches(s.Client, s.Number).Intersect(s.left)
	s.left = s.left.Minus(s.known.read).Union(likely)

	// The matches come first, and then the batches that the summary does not cover. Within each set, starting halfway
	// between low and high makes this a binary search, because examine moves those bounds. They are only a guess, so
	// the batches outside them are read too, but last.
	upperHalf := archive.Span((s.low+s.high)/2, s.high)
	withinBounds := archive.Span(s.low, s.high)
	for _, batches := range []archive.Ranges{likely, s.left} {
		for _, preferred := range []archive.Ranges{upperHalf, withinBounds, batches} {
			if both := batches.Intersect(preferred); len(both) > 0 {
				// A step counts only the bytes that it could read, but skipping a damaged batch takes time too.
				r := both[0]
				r.Last = min(r.Last, r.First+stepBytes/batchBytes-1)
				return r, true
			}
		}
	}

	return archive.Range{}, false
}

// examine looks for the request in a batch, and adds the batch to the summary that all searches share.
func (s *search) examine(record *archive.Record, shared *summary) {
	batch, err := record.Parse()
	if err != nil {
		return // The batch stays out of the summary, so it is read again once it has been repaired.
	}

	n := record.Header.N
	s.Missing = s.Missing.Minus(archive.Span(n, n))

	keys := make([]key, 0, record.Header.Count)
	var hasFarLower, hasFarHigher bool // whether the batch has a number that is a window or more from the one sought
	for item := range record.Items(batch) {
		if !item.Executed {
			continue
		}

		// The summary serves later searches too, so it gets the requests of all clients.
		k := keyOf(item.Group.Client, item.Number, item.Group.Count >= bulk)
		if len(keys) == 0 || k != keys[len(keys)-1] {
			keys = append(keys, k)
		}

		switch {
		case string(item.Group.Client) != s.Client:
			// Another client's numbers say nothing about this request.
		case item.Number < s.Number:
			s.low = max(s.low, n)
			hasFarLower = hasFarLower || s.Number-item.Number >= s.Window
		case item.Number > s.Number:
			s.high = min(s.high, n)
			hasFarHigher = hasFarHigher || item.Number-s.Number >= s.Window
		case len(item.Group.Signature) == request.GroupSignatureSize:
			// This is the request. A client with a key uses each number only once, so the search is over.
			s.Batch = n
			s.Session = item.Group.Session
			s.left = nil
		default:
			// A client without a key can be forgotten and use the number again. All replicas must name the same
			// execution, so the search goes on in the later batches until it has found the last one.
			s.Batch = n
			s.Session = item.Group.Session
			s.left = s.left.Minus(archive.Span(1, n))
		}
	}

	// Executing a number closes all those that are a window or more below it. The request therefore cannot have come
	// before a far lower number, which it would have closed, or after a far higher one, which has closed it.
	if s.Window > 0 && hasFarLower {
		s.In = s.In.Minus(archive.Span(1, n-1))
	}
	if s.Window > 0 && hasFarHigher {
		s.In = s.In.Intersect(archive.Span(1, n))
	}

	if !shared.read.Contains(n) {
		shared.add(n, sizeOf(record), keys)
	}
}
