package wire

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/pbft-go/pbft/internal/base/escape"
	"github.com/pbft-go/pbft/internal/protocol"
)

// jsonReader decodes one JSON object into a message. It follows the message's descriptor and stops at the first token
// that does not match. Since no message contains itself, the input cannot cause deep recursion.
type jsonReader struct {
	src []byte
	dec *json.Decoder

	body   *Body
	values int // values counts the values that have been read within an object in the field "data".
}

func newJSONReader(src []byte) *jsonReader {
	src = bytes.TrimPrefix(src, byteOrderMark)
	r := &jsonReader{src: src, dec: json.NewDecoder(bytes.NewReader(src))}
	r.dec.UseNumber() // This preserves each number as it was written.
	return r
}

// read decodes the whole body.
func (r *jsonReader) read(m protoreflect.Message) error {
	if problem := notText(r.src); problem != "" {
		return refuse("", "%s", problem)
	}

	t, err := r.token("")
	if err != nil {
		return err
	}
	if err := r.message("", t, m); err != nil {
		return err
	}

	if _, err := r.dec.Token(); !errors.Is(err, io.EOF) {
		return refuse("", "unexpected data after the JSON object")
	}
	return nil
}

func refuse(path, format string, args ...any) error {
	return &FieldError{Field: path, Description: fmt.Sprintf(format, args...)}
}

// token reads the next token, which belongs to the field at path.
func (r *jsonReader) token(path string) (json.Token, error) {
	start := r.dec.InputOffset()
	t, err := r.dec.Token()
	switch {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, refuse(path, "the JSON ends early, after %d bytes", len(r.src))
	case err != nil:
		return nil, refuse(path, "malformed JSON after byte %d", start)
	}
	if _, isString := t.(string); !isString {
		return t, nil
	}

	// The decoder silently replaces invalid Unicode with U+FFFD, so check the raw bytes.
	raw := r.src[start:r.dec.InputOffset()]
	if !utf8.Valid(raw) {
		return nil, refuse(path, "invalid UTF-8")
	}
	if hasLoneSurrogate(raw) {
		return nil, refuse(path, "a \\u escape is an unpaired surrogate")
	}
	return t, nil
}

// These are the lengths of a Unicode escape, and of the part that every escape has.
const (
	escapeLen       = len(`\u0000`)
	escapePrefixLen = len(`\u`)
)

// hasLoneSurrogate reports whether a well-formed JSON string has a \u escape that is half
// of a surrogate pair.
func hasLoneSurrogate(raw []byte) bool {
	for {
		i := bytes.IndexByte(raw, '\\')
		if i < 0 {
			return false
		}

		raw = raw[i:]
		first := escapedUnit(raw)
		switch {
		case !utf16.IsSurrogate(first):
			raw = raw[escapePrefixLen:] // Any hex digits that follow cannot start another escape.
		case utf16.DecodeRune(first, escapedUnit(raw[escapeLen:])) == utf8.RuneError:
			return true
		default:
			raw = raw[2*escapeLen:]
		}
	}
}

// escapedUnit returns the code unit of a \u escape at the start of raw, or 0.
func escapedUnit(raw []byte) rune {
	if len(raw) < escapeLen || raw[0] != '\\' || raw[1] != 'u' {
		return 0
	}
	u, err := strconv.ParseUint(string(raw[escapePrefixLen:escapeLen]), 16, 16)
	if err != nil {
		return 0
	}
	return rune(u)
}

// message decodes the object that starts with t into m.
func (r *jsonReader) message(path string, t json.Token, m protoreflect.Message) error {
	if t != json.Delim('{') {
		return refuse(path, "must be an object, got %s", describe(t))
	}

	seen := make(map[protoreflect.FieldNumber]bool)
	for {
		t, err := r.token(path)
		if err != nil {
			return err
		}
		if t == json.Delim('}') {
			return nil
		}

		name := t.(string) // The decoder returns only strings as keys.
		fd := fieldNamed(m.Descriptor().Fields(), name)
		at := joinPath(path, clip(plainName(name)))
		if fd == nil {
			return refuse(at, "unknown field; the valid fields are %s", names(m.Descriptor().Fields()))
		}

		// Fields are compared by number, because each may be spelt in two ways.
		if seen[fd.Number()] {
			return refuse(at, "given twice")
		}
		seen[fd.Number()] = true

		if err := r.field(at, fd, m); err != nil {
			return err
		}
	}
}

