package op

// This file is frozen. It describes reads that only proxies of release 0.4 send, and whose answers are part of version
// 3 of the rules. No other part of the package requires you to read it.

// shortBits are set in the encoded kind of a read with Op.Short.
const shortBits = ExtendedBit | 0x20

// Sampled reports whether q is a sorted Range whose limit is too high for a list of candidates. Its response has either
// all pairs or none. Its pages rank a sample of the keys, and return no pairs. The last page has one candidate, which
// is probably among the last of the first Limit pairs, or none if the range probably has fewer than that.
func (q *Request) Sampled() bool { return q.Order.By != ByKey && q.Limit > MaxRanked && !q.CountOnly }

// CursorMark at the start of [Op.Best] makes the first candidate a cursor: the page ranks only the pairs that come
// after it, or all if it is 0. If they reach the limit, the last page ends with the next cursor as its candidate.
const CursorMark = 0

// A contrast says where a value first differs from a pivot, and has an excerpt from there on. Contrasts with one pivot
// sort as their values do, except that those with a full excerpt may tie. In Op.Best, CursorMark precedes each
// pivot.
const (
	ExcerptBytes = 16
	SameValue    = 0x80 // SameValue is the whole contrast of a value that equals the pivot.
)
