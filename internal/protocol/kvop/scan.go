package kvop

import (
	"bytes"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"unicode/utf16"
	"unicode/utf8"
)

// A scanner reads the parts of JSON that operations use. It takes time in proportion to its input, and never recurses.
type scanner struct {
	in []byte
	at int // at is the offset of the next byte.
}

// newScanner returns a scanner that has skipped any byte order mark, which some editors put at the start of a file.
func newScanner(in []byte) scanner {
	s := scanner{in: in}
	s.takeHere("\ufeff")
	return s
}

func (s *scanner) expected(what string) error {
	return fmt.Errorf("expected %s at offset %d of the JSON", what, s.at)
}

func (s *scanner) skipSpace() {
	for ; s.at < len(s.in); s.at++ {
		if c := s.in[s.at]; c != ' ' && c != '\t' && c != '\n' && c != '\r' {
			return
		}
	}
}

// sees reports whether a token comes next.
func (s *scanner) sees(token string) bool {
	rest := s.in[s.at:]
	return len(rest) >= len(token) && string(rest[:len(token)]) == token
}

// takeHere consumes a token if it comes next, and reports whether it did.
func (s *scanner) takeHere(token string) bool {
	if !s.sees(token) {
		return false
	}
	s.at += len(token)
	return true
}

// take is like takeHere, but skips white space first.
func (s *scanner) take(token string) bool {
	s.skipSpace()
	return s.takeHere(token)
}

// takeNull consumes null if it comes next. Unlike take, it consumes nothing otherwise, so the offsets in errors stay.
func (s *scanner) takeNull() bool {
	ahead := *s
	if !ahead.take("null") {
		return false
	}
	*s = ahead
	return true
}

func (s *scanner) expect(token string) error {
	if !s.take(token) {
		return s.expected(quote(token))
	}
	return nil
}

// object reads an object that has at least one field, and returns the names of its fields. value is called with each
// name, and must read the value. It must refuse unknown names, which keeps their number small.
func (s *scanner) object(value func(name string) error) (given []string, err error) {
	if err := s.expect("{"); err != nil {
		return nil, err
	}

	for more := true; more; more = s.take(",") {
		name, err := s.name()
		if err != nil {
			return nil, err
		}

		// Parsers disagree on which of two such fields counts, so an auditor could misread the operation.
		if slices.Contains(given, name) {
			return nil, fmt.Errorf("the field %s appears twice", quote(name))
		}
		given = append(given, name)

		if err := value(name); err != nil {
			return nil, err
		}
	}

	if !s.take("}") {
		return nil, s.expected(`"," or "}"`)
	}
	return given, nil
}

// finish checks that nothing follows an operation.
func (s *scanner) finish() error {
	s.skipSpace()
	if s.at < len(s.in) {
		return s.expected("the end of the operation")
	}
	return nil
}

// name reads the name of a field, and its colon.
func (s *scanner) name() (string, error) {
	name, err := s.text()
	if err != nil {
		return "", err
	}
	return string(name), s.expect(":")
}

func (s *scanner) boolean() (bool, error) {
	if s.take("true") {
		return true, nil
	}
	if s.take("false") {
		return false, nil
	}
	return false, s.expected("true or false")
}

// key is like data, but checks the length.
func (s *scanner) key() ([]byte, error) {
	key, err := s.data()
	if len(key) > MaxKey {
		return nil, fmt.Errorf("it has %d bytes, but the limit is %d", len(key), MaxKey)
	}
	return key, err
}

var (
	errNotData   = errors.New(`it must be a string or {"base64":"..."}; to store other JSON, put it into a string`)
	errNotBase64 = errors.New("the base64 is not valid; use the standard alphabet, with padding")
	errNotUTF8   = errors.New(`a string is not valid UTF-8; write other bytes as {"base64":"..."}`)
)

// data reads a key or a value.
func (s *scanner) data() ([]byte, error) {
	s.skipSpace()
	if s.sees(`"`) {
		return s.text()
	}

	if !s.take("{") {
		return nil, errNotData
	}
	if name, err := s.name(); err != nil || name != "base64" {
		return nil, errNotData
	}

	encoded, err := s.text()
	if err != nil {
		return nil, err
	}
	if !s.take("}") {
		return nil, errNotData
	}
	return decodeBase64(encoded)
}

// decodeBase64 ignores line breaks, because the base64 command adds them.
func decodeBase64(encoded []byte) ([]byte, error) {
	encoded = bytes.ReplaceAll(encoded, []byte("\n"), nil)
	encoded = bytes.ReplaceAll(encoded, []byte("\r"), nil)

	// Encoding the bytes again makes it irrelevant what else the library's decoder tolerates.
	data, err := base64.StdEncoding.AppendDecode(nil, encoded)
	if err != nil || !bytes.Equal(base64.StdEncoding.AppendEncode(nil, data), encoded) {
		return nil, errNotBase64
	}
	return data, nil
}

// text reads a string. It refuses invalid Unicode, because replacing it would make different keys equal.
func (s *scanner) text() ([]byte, error) {
	if !s.take(`"`) {
		return nil, s.expected("a string in double quotes")
	}

	text := s.literal()
	for s.takeHere(`\`) {
		r, err := s.escape()
		if err != nil {
			return nil, err
		}
		text = utf8.AppendRune(text, r)
		text = append(text, s.literal()...)
	}

	if !s.takeHere(`"`) {
		return nil, s.expected(`a closing quote, or an escape such as \n,`)
	}
	if !utf8.Valid(text) {
		return nil, errNotUTF8
	}
	return text, nil
}

// literal reads the bytes of a string that stand for themselves. The result has no spare capacity, so appending to it
// cannot overwrite the input.
func (s *scanner) literal() []byte {
	start := s.at
	for ; s.at < len(s.in); s.at++ {
		if c := s.in[s.at]; c == '"' || c == '\\' || c < ' ' {
			break
		}
	}
	return s.in[start:s.at:s.at]
}

// escape reads what follows a backslash.
func (s *scanner) escape() (rune, error) {
	const letters, meanings = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	for i := range len(letters) {
		if s.takeHere(letters[i : i+1]) {
			return rune(meanings[i]), nil
		}
	}

	first, ok := s.codeUnit("u")
	if !ok {
		return 0, s.expected(`an escape such as \\ or \u00e9`)
	}
	if !utf16.IsSurrogate(first) {
		return first, nil
	}

	second, ok := s.codeUnit(`\u`)
	r := utf16.DecodeRune(first, second)
	if !ok || r == utf8.RuneError {
		return 0, errNotUTF8
	}
	return r, nil
}

// codeUnit reads a prefix and four hexadecimal digits.
func (s *scanner) codeUnit(prefix string) (rune, bool) {
	const digits = 4
	if !s.takeHere(prefix) || len(s.in)-s.at < digits {
		return 0, false
	}

	unit, err := strconv.ParseUint(string(s.in[s.at:s.at+digits]), 16, 16)
	if err != nil {
		return 0, false
	}
	s.at += digits
	return rune(unit), true
}
