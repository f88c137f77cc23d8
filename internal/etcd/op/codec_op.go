package op

// Encode returns the canonical encoding of o.
func (o *Op) Encode() []byte {
	q := &o.Request
	b := append(make([]byte, 0, 32+len(q.Key)+len(q.End)+len(q.Value)), Version, byte(o.Kind))
	if o.Extended {
		b[1] |= ExtendedBit
	}
	if o.Long {
		b[1] |= longBits
	}
	if o.Short {
		b[1] |= shortBits
	}
	switch o.Kind {
	case KindRequest:
		b = q.append(b, o.Extended)
	case KindPage:
		b = q.append(appendPosition(b, o.At), o.Extended)
		if o.Extended {
			b = appendBytes(b, o.Best)
		}
	case KindEvents:
		b = appendCount(appendFlags(appendPosition(b, o.At), o.PrevKV, o.LookAhead), len(o.Spans))
		for _, s := range o.Spans {
			b = appendSpan(b, s)
		}
	case KindCompact, KindRaise:
		b = appendInt(b, o.Revision)
	case KindGrant:
		b = appendInt(appendInt(b, o.Lease), o.TTL)
	case KindRevoke, KindKeepAlive, KindLeases:
		b = appendInt(b, o.Lease)
	case KindTimeToLive:
		b = appendFlags(appendInt(b, o.Lease), o.WithKeys)
	}
	if o.datable() && o.SentUS != 0 {
		b = appendInt(b, o.SentUS)
	}
	return b
}

func (o *Op) datable() bool { return o.Kind == KindGrant || o.Kind == KindKeepAlive }

// KindOf returns the kind of an encoded operation, including its flag bits, or 0 if b does not start like one.
func KindOf(b []byte) Kind {
	if len(b) < 2 || b[0] != Version {
		return 0
	}
	return Kind(b[1])
}

// Decode replaces o with the operation that b encodes, and returns OK, ErrMalformed or ErrTxnTooLarge. It does not
// validate the operation.
func (o *Op) Decode(b []byte) Error {
	d := decoder{b: b}
	if d.byte() != Version {
		d.fail(ErrMalformed)
	}

	kind := Kind(d.byte())
	d.extended = kind&ExtendedBit != 0
	*o = Op{Kind: kind &^ ExtendedBit, Extended: d.extended}
	switch kind {
	case KindRequest | longBits, KindPage | longBits:
		o.Kind = kind &^ longBits
		o.Long = true
	case KindPage | shortBits, KindEvents | shortBits:
		o.Kind = kind &^ shortBits
		o.Short = true
	}

	switch o.Kind {
	case KindRequest:
		d.request(&o.Request, 1)
	case KindPage:
		o.At = d.position()
		d.request(&o.Request, 1)
		if d.extended {
			o.Best = d.bytes()
		}
	case KindEvents:
		o.At = d.position()
		d.flags(&o.PrevKV, &o.LookAhead)
		n := d.count(2)
		if n > MaxSpans {
			return ErrMalformed
		}
		o.Spans = list[Span](n)
		for i := range o.Spans {
			o.Spans[i] = d.span()
		}
	case KindStatus:
	case KindCompact, KindRaise:
		o.Revision = d.int()
	case KindGrant:
		o.Lease = d.int()
		o.TTL = d.int()
	case KindRevoke, KindKeepAlive, KindLeases:
		o.Lease = d.int()
	case KindTimeToLive:
		o.Lease = d.int()
		d.flags(&o.WithKeys)
	default:
		d.fail(ErrMalformed)
	}

	if o.datable() && len(d.b) > 0 && d.b[0] != 0 { // A time of 0 must be left out.
		o.SentUS = d.int()
	}
	return d.finish()
}

func (q *Request) append(b []byte, extended bool) []byte {
	b = append(b, byte(q.Kind))
	switch q.Kind {
	case Range:
		b = appendFlags(appendSpan(b, q.Span), q.KeysOnly, q.CountOnly)
		for _, v := range [...]int64{q.Revision, q.Limit, q.MinMod, q.MaxMod, q.MinCreate, q.MaxCreate} {
			b = appendInt(b, v)
		}
		if extended {
			b = appendInt(appendFlags(append(b, q.Order.By), q.Order.Descending, q.Abridged), q.Lease)
		}
	case Put:
		b = appendFlags(appendBytes(b, q.Key), q.PrevKV, q.IgnoreValue, q.IgnoreLease)
		b = appendBytes(appendInt(b, q.Lease), q.Value)
	case Delete:
		b = appendFlags(appendSpan(b, q.Span), q.PrevKV)
	case Txn:
		b = appendCount(b, len(q.Compares))
		for i := range q.Compares {
			b = q.Compares[i].append(b, extended)
		}
		for _, branch := range [][]Request{q.Success, q.Failure} {
			b = appendCount(b, len(branch))
			for i := range branch {
				b = branch[i].append(b, extended)
			}
		}
	}
	return b
}

// request decodes a request at the given level of nesting, which starts at 1.
func (d *decoder) request(q *Request, level int) {
	q.Kind = RequestKind(d.byte())
	switch q.Kind {
	case Range:
		q.Span = d.span()
		d.flags(&q.KeysOnly, &q.CountOnly)
		q.Revision = d.int()
		q.Limit = d.int()
		q.MinMod = d.int()
		q.MaxMod = d.int()
		q.MinCreate = d.int()
		q.MaxCreate = d.int()
		if d.extended {
			q.Order.By = d.byte()
			d.flags(&q.Order.Descending, &q.Abridged)
			q.Lease = d.int()
		}
	case Put:
		q.Key = d.bytes()
		d.flags(&q.PrevKV, &q.IgnoreValue, &q.IgnoreLease)
		q.Lease = d.int()
		q.Value = d.bytes()
	case Delete:
		q.Span = d.span()
		d.flags(&q.PrevKV)
	case Txn:
		if level > MaxTxnDepth {
			d.fail(ErrTxnTooLarge)
		}
		q.Compares = list[Compare](d.entryCount())
		for i := range q.Compares {
			d.compare(&q.Compares[i])
		}
		q.Success = d.branch(level + 1)
		q.Failure = d.branch(level + 1)
	default:
		d.fail(ErrMalformed)
	}
}

func (d *decoder) branch(level int) []Request {
	branch := list[Request](d.entryCount())
	for i := range branch {
		d.request(&branch[i], level)
	}
	return branch
}

func (c *Compare) append(b []byte, extended bool) []byte {
	b = append(appendSpan(b, c.Span), byte(c.Target), byte(c.Relation))
	if extended && !c.Single() {
		b = appendBytes(appendInt(b, c.Checked.Revision), c.Checked.Below)
	}
	if c.Target == TargetValue {
		return appendBytes(b, c.Value)
	}
	return appendInt(b, c.Number)
}

func (d *decoder) compare(c *Compare) {
	c.Span = d.span()
	c.Target = Target(d.byte())
	c.Relation = Relation(d.byte())
	if d.extended && !c.Single() {
		c.Checked = Checked{Revision: d.int(), Below: d.bytes()}
	}

	if c.Target == TargetValue {
		c.Value = d.bytes()
	} else {
		c.Number = d.int()
	}
}
