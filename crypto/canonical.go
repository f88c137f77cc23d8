package crypto

import (
	"encoding/binary"
	"errors"
	"fmt"
)

// AppendU16 appends v in big-endian order.
func AppendU16(b []byte, v uint16) []byte { return binary.BigEndian.AppendUint16(b, v) }

// AppendU32 appends v in big-endian order.
func AppendU32(b []byte, v uint32) []byte { return binary.BigEndian.AppendUint32(b, v) }

// AppendU64 appends v in big-endian order.
func AppendU64(b []byte, v uint64) []byte { return binary.BigEndian.AppendUint64(b, v) }

// AppendBytes appends the length of v as a u32, followed by v.
func AppendBytes(b, v []byte) []byte {
	return append(AppendU32(b, uint32(len(v))), v...)
}

// AppendString appends the length of s as a u32, followed by s.
func AppendString(b []byte, s string) []byte {
	return append(AppendU32(b, uint32(len(s))), s...)
}

// ErrShort means that the input ended in the middle of a value.
var ErrShort = errors.New("canonical encoding is truncated")

// Reader decodes the canonical encoding. It remembers the first error, after which all reads return zero
// values, so a caller can read every field and then check Done once.
type Reader struct {
	b   []byte
	err error
}

// NewReader returns a Reader for b. It does not copy b.
func NewReader(b []byte) Reader { return Reader{b: b} }

// take returns the next n bytes, or nil if there are fewer.
func (r *Reader) take(n uint64) []byte {
	if r.err != nil || uint64(len(r.b)) < n {
		r.short(n)
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// short records that fewer than n bytes are left. It is a separate function so that the formatting code does
// not slow down take.
//
//go:noinline
func (r *Reader) short(n uint64) {
	if r.err == nil {
		r.err = fmt.Errorf("%w: %d bytes remain, but %d are needed", ErrShort, len(r.b), n)
	}
}

// U8 reads one byte.
func (r *Reader) U8() uint8 {
	if v := r.take(1); v != nil {
		return v[0]
	}
	return 0
}

// U16 reads a u16.
func (r *Reader) U16() uint16 {
	if v := r.take(2); v != nil {
		return binary.BigEndian.Uint16(v)
	}
	return 0
}

// U32 reads a u32.
func (r *Reader) U32() uint32 {
	if v := r.take(4); v != nil {
		return binary.BigEndian.Uint32(v)
	}
	return 0
}

// U64 reads a u64.
func (r *Reader) U64() uint64 {
	if v := r.take(8); v != nil {
		return binary.BigEndian.Uint64(v)
	}
	return 0
}

// Bytes reads a u32 length followed by that many bytes. The result aliases the input.
func (r *Reader) Bytes() []byte { return r.take(uint64(r.U32())) }

// Digest reads 32 bytes.
func (r *Reader) Digest() (d Digest) {
	copy(d[:], r.take(uint64(len(d))))
	return d
}

// Len returns the number of remaining bytes.
func (r *Reader) Len() int { return len(r.b) }

// Err returns the first error, or nil if there has been none.
func (r *Reader) Err() error { return r.err }

// Done returns the first error. If there has been none, it returns an error if any input is left over.
func (r *Reader) Done() error {
	if r.err == nil && len(r.b) > 0 {
		return fmt.Errorf("canonical encoding has %d trailing bytes", len(r.b))
	}
	return r.err
}
