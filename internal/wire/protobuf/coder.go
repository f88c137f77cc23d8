package protobuf

import (
	"encoding/binary"
	"fmt"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// A Coder encodes or decodes one message. A single function describes the message for both directions, by
// passing each field to the Coder in field number order:
//
//	func ref(c *Coder, r *Ref) {
//		Int(c, 1, &r.Number)
//		c.Array(2, "digest", r.Digest[:])
//	}
//
// Encoding does not modify the message. Field names are used only in error messages.
type Coder struct {
	// b is the output so far when encoding, and the input when decoding.
	b        []byte
	decoding bool
	// err is the first decoding error.
	err error

	// spans records the part of b in which the fields with each number occur, so that a description does not have
	// to scan all of b for every field. Field numbers that are equal modulo len(spans) share an element.
	spans [16]struct{ from, to uint32 }
}

var coders = sync.Pool{New: func() any { return new(Coder) }}

// Append appends the encoding of m to b.
func Append[M any](b []byte, m M, describe func(*Coder, M)) []byte {
	c := coders.Get().(*Coder)
	defer coders.Put(c)

	*c = Coder{b: b}
	describe(c, m)
	b = c.b
	c.b = nil // The pool must not keep the buffer alive.
	return b
}

// Decode decodes b into m, which must point to a zero value. Byte slices in the decoded message alias b.
func Decode[M any](b []byte, m M, describe func(*Coder, M)) error {
	c := coders.Get().(*Coder)
	defer coders.Put(c)

	*c = Decoder(b)
	describe(c, m)
	c.b = nil // The pool must not keep the buffer alive.
	return c.err
}

// Decoder returns a Coder that decodes b, for calling a description directly. Unlike Decode, this lets the
// message stay on the stack.
func Decoder(b []byte) Coder {
	c := Coder{b: b, decoding: true}
	f := Read(b)
	for from := 0; f.Next(); from = f.pos {
		s := &c.spans[(f.Key>>3)%len(c.spans)]
		if s.to == 0 {
			s.from = uint32(from)
		}
		s.to = uint32(f.pos)
	}
	c.err = f.Err
	return c
}

// Err returns the first decoding error.
func (c *Coder) Err() error { return c.err }

// Decoding reports whether c is decoding rather than encoding.
func (c *Coder) Decoding() bool { return c.decoding }

// LimitError reports that a count, such as the length of a list, exceeds its limit.
type LimitError struct{ text string }

// Error implements error.
func (e *LimitError) Error() string { return e.text }

// Limit makes decoding fail with a LimitError if n, typically the length of a list, exceeds most.
func (c *Coder) Limit(name string, n, most int) {
	if c.decoding && n > most {
		c.fail(&LimitError{fmt.Sprintf("%s: %d exceeds the limit of %d", name, n, most)})
	}
}

// Check makes decoding fail with the formatted error unless ok is true.
func (c *Coder) Check(ok bool, format string, args ...any) {
	if !ok && c.decoding {
		c.fail(fmt.Errorf(format, args...))
	}
}

func (c *Coder) fail(err error) {
	if c.err == nil {
		c.err = err
	}
}

// each calls do for each occurrence of a field.
func (c *Coder) each(num, wireType int, do func(num uint64, data []byte)) {
	s := c.spans[num%len(c.spans)]
	f := Read(c.b[s.from:s.to])
	for f.Next() {
		if f.Key == num<<3|wireType {
			do(f.Num, f.Data())
		}
	}
}

// last returns the value of the last occurrence of a field, which is the one that counts in protobuf. It
// returns zero values if the field is absent.
func (c *Coder) last(num, wireType int) (v uint64, data []byte) {
	c.each(num, wireType, func(n uint64, d []byte) {
		v = n
		data = d
	})
	return v, data
}

// Int describes a 64-bit integer or a uint32.
func Int[T ~uint32 | ~uint64 | ~int64](c *Coder, num int, v *T) {
	if !c.decoding {
		c.b = AppendVarint(c.b, num, uint64(*v))
		return
	}
	n, _ := c.last(num, Varint)
	*v = T(n)
}

// Int32 describes a uint32 or an enum.
func Int32[T ~int | ~int32](c *Coder, num int, v *T) {
	n := uint64(*v)
	Int(c, num, &n)
	if c.decoding {
		*v = T(uint32(n))
	}
}

// Range describes a uint32 or an enum that must be between least and most, inclusive.
func Range[T ~int | ~int32 | ~uint8 | ~uint16](c *Coder, num int, name string, v *T, least, most T) {
	n := uint64(*v)
	Int(c, num, &n)
	if !c.decoding {
		return
	}

	// Like generated code, this ignores the upper bits of a 32-bit field.
	n = uint64(uint32(n))
	if n < uint64(least) || n > uint64(most) {
		c.fail(fmt.Errorf("%s is %d, but must be between %d and %d", name, n, least, most))
	}
	*v = T(n)
}

// Bool describes a bool.
func (c *Coder) Bool(num int, v *bool) {
	if !c.decoding {
		c.b = AppendBool(c.b, num, *v)
		return
	}
	n, _ := c.last(num, Varint)
	*v = n != 0
}

// Fixed64 describes a fixed64.
func (c *Coder) Fixed64(num int, v *uint64) {
	if !c.decoding {
		c.b = AppendFixed64(c.b, num, *v)
		return
	}
	*v, _ = c.last(num, Fixed64)
}

// Bytes describes a bytes field. As in proto3, an empty field means the same as an absent one: both decode to nil.
func (c *Coder) Bytes(num int, v *[]byte) {
	if !c.decoding {
		c.b = AppendBytes(c.b, num, *v)
		return
	}
	_, *v = c.last(num, Bytes)
	if len(*v) == 0 {
		*v = nil
	}
}

// String describes a string.
func (c *Coder) String(num int, name string, v *string) {
	if !c.decoding {
		c.b = AppendBytes(c.b, num, *v)
		return
	}
	c.each(num, Bytes, func(_ uint64, data []byte) {
		if !utf8.Valid(data) {
			c.fail(fmt.Errorf("%s is not valid UTF-8", name))
		}
		*v = string(data)
	})
}

// Array describes a bytes field that must have exactly len(v) bytes.
func (c *Coder) Array(num int, name string, v []byte) {
	if !c.decoding {
		c.b = AppendBytes(c.b, num, v)
		return
	}
	_, data := c.last(num, Bytes)
	c.copyExactly(name, v, data)
}

func (c *Coder) copyExactly(name string, to, from []byte) {
	if len(from) != len(to) {
		c.fail(fmt.Errorf("%s has %d bytes, but must have %d", name, len(from), len(to)))
	}
	copy(to, from)
}

// Raw describes a list element that is a fixed-length byte string rather than a message. See Messages.
func (c *Coder) Raw(name string, v []byte) {
	if c.decoding {
		c.err = nil // Decoder tried to parse the bytes as fields, which may have failed
		c.copyExactly(name, v, c.b)
	} else {
		c.b = append(c.b, v...)
	}
}

// Found reports whether the input contains a non-empty bytes field with the given number. It always
// reports true when encoding.
func (c *Coder) Found(num int) bool {
	if !c.decoding {
		return true
	}
	_, data := c.last(num, Bytes)
	return len(data) > 0
}

// Present reports whether the input contains a bytes or message field with the given number, even an empty one.
func (c *Coder) Present(num int) bool {
	_, data := c.last(num, Bytes)
	return data != nil
}

// Has is like Found for an optional field: when encoding, it reports false if *v is zero, so that the field is
// omitted.
func Has[T comparable](c *Coder, num int, v *T) bool {
	return c.Found(num) && (c.decoding || *v != *new(T))
}

// HasMessage is like Has, but for an embedded message. The occurrences of a message are merged, so the field is present
// if any occurrence is non-empty, not only if the last one is.
func HasMessage[T comparable](c *Coder, num int, m *T) (found bool) {
	if !c.decoding {
		return *m != *new(T)
	}
	c.each(num, Bytes, func(_ uint64, data []byte) { found = found || len(data) > 0 })
	return found
}

// Message describes an embedded message. Encoding never omits it.
func Message[T any](c *Coder, num int, name string, m *T, describe func(*Coder, *T)) {
	if !c.decoding {
		var start int
		c.b, start = Begin(c.b, num)
		describe(c, m)
		c.b = End(c.b, start, 0)
		return
	}

	var all []byte
	c.each(num, Bytes, func(_ uint64, data []byte) { all = c.merge(all, data) })
	c.failIn(name, Decode(all, m, describe))
}

// merge appends another occurrence of an embedded message to the earlier ones. Decoding the concatenation
// merges them, as protobuf requires.
func (c *Coder) merge(all, data []byte) []byte {
	f := Read(data)
	for f.Next() { // each occurrence must be valid on its own
	}
	c.fail(f.Err)

	if all == nil {
		return data // data has no spare capacity, so a later append copies it
	}
	return append(all, data...)
}

// failIn records the error, if any, from decoding the embedded message with the given name.
func (c *Coder) failIn(name string, err error) {
	if err != nil {
		c.fail(fmt.Errorf("%s: %w", name, err))
	}
}

// Messages describes a list of messages, or of elements that Raw describes. Decoding fails if there are more
// than most of them.
func Messages[T any](c *Coder, num int, name string, list *[]T, most int, describe func(*Coder, *T)) {
	if !c.decoding {
		for i := range *list {
			Message(c, num, name, &(*list)[i], describe)
		}
		return
	}

	// Counting first keeps a list that is too long from being allocated.
	n := 0
	c.each(num, Bytes, func(uint64, []byte) { n++ })
	c.Limit(name, n, most)
	if c.err != nil || n == 0 {
		return
	}

	*list = make([]T, n)
	i := 0
	c.each(num, Bytes, func(_ uint64, data []byte) {
		if c.err != nil {
			return
		}
		if err := Decode(data, &(*list)[i], describe); err != nil {
			c.failIn(fmt.Sprintf("%s[%d]", name, i), err)
		}
		i++
	})
}

// OneOf describes a oneof that holds either bytes, in field num, or a message, in field other. isMessage says
// which of the two is set.
func OneOf[T any](
	c *Coder, num int, v *[]byte, other int, name string, m *T, isMessage *bool, describe func(*Coder, *T),
) {
	switch {
	case !c.decoding && *isMessage:
		Message(c, other, name, m, describe)
		return
	case !c.decoding:
		c.b = AppendLength(c.b, num, len(*v))
		c.b = append(c.b, *v...)
		return
	}

	var all []byte
	f := Read(c.b)
	for f.Next() {
		switch f.Key { // the last occurrence wins
		case num<<3 | Bytes:
			*v = f.Data()
			*isMessage = false
			all = nil
		case other<<3 | Bytes:
			*v = nil
			*isMessage = true
			all = c.merge(all, f.Data())
		}
	}
	c.fail(f.Err)

	if *isMessage {
		c.failIn(name, Decode(all, m, describe))
	}
}

// Numbers describes a list of uint32 varints or fixed64 values, depending on wireType. Decoding fails if there
// are more than most of them.
func Numbers[T uint32 | uint64](c *Coder, num, wireType int, name string, list *[]T, most int) {
	if !c.decoding {
		c.b = appendPacked(c.b, num, wireType, *list)
		return
	}

	n := 0
	f := Read(c.b)
	for f.Next() {
		single := f.Key == num<<3|wireType
		packed := f.Key == num<<3|Bytes
		if !single && !packed {
			continue
		}

		// Numbers beyond the limit are counted for the error, but take no memory.
		f.numbers(wireType, func(v uint64) {
			n++
			if n <= most {
				*list = append(*list, T(v))
			}
		})
	}

	c.fail(f.Err)
	c.Limit(name, n, most)
}

// appendPacked appends a list of numbers as one field, unless the list is empty.
func appendPacked[T uint32 | uint64](b []byte, num, wireType int, list []T) []byte {
	if len(list) == 0 {
		return b
	}

	b, start := Begin(b, num)
	for _, v := range list {
		if wireType == Varint {
			b = protowire.AppendVarint(b, uint64(v))
		} else {
			b = binary.LittleEndian.AppendUint64(b, uint64(v))
		}
	}
	return End(b, start, 0)
}
