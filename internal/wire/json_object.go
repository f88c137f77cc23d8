package wire

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// This file turns an object in the field "data" into the text of an operation. An idempotency key belongs to that text,
// and a repeat may reach a server of another release, so the form that docs/internals/encoding.md defines must never
// change.

// These limits bound the work for one object.
const (
	maxObjectDepth  = 16
	maxObjectValues = 20_000
)

// objectAsText reads the object that starts with t, and stores it in the string field fd of m.
func (r *jsonReader) objectAsText(
	path string, t json.Token, fd protoreflect.FieldDescriptor, m protoreflect.Message,
) error {
	if t != json.Delim('{') {
		return refuse(path, "must be a string or an object, got %s", describe(t))
	}

	text, err := r.appendObject(nil, path, 1)
	if err != nil {
		return err
	}

	m.Set(fd, protoreflect.ValueOfString(string(text)))
	r.body.TookObject = true
	return nil
}

// appendValue appends the value that starts with t, which lies within depth objects and lists.
func (r *jsonReader) appendValue(b []byte, path string, t json.Token, depth int) ([]byte, error) {
	r.values++
	if r.values > maxObjectValues {
		return nil, refuse("data", "has more than %d values; put so large an operation into a string", maxObjectValues)
	}

	switch t := t.(type) {
	case string:
		return appendFrozenString(b, t), nil
	case json.Number:
		return append(b, t...), nil
	case bool:
		return strconv.AppendBool(b, t), nil
	case nil:
		return append(b, "null"...), nil
	}

	if depth == maxObjectDepth {
		return nil, refuse("data", "is nested more than %d deep; put such an operation into a string", maxObjectDepth)
	}
	if t == json.Delim('{') {
		return r.appendObject(b, path, depth+1)
	}
	return r.appendList(b, path, depth+1)
}

// appendObject appends the object whose opening brace has just been read, with its fields sorted.
func (r *jsonReader) appendObject(b []byte, path string, depth int) ([]byte, error) {
	fields := make(map[string][]byte)
	for {
		t, err := r.token(path)
		if err != nil {
			return nil, err
		}
		if t == json.Delim('}') {
			break
		}

		name := t.(string) // The decoder returns only strings as keys.
		at := joinPath(path, plainName(clip(name)))
		if _, seen := fields[name]; seen {
			return nil, refuse(at, "given twice")
		}

		if t, err = r.token(at); err != nil {
			return nil, err
		}
		if fields[name], err = r.appendValue(nil, at, t, depth); err != nil {
			return nil, err
		}
	}

	b = append(b, '{')
	for i, name := range slices.Sorted(maps.Keys(fields)) {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendFrozenString(b, name), ':')
		b = append(b, fields[name]...)
	}
	return append(b, '}'), nil
}

// appendList appends the list whose opening bracket has just been read.
func (r *jsonReader) appendList(b []byte, path string, depth int) ([]byte, error) {
	b = append(b, '[')
	for i := 0; ; i++ {
		at := fmt.Sprintf("%s[%d]", path, i)
		t, err := r.token(at)
		if err != nil {
			return nil, err
		}
		if t == json.Delim(']') {
			return append(b, ']'), nil
		}

		if i > 0 {
			b = append(b, ',')
		}
		if b, err = r.appendValue(b, at, t, depth); err != nil {
			return nil, err
		}
	}
}

// shortEscapes holds the letter that follows the backslash, for each character that has one.
var shortEscapes = [256]byte{'"': '"', '\\': '\\', '\b': 'b', '\f': 'f', '\n': 'n', '\r': 'r', '\t': 't'}

// appendFrozenString appends a string with only the escapes that JSON requires. Unlike appendQuoted, it does not depend
// on the release of Go.
func appendFrozenString(b []byte, s string) []byte {
	b = append(b, '"')
	for _, c := range []byte(s) {
		switch {
		case shortEscapes[c] != 0:
			b = append(b, '\\', shortEscapes[c])
		case c < ' ':
			b = fmt.Appendf(b, `\u%04x`, c)
		default:
			b = append(b, c)
		}
	}
	return append(b, '"')
}
