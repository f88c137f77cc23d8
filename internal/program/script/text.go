package script

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// A printer builds a text. It pays as it writes, so a value that shares its parts cannot produce more than the fuel
// allows.
type printer struct {
	*Thread
	out []byte
}

func (t *Thread) newPrinter() printer {
	t.Pay(2, stepPrice)
	return printer{Thread: t, out: make([]byte, 0, 64)}
}

func (p *printer) write(s string) {
	const bytePrice = 6 // This covers the growth of the buffer, and the final copy.

	p.Pay(1+len(s), bytePrice)
	p.out = append(p.out, s...)
}

// writeHex writes an escape that consists of a prefix and a fixed number of hexadecimal digits.
func (p *printer) writeHex(prefix string, code rune, digits int) {
	p.write(prefix)
	for i := digits - 1; i >= 0; i-- {
		digit := (code >> (4 * i)) & 0xf
		p.write("0123456789abcdef"[digit : digit+1])
	}
}

func (p *printer) String() string {
	return string(p.out)
}

func (t *Thread) str(v Value) string {
	if s, ok := v.(string); ok {
		return s
	}
	return t.repr(v)
}

func (t *Thread) repr(v Value) string {
	p := t.newPrinter()
	p.value(v)
	return p.String()
}

// describe returns the beginning of a value's repr, for an error message.
func (t *Thread) describe(v Value) string {
	if s, ok := v.(string); ok {
		return Quote(s)
	}
	return brief(t.repr(v))
}

func (p *printer) value(v Value) {
	p.Pay(1, stepPrice)

	switch v := v.(type) {
	case noneType:
		p.write("None")
	case bool:
		if v {
			p.write("True")
		} else {
			p.write("False")
		}
	case int64:
		p.write(strconv.FormatInt(v, 10))
	case *decimal:
		p.write(v.text)
	case string:
		p.quote(v)
	case *list:
		p.items("[", v.items, "]")
	case tuple:
		if len(v) == 1 {
			p.items("(", v, ",)")
		} else {
			p.items("(", v, ")")
		}
	case *dict:
		p.entries(v)
	case *intRange:
		p.Pay(4, stepPrice)
		p.write(v.String())
	case *stringView:
		p.quote(v.text)
		p.write("." + v.method + "()")
	case *Function:
		p.function(v)
	}
}

func (p *printer) items(opening string, items []Value, closing string) {
	p.descend()
	defer p.ascend()

	p.write(opening)
	for i, item := range items {
		if i > 0 {
			p.write(", ")
		}
		p.value(item)
	}
	p.write(closing)
}

func (p *printer) entries(d *dict) {
	p.descend()
	defer p.ascend()

	p.write("{")
	separator := ""
	for key, value := range d.all(p.Thread) {
		p.write(separator)
		p.value(key)
		p.write(": ")
		p.value(value)
		separator = ", "
	}
	p.write("}")
}

func (p *printer) function(f *Function) {
	switch {
	case f.receiver != nil:
		p.write("<built-in method " + f.name + " of " + TypeOf(f.receiver) + " value>")
	case f.native != nil:
		p.write("<built-in function " + f.name + ">")
	default:
		p.write("<function " + f.name + ">")
	}
}

// writePlain writes the leading characters that need no escape in Starlark or in JSON, and returns the rest.
func (p *printer) writePlain(s string) (rest string) {
	end := 0
	for end < len(s) && ' ' <= s[end] && s[end] <= '~' && s[end] != '"' && s[end] != '\\' {
		end++
	}

	p.write(s[:end])
	return s[end:]
}

// quote writes a string in double quotes. Different strings always give different texts, on which dicts rely.
func (p *printer) quote(s string) {
	const (
		escaped = "\"\\\a\b\f\n\r\t\v"
		letters = `"\abfnrtv`
	)

	p.Pay(len(s), copyPrice)
	p.write(`"`)
	for s = p.writePlain(s); s != ""; s = p.writePlain(s) {
		r, size := utf8.DecodeRuneInString(s)
		switch i := strings.IndexByte(escaped, s[0]); {
		case i >= 0:
			p.write(`\`)
			p.write(letters[i : i+1])
		case size == 1: // This is a control character, or a byte that is not UTF-8.
			p.writeHex(`\x`, rune(s[0]), 2)
		case isInvisible(r):
			p.writeHex(`\u`, r, 4)
		default:
			p.write(s[:size])
		}
		s = s[size:]
	}
	p.write(`"`)
}

// isInvisible reports whether a character beyond ASCII is a control, a space, or one of the common marks that have no
// width or that change the direction of writing.
func isInvisible(r rune) bool {
	switch {
	case r <= 0x9f, r == 0xad, r == 0x61c, r == 0xfeff:
		return true
	case 0x200b <= r && r <= 0x200f, 0x202a <= r && r <= 0x202e, 0x2060 <= r && r <= 0x206f:
		return true
	}
	return isSpace(r)
}
