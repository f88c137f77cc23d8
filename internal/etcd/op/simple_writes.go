package op

// This file decides which writes a full batch still executes from version 3 of the rules on. A change needs a new
// version, or old logs would replay to a different state.

// IsSimpleWrite reports whether b encodes an operation that costs about as much as a put, whatever the store holds.
// That is a put or deletion of one key without IgnoreValue, or a transaction that compares at most one key and has at
// most one such write in each branch. If one branch writes, the other may read a key, as Kubernetes' updates do.
// IsSimpleWrite takes constant time, so it is safe to call in the consensus loop.
func IsSimpleWrite(b []byte) bool {
	if KindOf(b)&^ExtendedBit != KindRequest || len(b) < 3 {
		return false
	}
	d := decoder{b: b[2:], extended: KindOf(b)&ExtendedBit != 0}
	if RequestKind(b[2]) != Txn {
		return RequestKind(b[2]) != Range && d.simpleRequest() && d.finish() == OK
	}
	d.byte()
	if n := d.uint(); n > 1 || (n == 1 && !d.simpleCompare()) {
		return false
	}
	var reads, writes bool
	for range 2 {
		n := d.uint()
		if n == 0 {
			continue
		}
		isRead := len(d.b) > 0 && RequestKind(d.b[0]) == Range
		if n > 1 || !d.simpleRequest() {
			return false
		}
		reads = reads || isRead
		writes = writes || !isRead
	}
	// The result of an operation that may write leaves out large values, but that of a pure read does not.
	return (writes || !reads) && d.finish() == OK
}

func (d *decoder) simpleCompare() bool {
	var c Compare
	d.compare(&c)
	return c.Single()
}

// simpleRequest decodes a request, and reports whether it is a write of one key without IgnoreValue, or an unsorted
// read of one key at the current revision.
func (d *decoder) simpleRequest() bool {
	if len(d.b) == 0 || RequestKind(d.b[0]) == Txn {
		return false
	}
	var q Request
	d.request(&q, 1)
	return q.Single() && !q.IgnoreValue && q.Revision == 0 && q.Order.By == ByKey
}
