package op

import (
	"bytes"
	"slices"
)

// Validate returns the error that o causes in any state, or OK. Where etcd makes the same checks, Validate makes them
// in the same order. The application calls it too, so a client needs to call it only to save a round trip.
func (o *Op) Validate() Error {
	switch o.Kind {
	case KindRequest:
		return o.validateRequest()
	case KindPage:
		if o.Request.Kind != Range || o.Request.Revision != 0 || o.At.Revision < 1 {
			return ErrMalformed
		}
		return o.validateRequest()
	case KindEvents:
		if o.At.Revision < 1 || len(o.Spans) > MaxSpans {
			return ErrMalformed
		}
	case KindRaise:
		if o.Revision < 1 || o.Revision > MaxRaisedRevision {
			return ErrBadRaise
		}
	case KindGrant:
		if o.Lease == 0 {
			return ErrLeaseNotFound
		}
		if o.TTL > MaxTTL {
			return ErrLeaseTTLTooLarge
		}
	case KindStatus, KindCompact, KindRevoke, KindKeepAlive, KindTimeToLive, KindLeases:
	default:
		return ErrMalformed
	}
	return OK
}

func (o *Op) validateRequest() Error {
	q := &o.Request
	maxOps := MaxTxnOps
	maxEntries := MaxTxnEntries
	if o.Extended {
		maxOps = MaxExtendedEntries
		maxEntries = MaxExtendedEntries
	}
	err := q.CheckFields(maxOps)
	if err != OK || q.Kind != Txn {
		return err
	}
	entries, depth := q.Size()
	if entries > maxEntries || depth > MaxTxnDepth {
		return ErrTxnTooLarge
	}
	_, ok := q.appendWrites(nil, o.Extended)
	if !ok {
		return ErrDuplicateKey
	}
	return OK
}

// Size returns the number of comparisons and requests in all branches of a transaction, and its levels of nesting.
// Both are 0 for any other request.
func (q *Request) Size() (entries, depth int) {
	if q.Kind != Txn {
		return 0, 0
	}
	entries = len(q.Compares)
	for _, branch := range [][]Request{q.Success, q.Failure} {
		for i := range branch {
			e, d := branch[i].Size()
			entries = entries + 1 + e
			depth = max(depth, d)
		}
	}
	return entries, depth + 1
}

// CheckFields checks each request on its own. The lists of a transaction may have at most maxOps elements.
func (q *Request) CheckFields(maxOps int) Error {
	switch {
	case q.Kind < Range || q.Kind > Txn:
		return ErrKeyNotFound
	case q.Kind == Txn:
		return q.checkTxnFields(maxOps)
	case len(q.Key) == 0:
		return ErrEmptyKey
	case q.Kind == Put && q.IgnoreValue && len(q.Value) > 0:
		return ErrValueProvided
	case q.Kind == Put && q.IgnoreLease && q.Lease != 0:
		return ErrLeaseProvided
	case q.Order.By > ByValue, q.Order.By != ByKey && q.Limit < 0:
		return ErrMalformed
	}
	return OK
}

func (q *Request) checkTxnFields(maxOps int) Error {
	longest := max(len(q.Compares), len(q.Success), len(q.Failure))
	if longest > maxOps {
		return ErrTooManyOps
	}
	for i := range q.Compares {
		c := &q.Compares[i]
		if len(c.Key) == 0 {
			return ErrEmptyKey
		}
		if c.Target > TargetLease || c.Relation > NotEqual {
			return ErrMalformed
		}
	}
	for _, branch := range [][]Request{q.Success, q.Failure} {
		for i := range branch {
			if err := branch[i].CheckFields(maxOps - longest); err != OK {
				return err
			}
		}
	}
	return OK
}

// A write is a Put or Delete somewhere in a transaction.
type write struct {
	*Request
	// step is the index, in the branch being checked, of the request that is or contains the write.
	step int
}

// appendWrites appends the writes in all branches of q. It reports false if one execution of q could put a key and also
// put or delete it. Deletions may overlap, because the second one finds nothing to delete.
// Like etcd, an extended operation overlooks unbounded deletions, and lets a nested transaction delete what an earlier
// one has put.
func (q *Request) appendWrites(writes []write, extended bool) ([]write, bool) {
	switch {
	case q.Kind == Range, q.Kind == Delete && q.Unbounded() && extended:
		return writes, true
	case q.Kind != Txn:
		return append(writes, write{Request: q}), true
	}
	for _, branch := range [][]Request{q.Success, q.Failure} {
		first := len(writes)
		for step := range branch {
			from := len(writes)
			ok := false
			writes, ok = branch[step].appendWrites(writes, extended)
			if !ok {
				return nil, false
			}
			for i := from; i < len(writes); i++ {
				writes[i].step = step
			}
		}
		if len(branch) > 1 && conflict(writes[first:], branch, extended) {
			return nil, false
		}
	}
	return writes, true
}

// conflict reports whether the key of a Put is also written in another step. It reorders writes.
func conflict(writes []write, branch []Request, extended bool) bool {
	slices.SortFunc(writes, func(a, b write) int {
		if order := bytes.Compare(a.Key, b.Key); order != 0 {
			return order
		}
		return int(b.Kind) - int(a.Kind) // A Delete comes before the Puts that it covers.
	})
	// These hold the deletions seen so far. The steps of later are numbered backwards.
	n := len(branch)
	earlier := make(reach, n+1)
	later := make(reach, n+1)
	var lastPut write
	for _, w := range writes {
		nested := branch[w.step].Kind == Txn
		switch {
		case w.Kind == Delete && nested:
			earlier.add(w.step+1, w)
			later.add(n-w.step, w)
		case w.Kind == Delete:
			earlier.add(0, w) // It conflicts with the puts of all steps.
		case earlier.covers(w.step, w.Key), (!extended || !nested) && later.covers(n-w.step-1, w.Key),
			lastPut.Request != nil && lastPut.step != w.step && bytes.Equal(lastPut.Key, w.Key):
			return true
		default:
			lastPut = w
		}
	}
	return false
}

// A reach is a Fenwick tree of numbered deletions. Each element is the one that ends last among a block of numbers.
type reach []write

func (r reach) add(number int, d write) {
	for i := number; i < len(r) && d.outreaches(r[i]); i |= i + 1 {
		r[i] = d
	}
}

// covers reports whether a deletion with at most the given number contains key. None of them may begin after key.
func (r reach) covers(number int, key []byte) bool {
	for i := number; i >= 0; i = i&(i+1) - 1 {
		if r[i].Request != nil && r[i].Contains(key) {
			return true
		}
	}
	return false
}

// outreaches reports whether the deletion d ends after other does, or there is no other.
func (d write) outreaches(other write) bool {
	switch {
	case other.Request == nil:
		return true
	case d.Unbounded() || other.Unbounded():
		return !other.Unbounded()
	case d.Single() && other.Single():
		return bytes.Compare(d.Key, other.Key) > 0
	case d.Single():
		return bytes.Compare(d.Key, other.End) >= 0
	case other.Single():
		return bytes.Compare(d.End, other.Key) > 0
	}
	return bytes.Compare(d.End, other.End) > 0
}