// fieldNamed looks up a field by its name in the proto file, or by its protojson name
// (replyUrl for reply_url).
func fieldNamed(fds protoreflect.FieldDescriptors, name string) protoreflect.FieldDescriptor {
	if fd := fds.ByName(protoreflect.Name(name)); fd != nil {
		return fd
	}
	return fds.ByJSONName(name)
}

// checkOneof returns an error if fd belongs to a oneof that already has a member set.
func checkOneof(path string, fd protoreflect.FieldDescriptor, m protoreflect.Message) error {
	one := fd.ContainingOneof()
	if one == nil {
		return nil
	}
	if other := m.WhichOneof(one); other != nil {
		return refuse(path, "cannot be combined with %s", other.Name())
	}
	return nil
}

// field decodes the value of fd into m. A JSON null means that the field is absent.
func (r *jsonReader) field(path string, fd protoreflect.FieldDescriptor, m protoreflect.Message) error {
	t, err := r.token(path)
	if err != nil || t == nil {
		return err
	}

	if err := checkOneof(path, fd, m); err != nil {
		return err
	}
	if fd.IsList() {
		return r.list(path, t, fd, m)
	}
	if _, isString := t.(string); !isString && r.body.TakesObject && path == "data" {
		return r.objectAsText(path, t, fd, m)
	}

	v, err := r.value(path, t, fd, m.NewField(fd))
	if err != nil {
		return err
	}
	m.Set(fd, v)
	return nil
}

// list decodes the list that starts with t into the field fd of m.
func (r *jsonReader) list(path string, t json.Token, fd protoreflect.FieldDescriptor, m protoreflect.Message) error {
	if t != json.Delim('[') {
		return refuse(path, "must be a list, got %s", describe(t))
	}

	list := m.Mutable(fd).List()
	for {
		at := fmt.Sprintf("%s[%d]", path, list.Len())
		t, err := r.token(at)
		if err != nil {
			return err
		}
		if t == json.Delim(']') {
			return nil
		}

		if most := maxElements(fd); list.Len() >= most {
			return refuse(path, "the list must have at most %d elements", most)
		}
		v, err := r.value(at, t, fd, list.NewElement())
		if err != nil {
			return err
		}
		list.Append(v)
	}
}

// maxElements returns the maximum length of the list fd. An element that takes two bytes in JSON may take a hundred in
// memory, so limiting the size of the input is not enough.
func maxElements(fd protoreflect.FieldDescriptor) int {
	switch {
	case fd.FullName() == "pbft.v1.Receipt.signatures":
		return protocol.MaxReplicas
	case fd.Message() == nil:
		return MaxItems
	}
	return maxMessagesInList
}

// maxMessagesInList can be generous, because the longest list is a page of the history, which replicas never decode.
const maxMessagesInList = 1 << 20

// value decodes one value of fd from t and, if the value is an object, from the tokens that follow. blank is a new,
// empty value of the field's type.
func (r *jsonReader) value(
	path string, t json.Token, fd protoreflect.FieldDescriptor, blank protoreflect.Value,
) (protoreflect.Value, error) {
	if fd.Message() != nil {
		return blank, r.message(path, t, blank.Message())
	}

	v, problem := parseScalar(t, fd)
	if problem != "" {
		return v, refuse(path, "%s", problem)
	}
	return v, nil
}

// plainName returns a field name that is safe to repeat in an error. It quotes a name that has special characters.
func plainName(name string) string {
	if quoted := strconv.Quote(name); quoted[1:len(quoted)-1] != name {
		return quoted
	}
	return name
}

func joinPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "." + name
}

// names lists the names of a message's fields or an enum's values, for use in an error.
func names[D protoreflect.Descriptor](all interface {
	Len() int
	Get(i int) D
}) string {
	list := make([]string, all.Len())
	for i := range list {
		list[i] = string(all.Get(i).Name())
	}
	return cmp.Or(strings.Join(list, ", "), "none")
}

// describe returns a description of a token for use in an error.
func describe(t json.Token) string {
	switch t := t.(type) {
	case nil:
		return "null"
	case bool:
		return fmt.Sprint(t)
	case json.Number:
		return "number " + clip(t.String())
	case string:
		return "string " + clip(fmt.Sprintf("%q", t))
	case json.Delim:
		if t == '[' {
			return "a list"
		}
		return "an object"
	}
	return "a value"
}

// maxQuoted is the length to which input is shortened in an error.
const maxQuoted = 64

// clip shortens a piece of input that is quoted in an error.
func clip(s string) string { return escape.Clip(s, maxQuoted) }
