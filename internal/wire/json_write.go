package wire

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// jsonWriter builds the JSON of one message.
type jsonWriter struct {
	b   []byte
	err error // err is the first error that occurred, or nil.
}

func (w *jsonWriter) add(parts ...string) {
	for _, p := range parts {
		w.b = append(w.b, p...)
	}
}

// message appends m as an object, with its fields in the order of the proto file.
func (w *jsonWriter) message(m protoreflect.Message) {
	fds := m.Descriptor().Fields()
	comma := ""
	w.add("{")
	for i := range fds.Len() {
		fd := fds.Get(i)
		if fd.HasPresence() && !m.Has(fd) {
			continue
		}

		w.add(comma, `"`, string(fd.Name()), `":`)
		comma = ","
		w.value(fd, m.Get(fd))
	}
	w.add("}")
}

func (w *jsonWriter) value(fd protoreflect.FieldDescriptor, v protoreflect.Value) {
	switch x := v.Interface().(type) {
	case bool:
		w.b = strconv.AppendBool(w.b, x)
	case int64:
		w.b = strconv.AppendInt(w.b, x, 10)
	case uint32, uint64:
		w.b = strconv.AppendUint(w.b, v.Uint(), 10)
	case float64:
		w.float(fd, x)
	case string:
		if !utf8.ValidString(x) {
			w.fail("json: %s is not valid UTF-8", fd.FullName())
		}
		w.b = appendQuoted(w.b, x)
	case []byte:
		w.add(`"`, base64.StdEncoding.EncodeToString(x), `"`)
	case protoreflect.List:
		w.list(fd, x)
	case protoreflect.EnumNumber:
		w.enum(fd.Enum(), x)
	default:
		w.message(v.Message())
	}
}

func (w *jsonWriter) list(fd protoreflect.FieldDescriptor, list protoreflect.List) {
	w.add("[")
	for i := range list.Len() {
		if i > 0 {
			w.add(",")
		}
		w.value(fd, list.Get(i))
	}
	w.add("]")
}

// enum appends the name of an enum value, or its number if this release knows no name for it.
func (w *jsonWriter) enum(ed protoreflect.EnumDescriptor, number protoreflect.EnumNumber) {
	value := ed.Values().ByNumber(number)
	if value == nil {
		w.b = strconv.AppendInt(w.b, int64(number), 10)
		return
	}
	w.add(`"`, string(value.Name()), `"`)
}

func (w *jsonWriter) float(fd protoreflect.FieldDescriptor, f float64) {
	if math.IsNaN(f) || math.IsInf(f, 0) {
		w.fail("json: %s is %v, which JSON cannot represent", fd.FullName(), f)
	}
	w.b = AppendFloat(w.b, f)
}

// AppendFloat appends a finite number to b in JSON syntax. It avoids an exponent wherever JavaScript does, so that
// timestamps stay readable.
func AppendFloat(b []byte, f float64) []byte {
	const plainFrom, plainBelow = 1e-6, 1e21

	format := byte('f')
	if a := math.Abs(f); a != 0 && (a < plainFrom || a >= plainBelow) {
		format = 'e'
	}
	return strconv.AppendFloat(b, f, format, -1, 64)
}

func (w *jsonWriter) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

// appendQuoted appends s as a JSON string. It does not escape HTML characters, so that the string stays readable in a
// terminal.
func appendQuoted(b []byte, s string) []byte {
	var quoted bytes.Buffer
	enc := json.NewEncoder(&quoted)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(s) // Encoding a string cannot fail.
	return append(b, bytes.TrimSuffix(quoted.Bytes(), []byte{'\n'})...)
}
