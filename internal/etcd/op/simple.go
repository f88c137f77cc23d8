package op

// IsSimpleWrite reports whether b encodes an operation that costs about as much as a put, whatever the store holds.
// That is a put or deletion of one key that does not use the old value, or a transaction that compares at most one key
// and has at most one such write in each branch. It takes constant time, so it is safe to call in the consensus loop.
//
// It also decides what a batch executes beyond its limit on work, so changing it needs a new version of the rules.
func IsSimpleWrite(b []byte) bool {
	if KindOf(b)&^ExtendedBit != KindRequest || len(b) < 3 {
		return false
	}
	d := decoder{b: b[2:], extended: KindOf(b)&ExtendedBit != 0}
	if RequestKind(b[2]) != Txn {
		return d.simpleWrite() && d.finish() == OK
	}
	d.byte()
	for _, element := range [...]func() bool{d.simpleCompare, d.simpleWrite, d.simpleWrite} {
		if n := d.uint(); n > 1 || n == 1 && !element() {
			return false
		}
	}
	return d.finish() == OK
}

func (d *decoder) simpleCompare() bool {
	var c Compare
	d.compare(&c)
	return c.Single()
}

func (d *decoder) simpleWrite() bool {
	if len(d.b) == 0 || RequestKind(d.b[0]) != Put && RequestKind(d.b[0]) != Delete {
		return false
	}
	var q Request
	d.request(&q, 1)
	return q.Single() && !q.PrevKV && !q.IgnoreValue
}
