// Package protobuf encodes and decodes protobuf messages without generated types. Fields and the Append functions are
// for messages on the hot path. Any other message is described to a Coder by a single function, which then serves for
// both encoding and decoding.
package protobuf

import (
	"encoding/binary"
	"fmt"
	"math"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// The wire types. A field's key, which precedes its value, is its number<<3 | wire type. A known field with an
// unexpected wire type is skipped as unknown, as it is in generated code.
const (
	Varint  = 0
	Fixed64 = 1
	Bytes   = 2
)

const (
	// moreBytes is the bit that is set in every byte of a varint but the last. Smaller values take a single byte.
	moreBytes = 0x80
	// maxShortField is the highest field number whose key takes a single byte.
	maxShortField = 15
	fixed64Size   = 8
	wireTypeMask  = 1<<3 - 1
)

// Fields iterates over the fields of one message, stopping at the first error. It stores offsets rather than
// slices, to avoid write barriers.
type Fields struct {
	b    []byte
	pos  int    // offset of the end of the current field
	from int    // offset of the start of a length-delimited value
	Key  int    // key of the current field
	Num  uint64 // value of a varint or fixed64 field
	Err  error
}

// Read returns an iterator that is positioned before the first field of the message b.
func Read(b []byte) Fields { return Fields{b: b} }

// Next advances to the next field and reports whether there is one.
func (f *Fields) Next() bool {
	if f.pos == len(f.b) || f.Err != nil {
		return false
	}

	key, pos := readVarint(f.b, f.pos)
	number := key >> 3
	if pos < 0 || number < 1 || number > uint64(protowire.MaxValidNumber) {
		return f.malformed()
	}

	// Where an int has 32 bits, the highest keys would turn negative, and callers use field numbers as indexes. No such
	// field is known, so the highest number that fits can stand in for them all.
	f.Key = int(min(number, math.MaxInt>>3)<<3 | key&wireTypeMask)

	switch key & wireTypeMask {
	case Varint:
		f.Num, pos = readVarint(f.b, pos)
	case Bytes:
		f.Num, pos = readVarint(f.b, pos)
		f.from = pos
		pos = skip(f.b, pos, f.Num)
	case Fixed64:
		f.from = pos
		pos = skip(f.b, pos, fixed64Size)
		if pos >= 0 {
			f.Num = binary.LittleEndian.Uint64(f.b[f.from:])
		}
	default:
		// No known field has another wire type. An error is a negative length, which skip refuses as a huge one.
		n := protowire.ConsumeFieldValue(protowire.Number(number), protowire.Type(key&wireTypeMask), f.b[pos:])
		pos = skip(f.b, pos, uint64(n))
	}
	if pos < 0 {
		return f.malformed()
	}

	f.pos = pos
	return true
}

// readVarint decodes the varint at pos and returns the position after it, or -1 if it
// is malformed.
func readVarint(b []byte, pos int) (v uint64, end int) {
	for shift := 0; pos < len(b) && shift < 64; shift += 7 {
		c := b[pos]
		pos++
		v |= uint64(c&^moreBytes) << shift
		if c < moreBytes {
			if shift == 63 && c > 1 {
				break // The value needs more than 64 bits.
			}
			return v, pos
		}
	}
	return 0, -1
}

// skip returns the position n bytes after pos, or -1 if b is shorter.
func skip(b []byte, pos int, n uint64) int {
	if pos < 0 || n > uint64(len(b)-pos) {
		return -1
	}
	return pos + int(n)
}

// Data returns a length-delimited value. It aliases the input.
func (f *Fields) Data() []byte { return f.b[f.from:f.pos:f.pos] }

// malformed stops the iteration with an error. It is not inlined, so that the formatting code does not slow down Next.
//
//go:noinline
func (f *Fields) malformed() bool {
	f.Fail("malformed protobuf %d bytes before the end of the message", len(f.b)-f.pos)
	return false
}

// Fail stops the iteration with an error, unless there is one already.
func (f *Fields) Fail(format string, args ...any) {
	if f.Err == nil {
		f.Err = fmt.Errorf(format, args...)
	}
}

// Text returns a string value, which must be UTF-8.
func (f *Fields) Text(name string) []byte {
	if !utf8.Valid(f.Data()) {
		f.Fail("%s is not valid UTF-8", name)
	}
	return f.Data()
}

// numbers calls do for each number in the current field, which is either a single element of a list or a packed
// run of them.
func (f *Fields) numbers(wireType int, do func(uint64)) {
	if f.Key&wireTypeMask == wireType {
		do(f.Num)
		return
	}

	consume := protowire.ConsumeVarint
	if wireType == Fixed64 {
		consume = protowire.ConsumeFixed64
	}

	for b := f.Data(); len(b) > 0; {
		v, n := consume(b)
		if n < 0 {
			f.malformed()
			return
		}
		do(v)
		b = b[n:]
	}
}

// The Append functions encode one field. A zero value is omitted, as in proto3.

// AppendVarint appends an integer.
func AppendVarint(b []byte, num int, v uint64) []byte {
	if v == 0 {
		return b
	}
	return protowire.AppendVarint(appendKey(b, num, Varint), v)
}

// AppendBool appends a bool.
func AppendBool(b []byte, num int, v bool) []byte {
	if !v {
		return b
	}
	return append(appendKey(b, num, Varint), 1)
}

// AppendFixed64 appends a fixed64.
func AppendFixed64(b []byte, num int, v uint64) []byte {
	if v == 0 {
		return b
	}
	return binary.LittleEndian.AppendUint64(appendKey(b, num, Fixed64), v)
}

// AppendBytes appends bytes or a string.
func AppendBytes[T []byte | string](b []byte, num int, v T) []byte {
	if len(v) == 0 {
		return b
	}
	return append(AppendLength(b, num, len(v)), v...)
}

// AppendLength appends the key and length of a length-delimited field of n bytes, even if n is zero.
func AppendLength(b []byte, num, n int) []byte {
	return protowire.AppendVarint(appendKey(b, num, Bytes), uint64(n))
}

func appendKey(b []byte, num, wireType int) []byte {
	if num <= maxShortField {
		return append(b, byte(num<<3|wireType))
	}
	return protowire.AppendVarint(b, uint64(num<<3|wireType))
}

// Begin starts an embedded message in field num. It returns the extended buffer, and the offset to pass to End.
func Begin(b []byte, num int) (_ []byte, start int) {
	b = append(appendKey(b, num, Bytes), 0) // one byte of length, enough for a message of up to 127 bytes
	return b, len(b)
}

// End fills in the length of the message that began at offset start. absent is the number of trailing bytes
// that belong to the message but are not in b.
func End(b []byte, start, absent int) []byte {
	n := len(b) - start + absent
	if n < moreBytes {
		b[start-1] = byte(n)
		return b
	}
	return insertLength(b, start, uint64(n))
}

// insertLength writes a length that needs more than the byte that Begin reserved, and moves the message to make room.
func insertLength(b []byte, start int, n uint64) []byte {
	more := protowire.SizeVarint(n) - 1
	b = append(b, make([]byte, more)...)
	copy(b[start+more:], b[start:])
	binary.PutUvarint(b[start-1:], n)
	return b
}
