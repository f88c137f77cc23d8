package op

import "bytes"

// longBytes is the size of the result at which a long read takes no further step.
const longBytes = 512 << 10

// ContinueRead joins the steps of a long read. joined is the result of the earlier steps, if there were any, and result
// answers step. It returns the next step, or nil if there is none, and the result so far, which is a valid answer to
// the first step. If there is a next step, neither refers to result.
func ContinueRead(step, joined, result []byte) (next, all []byte) {
	if KindOf(step)&longBits != longBits {
		return nil, result
	}
	o := new(Op)
	r, err := DecodeResult(result)
	switch {
	case err != nil, o.Decode(step) != OK:
	case r.Error == ErrUnfinished:
		o.Resume(r)
		if !bytes.Equal(o.Encode(), step) {
			return o.Encode(), bytes.Clone(result)
		}
	case r.Error == OK && o.Kind == KindPage:
		last := &r.Response
		if last.Rest != nil && len(last.Rest.From) > 0 && len(joined)+len(result) < longBytes {
			page := last.NextPage(&o.Request)
			page.Extended = true
			page.Long = true
			next = page.Encode()
		}
		if before, err := DecodeResult(joined); err == nil {
			last.Pairs = append(before.Response.Pairs, last.Pairs...)
			last.Count = before.Response.Count + last.Count
		}
		return next, r.Append(nil)
	}
	return nil, result
}

// IsBulkRead reports whether an encoded operation is part of a larger read: a long read, a page of a range, or an
// extended read of events. It takes constant time.
func IsBulkRead(b []byte) bool {
	kind := KindOf(b)
	return kind&^ExtendedBit == KindPage || kind == KindEvents|ExtendedBit || kind&longBits == longBits ||
		kind&shortBits == shortBits
}

// Comparisons returns the transaction q with nothing but its comparisons, including the nested ones.
func (q *Request) Comparisons() Request {
	nested := func(branch []Request) (txns []Request) {
		for i := range branch {
			if branch[i].Kind == Txn {
				txns = append(txns, branch[i].Comparisons())
			}
		}
		return txns
	}
	return Request{Kind: Txn, Compares: q.Compares, Success: nested(q.Success), Failure: nested(q.Failure)}
}
