package protobuf

import (
	"encoding/binary"
	"fmt"
	"sync"
	"unicode/utf8"

	"google.golang.org/protobuf/encoding/protowire"
)

// Coder encodes or decodes one message. A function that passes each field to it, in the
// order of their numbers, describes the message for both directions:
//
//	func ref(c *protobuf.Coder, r *Ref) {
//		protobuf.Int(c, 1, &r.Number)
//		c.Array(2, "digest", r.Digest[:])
//	}
//
// Encoding only reads the message. Names of fields are for errors.
type Coder struct {
	b        []byte // encoded so far, or to be decoded
	decoding bool
	err      error // the first one of decoding

	// Where in b the fields of each number begin and end, so that a description does not read all of b for each
	// field. Numbers that are equal modulo the length share an element.
	spans [16]struct{ from, to uint32 }
}

var coders = sync.Pool{New: func() any { return new(Coder) }}

// Append appends the encoding of m to b.
func Append[M any](b []byte, m M, describe func(*Coder, M)) []byte {
	c := coders.Get().(*Coder)
	defer coders.Put(c)
	*c = Coder{b: b}
	describe(c, m)
	b, c.b = c.b, nil
	return b
}

// Decode decodes b into m, which must be zero. Byte slices of m alias b.
func Decode[M any](b []byte, m M, describe func(*Coder, M)) error {
	c := coders.Get().(*Coder)
	defer coders.Put(c)
	*c = Decoder(b)
	describe(c, m)
	c.b = nil
	return c.err
}

// Decoder returns a Coder to call a description directly. Unlike Decode, this leaves the
// message on the stack.
func Decoder(b []byte) Coder {
	c, f := Coder{b: b, decoding: true}, Read(b)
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

// Err returns the first error of decoding.
func (c *Coder) Err() error { return c.err }

// Decoding reports whether the Coder decodes.
func (c *Coder) Decoding() bool { return c.decoding }

// LimitError is the error of a list whose length is not allowed.
type LimitError struct{ text string }

// Error implements error.
func (e *LimitError) Error() string { return e.text }

// Limit fails decoding with a LimitError if n, such as the length of a list, is above most.
func (c *Coder) Limit(name string, n, most int) {
	if c.decoding && n > most {
		c.fail(&LimitError{fmt.Sprintf("%s: %d, the most allowed is %d", name, n, most)})
	}
}

// Check fails decoding unless ok is true.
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

// last returns the last occurrence of a field, which counts, or zero values.
func (c *Coder) last(num, wireType int) (v uint64, data []byte) {
	c.each(num, wireType, func(n uint64, d []byte) { v, data = n, d })
	return v, data
}

// Int describes an integer of 64 bits, or a uint32.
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
	if Int(c, num, &n); c.decoding {
		*v = T(uint32(n))
	}
}

// Range describes a uint32 or an enum that must be between least and most.
func Range[T ~int | ~int32 | ~uint8 | ~uint16](c *Coder, num int, name string, v *T, least, most T) {
	n := uint64(*v)
	if Int(c, num, &n); !c.decoding {
		return
	}
	if n = uint64(uint32(n)); n < uint64(least) || n > uint64(most) {
		c.fail(fmt.Errorf("%s %d, allowed are %d to %d", name, n, least, most))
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
			c.fail(fmt.Errorf("%s is no valid UTF-8", name))
		}
		*v = string(data)
	})
}

// Array describes bytes of a fixed length.
func (c *Coder) Array(num int, name string, v []byte) {
	if !c.decoding {
		c.b = AppendBytes(c.b, num, v)
		return
	}
	_, data := c.last(num, Bytes)
	c.copy(name, v, data)
}

func (c *Coder) copy(name string, to, from []byte) {
	if len(from) != len(to) {
		c.fail(fmt.Errorf("%s of %d bytes, need %d", name, len(from), len(to)))
	}
	copy(to, from)
}

