package script

import (
	"strconv"
	"strings"
	"unicode/utf8"
)

// JSON may write each byte of jsonEscaped as a backslash and the corresponding byte of jsonLetters.
const (
	jsonEscaped = "\"\\/\b\f\n\r\t"
	jsonLetters = `"\/bfnrt`
)

func jsonEncode(t *Thread, args Args) Value {
	return t.encodeJSON(args.Value(0))
}

// encodeJSON returns compact JSON with sorted keys, so equal values have equal encodings.
func (t *Thread) encodeJSON(v Value) string {
	p := t.newPrinter()
	p.jsonValue(v)
	return p.String()
}

func (p *printer) jsonValue(v Value) {
	p.Pay(1, stepPrice)

	switch v := v.(type) {
	case noneType:
		p.write("null")
	case bool:
		p.write(strconv.FormatBool(v))
	case int64:
		p.write(strconv.FormatInt(v, 10))
	case *decimal:
		p.write(v.text)
	case string:
		p.jsonString(v)
	case *dict:
		p.jsonObject(v)
	case *Function:
		panic(failf("a function cannot be encoded as JSON"))
	default:
		p.jsonArray(v)
	}
}

func (p *printer) jsonArray(iterable Value) {
	p.descend()
	defer p.ascend()

	p.write("[")
	separator := ""
	for item := range p.iterate(iterable) {
		p.write(separator)
		p.jsonValue(item)
		separator = ","
	}
	p.write("]")
}

func (p *printer) jsonObject(d *dict) {
	p.descend()
	defer p.ascend()

	p.Pay(d.size, stepPrice)
	members := make([]keyedValue, 0, d.size)
	for key, value := range d.all(p.Thread) {
		if _, ok := key.(string); !ok {
			panic(failf("a key in JSON must be a string, not %s", aType(key)))
		}
		members = append(members, keyedValue{key: key, value: value})
	}
	p.sort(members, ascending)

	p.write("{")
	for i, member := range members {
		if i > 0 {
			p.write(",")
		}
		p.jsonValue(member.key)
		p.write(":")
		p.jsonValue(member.value)
	}
	p.write("}")
}

// jsonString escapes only what JSON requires.
func (p *printer) jsonString(s string) {
	p.Pay(len(s), copyPrice)
	if !utf8.ValidString(s) {
		panic(failf("%s is not UTF-8, which JSON requires; if a slice has cut a character, "+
			"slice list(text.codepoints()) instead, and encode binary data with hex or base64", Quote(s)))
	}

	p.write(`"`)
	for s = p.writePlain(s); s != ""; s = p.writePlain(s) {
		r, size := utf8.DecodeRuneInString(s)
		switch i := strings.IndexByte(jsonEscaped, s[0]); {
		case i >= 0:
			p.write(`\`)
			p.write(jsonLetters[i : i+1])
		case r < ' ':
			p.writeHex(`\u`, r, 4)
		default:
			p.write(s[:size])
		}
		s = s[size:]
	}
	p.write(`"`)
}
