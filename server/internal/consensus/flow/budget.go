package flow

// MaxQueries is the number of queries from one peer that are answered per interval. A query costs the peer nothing,
// but costs its receiver a walk over the log even if there is no answer. A replica that fetches a whole window needs
// only about a tenth of this limit.
const MaxQueries = 256

// A Budget limits the work that one peer can cause in each interval.
type Budget struct {
	Since                 uint64 // Since is the tick at which the interval began.
	limit, spent, reserve int    // These are in bytes, and reserve counts those that were sent beyond the limit.
	queries               int
}

// Renew sets the number of bytes per interval, and begins a new interval if the current one is over. It returns b.
func (b *Budget) Renew(now, interval uint64, bytes int) *Budget {
	if now-b.Since >= interval {
		*b = Budget{Since: now}
	}
	b.limit = bytes
	return b
}

// Spend deducts size bytes, and reports whether there were enough. The first answer of an interval is always allowed,
// so that a large one can get through.
func (b *Budget) Spend(size int) bool {
	if b.spent > 0 && b.spent+size > b.limit {
		return false
	}
	b.spent += size
	return true
}

// SpendReserve is like Spend, but falls back on a small reserve, so that bulk data cannot crowd out votes.
func (b *Budget) SpendReserve(size int) bool {
	if b.Spend(size) {
		return true
	}

	if b.reserve+size > b.limit/16 {
		return false
	}
	b.reserve += size
	return true
}

// Query counts a query, and reports whether it is within the limit. Callers check this before they search for an
// answer. They drop a query above the limit, and the peer will retry.
func (b *Budget) Query() bool {
	b.queries++
	return b.queries <= MaxQueries
}