// Raw describes an element of a list that is bytes of a fixed length instead of a message.
func (c *Coder) Raw(name string, v []byte) {
	if c.decoding {
		c.err = nil // Decoder has read the bytes as fields
		c.copy(name, v, c.b)
	} else {
		c.b = append(c.b, v...)
	}
}

// Found reports whether a field of bytes or a message was found to decode, and is not
// empty. It is true when encoding.
func (c *Coder) Found(num int) bool {
	if !c.decoding {
		return true
	}
	_, data := c.last(num, Bytes)
	return len(data) > 0
}

// Present reports whether a field of bytes or a message was found to decode, even an empty one.
func (c *Coder) Present(num int) bool {
	_, data := c.last(num, Bytes)
	return data != nil
}

// Has is Found for an optional field, which is not encoded if it is zero.
func Has[T comparable](c *Coder, num int, v *T) bool {
	return c.Found(num) && (c.decoding || *v != *new(T))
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
	c.in(name, Decode(all, m, describe))
}

// merge appends a repeated message to those before it, because decoding them together
// merges them.
func (c *Coder) merge(all, data []byte) []byte {
	f := Read(data)
	for f.Next() { // each must be valid on its own
	}
	c.fail(f.Err)
	if all == nil {
		return data // without spare capacity, so that append copies it
	}
	return append(all, data...)
}

func (c *Coder) in(name string, err error) {
	if err != nil {
		c.fail(fmt.Errorf("%s: %w", name, err))
	}
}

// Messages describes a list of at most most messages, or of elements that Raw describes.
func Messages[T any](c *Coder, num int, name string, list *[]T, most int, describe func(*Coder, *T)) {
	if !c.decoding {
		for i := range *list {
			Message(c, num, name, &(*list)[i], describe)
		}
		return
	}
	n := 0
	c.each(num, Bytes, func(uint64, []byte) { n++ })
	if c.Limit(name, n, most); c.err != nil || n == 0 {
		return
	}
	*list = make([]T, n)
	i := 0
	c.each(num, Bytes, func(_ uint64, data []byte) {
		if c.err != nil {
			return
		}
		if err := Decode(data, &(*list)[i], describe); err != nil {
			c.in(fmt.Sprintf("%s[%d]", name, i), err)
		}
		i++
	})
}

// OneOf describes a oneof of bytes and a message. isMessage tells which of the two is set.
func OneOf[T any](
	c *Coder, num int, v *[]byte, other int, name string, m *T, isMessage *bool, describe func(*Coder, *T),
) {
	switch {
	case !c.decoding && *isMessage:
		Message(c, other, name, m, describe)
		return
	case !c.decoding:
		c.b = append(AppendLength(c.b, num, len(*v)), *v...)
		return
	}
	var all []byte
	f := Read(c.b)
	for f.Next() {
		switch f.Key { // the last one counts
		case num<<3 | Bytes:
			*v, *isMessage, all = f.Data(), false, nil
		case other<<3 | Bytes:
			*v, *isMessage, all = nil, true, c.merge(all, f.Data())
		}
	}
	if c.fail(f.Err); *isMessage {
		c.in(name, Decode(all, m, describe))
	}
}

// Numbers describes a list of at most most uint32, as varints, or fixed64.
func Numbers[T uint32 | uint64](c *Coder, num, wireType int, name string, list *[]T, most int) {
	if c.decoding {
		n, f := 0, Read(c.b)
		for f.Next() {
			if f.Key == num<<3|wireType || f.Key == num<<3|Bytes {
				f.numbers(wireType, func(v uint64) {
					if n++; n <= most {
						*list = append(*list, T(v))
					}
				})
			}
		}
		c.fail(f.Err)
		c.Limit(name, n, most)
		return
	}
	if len(*list) == 0 {
		return
	}
	var start int
	c.b, start = Begin(c.b, num)
	for _, v := range *list {
		if wireType == Varint {
			c.b = protowire.AppendVarint(c.b, uint64(v))
		} else {
			c.b = binary.LittleEndian.AppendUint64(c.b, uint64(v))
		}
	}
	c.b = End(c.b, start, 0)
}
