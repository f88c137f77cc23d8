package op

// A Result is the outcome of an operation. The comments on the kinds say which fields each one sets.
type Result struct {
	// Kind is the kind of the operation. It is 0 if the operation was empty or is not in this encoding.
	Kind Kind
	// Error is OK if the operation succeeded. Otherwise nothing changed, and only Revision and Compacted are set.
	Error Error
	// Revision is the revision of the store after the operation.
	Revision int64
	// Compacted is the oldest revision that can be read, or 0 if the store has never been compacted.
	Compacted int64

	Response Response
	// Checked accompanies ErrUnfinished, and has an element for each of [Request.RangeCompares].
	Checked []Checked

	// Events are in the order in which they happened. A page may end inside a revision, in which case Next.Index is
	// not 0, and the caller must fetch the rest before it passes the revision on.
	Events []Event
	// Encoded holds further events, which Append writes after Events. DecodeResult leaves it empty.
	Encoded EventList
	// Next is the cursor that follows this page. All events of the revisions below Next.Revision have been returned.
	Next Position
	// More reports that the page ended at a limit, so the next one can be read without waiting for a new batch.
	More bool
	// Ahead is set if the operation has LookAhead and the page ends inside its first revision. For each span, it holds
	// the number of events in the rest of that revision. The counts are too low if the read reaches its limit on work.
	Ahead []int64

	// TTL and GrantedTTL are in seconds.
	TTL, GrantedTTL int64
	// Keys are the keys of a lease, in ascending order.
	Keys   [][]byte
	Leases []int64

	// Used is the size of the replicated state, and Limit is the size that it may reach, both in bytes.
	Used, Limit int64
	// Full reports that the store is out of space. Either the last put or grant was refused and would be refused again, or
	// there is no room for any put or grant.
	Full bool
}

// A Pair is one version of a key, like etcd's KeyValue.
type Pair struct {
	Key, Value                  []byte
	Create, Mod, Version, Lease int64
}

// An Event is one change to a key.
type Event struct {
	// Pair is the new version. For a deletion, only Key and Mod are set.
	Pair Pair
	// Prev is the version that was replaced, or nil if there was none or it was not asked for.
	Prev *Pair
}

// Deleted reports whether e deleted its key.
func (e *Event) Deleted() bool { return e.Pair.Version == 0 }

// A Response answers a Request of the same Kind.
type Response struct {
	Kind RequestKind
	// Revision belongs in the response's header. Inside a transaction, it rises with the first change.
	Revision int64

	// Pairs are the pairs that a Range found, or that a Put or Delete replaced, in the request's Order.
	Pairs []Pair
	// Count is the number of keys in the part of a Range that this response covers, regardless of limit and filters.
	// The count of the whole range is the sum over all its pages.
	Count int64
	// Deleted is the number of keys that a Delete deleted. It is always complete.
	Deleted int64
	// Rest is not nil if Pairs or Count is incomplete.
	Rest *Rest

	// Succeeded reports whether the comparisons of a Txn held. Responses answer the requests of that branch.
	Succeeded bool
	Responses []Response
}

// Rest says where an incomplete response continues.
type Rest struct {
	// At is the position as of which the remaining pairs must be read.
	At Position
	// From is the first key that has not been examined. It is empty if no key has been examined.
	From []byte
	// Best identifies the leading pairs that a sorted Range has found but not returned. If there are any, an
	// empty From means that all keys have been examined.
	Best []byte
	// Returned is the number of pairs in this response, which count towards the request's limit.
	// DecodeResult sets it.
	Returned int64
}

// NextPage returns the read that continues r, which must answer q, or nil if r is complete. The read must be extended
// if q was. Its response may be incomplete too, and is continued by passing the read's own Request to NextPage:
//
//	for page := r.NextPage(q); page != nil; page = r.NextPage(&page.Request) {
//		r = &read(page).Response
//		pairs, count = append(pairs, r.Pairs...), count+r.Count
//	}
func (r *Response) NextPage(q *Request) *Op {
	if r.Rest == nil {
		return nil
	}
	next := Request{Kind: Range, Span: q.Span}
	switch q.Kind {
	case Range:
		next = *q
		next.Revision = 0
	case Put:
		next.End = nil
	}
	switch from := r.Rest.From; {
	case len(from) > 0 && q.Order == Order{By: ByKey, Descending: true}:
		next.End = append(from[:len(from):len(from)], 0)
	case len(from) > 0:
		next.Key = from
	case len(r.Rest.Best) > 0:
		next.Span = Span{Key: []byte{1}, End: []byte{1}} // This span is empty.
	}
	if next.Limit > 0 {
		next.Limit -= r.Rest.Returned
		next.CountOnly = next.CountOnly || next.Limit <= 0
	}
	return &Op{Kind: KindPage, Request: next, At: r.Rest.At, Best: r.Rest.Best}
}
