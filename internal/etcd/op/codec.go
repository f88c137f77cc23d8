package op

import "encoding/binary"

// Version is the first byte of every operation and result.
const Version = 1

// ExtendedBit is set in the encoded kind of an extended operation.
const ExtendedBit = 0x80

// longBits are set in the encoded kind of a long read.
const longBits = ExtendedBit | 0x40

func appendInt(b []byte, v int64) []byte { return binary.AppendVarint(b, v) }

func appendCount(b []byte, n int) []byte { return binary.AppendUvarint(b, uint64(n)) }

func appendBytes(b, v []byte) []byte { return append(appendCount(b, len(v)), v...) }

func appendSpan(b []byte, s Span) []byte { return appendBytes(appendBytes(b, s.Key), s.End) }

func appendPosition(b []byte, p Position) []byte {
	return appendCount(appendInt(b, p.Revision), int(p.Index))
}

// appendFlags appends one byte, in which bit i is flags[i].
func appendFlags(b []byte, flags ...bool) []byte {
	var bits byte
	for i, set := range flags {
		if set {
			bits |= 1 << i
		}
	}
	return append(b, bits)
}

// A decoder accepts only what the encoder would write. After the first error, all its methods return zero values.
type decoder struct {
	b   []byte
	err Error
	// entries is the number of comparisons, requests or responses in the transactions that have been read so far.
	entries  int
	extended bool
}

func (d *decoder) fail(err Error) {
	if d.err == OK {
		d.b = nil
		d.err = err
	}
}

// finish returns the first error. Bytes that are left over are an error too.
func (d *decoder) finish() Error {
	if len(d.b) > 0 {
		d.fail(ErrMalformed)
	}
	return d.err
}

func (d *decoder) byte() byte {
	if len(d.b) == 0 {
		d.fail(ErrMalformed)
		return 0
	}
	v := d.b[0]
	d.b = d.b[1:]
	return v
}

func (d *decoder) uint() uint64 {
	v, n := binary.Uvarint(d.b)
	if n <= 0 || (n > 1 && d.b[n-1] == 0) {
		d.fail(ErrMalformed)
		return 0
	}
	d.b = d.b[n:]
	return v
}

func (d *decoder) int() int64 {
	v := d.uint()
	return int64(v>>1) ^ -int64(v&1)
}

// count reads the length of a list whose elements take up at least size bytes each.
func (d *decoder) count(size int) int {
	n := d.uint()
	if n > uint64(len(d.b)/size) {
		d.fail(ErrMalformed)
		return 0
	}
	return int(n)
}

// entryCount reads the length of a list in a transaction.
func (d *decoder) entryCount() int {
	n := d.count(1)
	d.entries += n
	if d.entries > MaxExtendedEntries || (d.entries > MaxTxnEntries && !d.extended) {
		d.fail(ErrTxnTooLarge)
		return 0
	}
	return n
}

func (d *decoder) bytes() []byte {
	n := d.count(1)
	if n == 0 {
		return nil
	}
	v := d.b[:n:n]
	d.b = d.b[n:]
	return v
}

func (d *decoder) span() Span { return Span{Key: d.bytes(), End: d.bytes()} }

func (d *decoder) position() Position {
	revision := d.int()
	index := d.uint()
	if index > 0xffff {
		d.fail(ErrMalformed)
	}
	return Position{Revision: revision, Index: uint16(index)}
}

func (d *decoder) flags(flags ...*bool) {
	bits := d.byte()
	if bits>>len(flags) != 0 {
		d.fail(ErrMalformed)
	}
	for i, flag := range flags {
		*flag = bits>>i&1 == 1
	}
}

// list returns a slice of n elements, which is nil if n is 0.
func list[T any](n int) []T {
	if n == 0 {
		return nil
	}
	return make([]T, n)
}
