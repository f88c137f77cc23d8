package op

import "errors"

// minPairSize is the size of the encoding of an empty pair.
const minPairSize = 6

var errNotAResult = errors.New("the cluster's answer is not a result of the etcd application; " +
	"check that the cluster runs with state_machine: etcd")

// Append appends the canonical encoding of r to b.
func (r *Result) Append(b []byte) []byte {
	b = appendInt(append(b, Version, byte(r.Kind), byte(r.Error)), r.Revision)
	if r.Error != OK {
		b = appendInt(b, r.Compacted)
		for _, c := range r.Checked {
			b = appendBytes(appendInt(b, c.Revision), c.Below)
		}
		return b
	}
	switch r.Kind {
	case KindRequest, KindPage:
		b = r.Response.append(b)
	case KindEvents:
		b = appendFlags(appendPosition(appendInt(b, r.Compacted), r.Next), r.More)
		b = appendCount(b, len(r.Events)+r.Encoded.n)
		for i := range r.Events {
			b = r.Events[i].append(b)
		}
		b = append(b, r.Encoded.data...)
		for _, count := range r.Ahead {
			b = appendInt(b, count)
		}
	case KindStatus:
		b = appendFlags(appendInt(appendInt(appendInt(b, r.Compacted), r.Used), r.Limit), r.Full)
	case KindGrant, KindKeepAlive:
		b = appendInt(b, r.TTL)
	case KindTimeToLive:
		b = appendCount(appendInt(appendInt(b, r.TTL), r.GrantedTTL), len(r.Keys))
		for _, key := range r.Keys {
			b = appendBytes(b, key)
		}
	case KindLeases:
		b = appendCount(appendFlags(b, r.More), len(r.Leases))
		for _, id := range r.Leases {
			b = appendInt(b, id)
		}
	}
	return b
}

// DecodeResult decodes a result. It returns an error only if b is not one. The operation's own error is in the Result.
func DecodeResult(b []byte) (*Result, error) {
	d := decoder{b: b, extended: true}
	if d.byte() != Version {
		return nil, errNotAResult
	}
	r := &Result{Kind: Kind(d.byte()), Error: Error(d.byte()), Revision: d.int()}
	if r.Error == OK {
		d.result(r)
	} else {
		r.Compacted = d.int()
		for r.Error == ErrUnfinished && len(d.b) > 0 && len(r.Checked) < MaxExtendedEntries {
			r.Checked = append(r.Checked, Checked{Revision: d.int(), Below: d.bytes()})
		}
	}
	if d.finish() != OK {
		return nil, errNotAResult
	}
	return r, nil
}

func (d *decoder) result(r *Result) {
	switch r.Kind {
	case KindRequest, KindPage:
		d.response(&r.Response, 1)
	case KindEvents:
		r.Compacted = d.int()
		r.Next = d.position()
		d.flags(&r.More)
		r.Events = list[Event](d.count(minPairSize))
		for i := range r.Events {
			d.event(&r.Events[i])
		}
		for r.More && len(d.b) > 0 && len(r.Ahead) < MaxSpans {
			r.Ahead = append(r.Ahead, d.int())
		}
	case KindStatus:
		r.Compacted = d.int()
		r.Used = d.int()
		r.Limit = d.int()
		d.flags(&r.Full)
	case KindGrant, KindKeepAlive:
		r.TTL = d.int()
	case KindTimeToLive:
		r.TTL = d.int()
		r.GrantedTTL = d.int()
		r.Keys = list[[]byte](d.count(1))
		for i := range r.Keys {
			r.Keys[i] = d.bytes()
		}
	case KindLeases:
		d.flags(&r.More)
		r.Leases = list[int64](d.count(1))
		for i := range r.Leases {
			r.Leases[i] = d.int()
		}
	case 0, KindCompact, KindRaise, KindRevoke:
	default:
		d.fail(ErrMalformed)
	}
}

func (p *Pair) append(b []byte) []byte {
	b = appendBytes(appendBytes(b, p.Key), p.Value)
	return appendInt(appendInt(appendInt(appendInt(b, p.Create), p.Mod), p.Version), p.Lease)
}

func (d *decoder) pair() Pair {
	return Pair{Key: d.bytes(), Value: d.bytes(), Create: d.int(), Mod: d.int(), Version: d.int(), Lease: d.int()}
}

func (e *Event) append(b []byte) []byte {
	b = appendFlags(e.Pair.append(b), e.Prev != nil)
	if e.Prev != nil {
		b = e.Prev.append(b)
	}
	return b
}

func (d *decoder) event(e *Event) {
	var hasPrev bool
	e.Pair = d.pair()
	d.flags(&hasPrev)
	if hasPrev {
		e.Prev = new(d.pair())
	}
}

func (r *Response) append(b []byte) []byte {
	b = appendInt(append(b, byte(r.Kind)), r.Revision)
	switch r.Kind {
	case Txn:
		b = appendCount(appendFlags(b, r.Succeeded), len(r.Responses))
		for i := range r.Responses {
			b = r.Responses[i].append(b)
		}
		return b
	case Range:
		b = appendInt(b, r.Count)
	case Delete:
		b = appendInt(b, r.Deleted)
	}
	b = appendCount(b, len(r.Pairs))
	for i := range r.Pairs {
		b = r.Pairs[i].append(b)
	}
	ranked := r.Rest != nil && len(r.Rest.Best) > 0
	b = appendFlags(b, r.Rest != nil, ranked)
	if r.Rest != nil {
		b = appendBytes(appendPosition(b, r.Rest.At), r.Rest.From)
	}
	if ranked {
		b = appendBytes(b, r.Rest.Best)
	}
	return b
}

func (d *decoder) response(r *Response, level int) {
	r.Kind = RequestKind(d.byte())
	r.Revision = d.int()
	switch r.Kind {
	case Txn:
		if level > MaxTxnDepth {
			d.fail(ErrTxnTooLarge)
		}
		d.flags(&r.Succeeded)
		r.Responses = list[Response](d.entryCount())
		for i := range r.Responses {
			d.response(&r.Responses[i], level+1)
		}
		return
	case Range:
		r.Count = d.int()
	case Delete:
		r.Deleted = d.int()
	case Put:
	default:
		d.fail(ErrMalformed)
	}

	r.Pairs = list[Pair](d.count(minPairSize))
	for i := range r.Pairs {
		r.Pairs[i] = d.pair()
	}

	var incomplete, ranked bool
	d.flags(&incomplete, &ranked)
	if incomplete {
		r.Rest = &Rest{At: d.position(), From: d.bytes(), Returned: int64(len(r.Pairs))}
		if ranked {
			r.Rest.Best = d.bytes()
		}
	}
	if ranked && (!incomplete || len(r.Rest.Best) == 0) {
		d.fail(ErrMalformed)
	}
}
