package script

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// A jsonDecoder reads strict JSON. It also refuses what parsers disagree about: repeated keys and invalid Unicode.
//
// Malformed input need not end the call, so the methods do not panic. They record a complaint and return nil.
type jsonDecoder struct {
	*Thread
	rest      string
	complaint string
}

func jsonDecode(t *Thread, args Args) Value {
	text := args.String(0)
	t.Pay(len(text), 2*scanPrice)

	d := jsonDecoder{Thread: t, rest: text}
	if value := d.document(); value != nil {
		return value
	}
	if !args.present(1) {
		panic(args.failf("%s at offset %d of %s", d.complaint, len(text)-len(d.rest), Quote(text)))
	}
	return args.Value(1)
}

func (d *jsonDecoder) refuse(complaint string) Value {
	d.complaint = complaint
	return nil
}

func (d *jsonDecoder) skipSpace() {
	for d.rest != "" && (d.rest[0] == ' ' || d.rest[0] == '\t' || d.rest[0] == '\n' || d.rest[0] == '\r') {
		d.rest = d.rest[1:]
	}
}

// take consumes the given text if it comes next.
func (d *jsonDecoder) take(text string) (found bool) {
	d.rest, found = strings.CutPrefix(d.rest, text)
	return found
}

// token is like take, but first skips white space.
func (d *jsonDecoder) token(text string) bool {
	d.skipSpace()
	return d.take(text)
}

func (d *jsonDecoder) document() Value {
	value := d.value(0)
	if value == nil {
		return nil
	}

	d.skipSpace()
	if d.rest != "" {
		return d.refuse("expected the end of the text")
	}
	return value
}

// value reads a value that lies within depth arrays and objects.
func (d *jsonDecoder) value(depth int) Value {
	d.Pay(1, stepPrice)
	d.skipSpace()

	switch {
	case depth == maxDepth && (d.take("[") || d.take("{")):
		return d.refuse(fmt.Sprintf("the nesting is more than %d deep", maxDepth))
	case d.take(`"`):
		return d.string()
	case d.take("{"):
		return d.object(depth + 1)
	case d.take("["):
		return d.array(depth + 1)
	case d.take("null"):
		return None
	case d.take("true"):
		return true
	case d.take("false"):
		return false
	}
	return d.number()
}

func (d *jsonDecoder) array(depth int) Value {
	array := d.newList(nil)
	for !d.token("]") {
		if len(array.items) > 0 && !d.token(",") {
			return d.refuse("expected a comma or ]")
		}

		item := d.value(depth)
		if item == nil {
			return nil
		}
		array.append(d.Thread, item)
	}
	return array
}

func (d *jsonDecoder) object(depth int) Value {
	object := d.newDict()
	for !d.token("}") {
		if object.size > 0 && !d.token(",") {
			return d.refuse("expected a comma or }")
		}

		if !d.token(`"`) {
			return d.refuse("expected a key in double quotes")
		}
		key := d.string()
		if key == nil {
			return nil
		}

		if !d.token(":") {
			return d.refuse("expected a colon")
		}
		value := d.value(depth)
		if value == nil {
			return nil
		}

		if existed := object.set(d.Thread, key, value); existed {
			return d.refuse("a key is repeated")
		}
	}
	return object
}

func (d *jsonDecoder) number() Value {
	digits, rest := cutDigits(strings.TrimPrefix(d.rest, "-"))
	if digits == "" || (len(digits) > 1 && digits[0] == '0') {
		return d.refuse("expected a value")
	}

	n, err := strconv.ParseInt(d.rest[:len(d.rest)-len(rest)], 10, 64)
	fraction, _ := cutOneOf(rest, ".eE")
	if err != nil || fraction != 0 {
		return d.decimal()
	}

	d.rest = rest
	return n
}

// decimal reads a number that is not an int.
func (d *jsonDecoder) decimal() Value {
	if !d.has(decimalsSince) {
		return d.refuse("a number is not an integer of at most 64 bits")
	}

	number := d.readDecimal(d.rest)
	if number == nil {
		return d.refuse(fmt.Sprintf("a number is malformed, or its exponent has more than %d digits", maxExponentDigits))
	}
	d.rest = d.rest[len(number.text):]
	return number
}

// string reads what follows an opening quote.
func (d *jsonDecoder) string() Value {
	var decoded []byte // This stays nil unless there are escapes.
	for {
		end := 0
		for end < len(d.rest) && d.rest[end] >= ' ' && d.rest[end] != '"' && d.rest[end] != '\\' {
			end++
		}
		plain := d.rest[:end]
		if !utf8.ValidString(plain) {
			return d.refuse("a string is not valid Unicode")
		}
		d.rest = d.rest[end:]

		if d.take(`"`) {
			return string(decoded) + plain
		}
		if !d.take(`\`) {
			return d.refuse("expected a closing quote")
		}

		r, ok := d.escape()
		if !ok {
			return d.refuse("an escape is not valid Unicode")
		}
		decoded = append(decoded, plain...)
		decoded = utf8.AppendRune(decoded, r)
	}
}

// escape reads what follows a backslash.
func (d *jsonDecoder) escape() (r rune, ok bool) {
	if letter, rest := cutOneOf(d.rest, jsonLetters); letter != 0 {
		d.rest = rest
		return rune(jsonEscaped[strings.IndexByte(jsonLetters, letter)]), true
	}

	first, ok := d.codeUnit("u")
	if !ok || !utf16.IsSurrogate(first) {
		return first, ok
	}

	second, ok := d.codeUnit(`\u`)
	r = utf16.DecodeRune(first, second)
	return r, ok && r != utf8.RuneError
}

// codeUnit reads a prefix and four hexadecimal digits.
func (d *jsonDecoder) codeUnit(prefix string) (unit rune, ok bool) {
	if !d.take(prefix) || len(d.rest) < 4 {
		return 0, false
	}

	n, err := strconv.ParseUint(d.rest[:4], 16, 16)
	d.rest = d.rest[4:]
	return rune(n), err == nil
}
