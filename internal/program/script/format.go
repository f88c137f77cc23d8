package script

import (
	"cmp"
	"strconv"
	"strings"
)

// A field is a place in a format where an argument is inserted, such as %05d or {name!r}.
type field struct {
	padding
	name       string // name selects the argument, if hasName is set.
	hasName    bool
	conversion byte // conversion is 's' or 'r' if the argument is first passed to str or repr.
	verb       byte // verb is a letter such as 'd', or 0 if the argument's type decides.
	plus       bool // plus gives a sign to numbers that are not negative.
}

// A notation is one of the two syntaxes of formats.
type notation struct {
	// special holds the characters that stand for themselves only when they are doubled.
	special string
	// cutField parses the field at the start of a text.
	cutField func(text string) (f field, rest string)
}

var (
	percentNotation = notation{special: "%", cutField: cutPercentField}
	braceNotation   = notation{special: "{}", cutField: cutBraceField}
)

// expand replaces each field of a format with the value that choose returns for it.
func (t *Thread) expand(format string, n notation, choose func(field) Value) string {
	t.Pay(len(format), scanPrice)
	p := t.newPrinter()

	for {
		i := strings.IndexAny(format, n.special)
		if i < 0 {
			p.write(format)
			return p.String()
		}

		t.Pay(2, stepPrice)
		if i+1 < len(format) && format[i+1] == format[i] {
			p.write(format[:i+1])
			format = format[i+2:]
			continue
		}

		f, rest := n.cutField(format[i:])
		p.write(format[:i])
		p.write(t.render(f, choose(f)))
		format = rest
	}
}

// render returns the text of one field. As in Python, numbers are aligned to the right unless the field says otherwise.
func (t *Thread) render(f field, v Value) string {
	switch f.conversion {
	case 's':
		v = t.str(v)
	case 'r':
		v = t.repr(v)
	}

	n, isInt := v.(int64)
	align := byte(alignLeft)
	var text string
	switch {
	case f.verb == 'c' && isInt:
		text = character(n)
	case f.verb == 'c' && TypeOf(v) == "string":
		text = character(codeOf(v.(string)))
	case isInt:
		text = formatInt(n, f)
		align = alignRight
		if f.fill == "0" {
			align = alignAfterSign
		}
	case f.verb != 0 || f.plus:
		panic(failf("the format needs an int, not %s", aType(v)))
	default:
		text = t.str(v)
	}

	return t.pad(text, padding{width: f.width, fill: cmp.Or(f.fill, " "), align: cmp.Or(f.align, align)})
}

func formatInt(n int64, f field) string {
	base := 10
	switch f.verb {
	case 'b':
		base = 2
	case 'o':
		base = 8
	case 'x', 'X':
		base = 16
	}

	text := strconv.FormatInt(n, base)
	if f.verb == 'X' {
		text = changeCase(text, upperCase)
	}
	if f.plus && n >= 0 {
		return "+" + text
	}
	return text
}

// cutNumber parses any digits at the start of a text.
func cutNumber(text string) (number int, rest string) {
	for text != "" && isASCIIDigit(rune(text[0])) {
		number = boundedCount(int64(number)*10 + int64(text[0]-'0'))
		text = text[1:]
	}
	return number, text
}

// cutOneOf removes the first byte of a text if it is among the choices. Otherwise, it returns 0 and the whole text.
func cutOneOf(text, choices string) (choice byte, rest string) {
	if text == "" || strings.IndexByte(choices, text[0]) < 0 {
		return 0, text
	}
	return text[0], text[1:]
}

// interpolate implements the operator % for strings.
func interpolate(t *Thread, x, y Value) Value {
	format, ok := x.(string)
	if !ok {
		return nil
	}
	values, ok := y.(tuple)
	if !ok {
		values = tuple{y}
	}
	_, isDict := y.(*dict)

	used := 0
	text := t.expand(format, percentNotation, func(f field) Value {
		used++
		switch {
		case f.hasName && isDict:
			return t.index(y, f.name)
		case f.hasName:
			panic(failf("a format with names needs a dict, not %s", aType(y)))
		case used > len(values) && TypeOf(y) == "list":
			panic(failf("the format %s needs several values, but a list counts as one; pass a tuple", Quote(format)))
		case used > len(values):
			panic(tooFewValues(format, len(values)))
		}
		return values[used-1]
	})

	if used < len(values) && !isDict {
		panic(failf("the format %s needs %s, but got %d", Quote(format), plural(used, "value"), len(values)))
	}
	return text
}

func tooFewValues(format string, got int) *failure {
	return failf("the format %s needs more than %s", Quote(format), plural(got, "value"))
}

// cutPercentField parses %[(name)][flags][width]verb.
func cutPercentField(text string) (f field, rest string) {
	rest = text[1:]
	if strings.HasPrefix(rest, "(") {
		f.name, rest, f.hasName = strings.Cut(rest[1:], ")")
	}

	afterFlags := strings.TrimLeft(rest, "+-0")
	flags := rest[:len(rest)-len(afterFlags)]
	f.width, rest = cutNumber(afterFlags)
	verb, rest := cutOneOf(rest, "srcdioxX")

	f.align = alignRight
	switch verb {
	case 0:
		panic(failf("the format is not supported at %s; use %s", Quote(text), "%s, %r, %d, %x, a width as in %05d, or %%"))
	case 's', 'r':
		f.conversion = verb
	case 'c':
		f.verb = verb
	default:
		f.verb = verb
		f.plus = strings.Contains(flags, "+")
		if strings.Contains(flags, "0") {
			f.fill = "0"
			f.align = alignAfterSign
		}
	}

	if strings.Contains(flags, "-") {
		f.fill = " "
		f.align = alignLeft
	}
	return f, rest
}

func stringFormat(t *Thread, args Args) Value {
	values := args.surplus()
	automatic := 0
	numbered := false

	return t.expand(args.text(), braceNotation, func(f field) Value {
		i, rest := cutNumber(f.name)
		if rest != "" {
			value := args.surplusNamed().get(t, f.name)
			if value == nil {
				panic(failf("the format needs an argument named %s", Quote(f.name)))
			}
			return value
		}

		if f.hasName {
			numbered = true
		} else {
			i = automatic
			automatic++
		}
		if numbered && automatic > 0 {
			panic(failf("a format cannot mix {} with numbered fields such as {0}"))
		}

		if i >= len(values) {
			panic(tooFewValues(args.text(), len(values)))
		}
		return values[i]
	})
}

// cutBraceField parses {[name][!conversion][:specifier]}.
func cutBraceField(text string) (f field, rest string) {
	inside, rest, closed := strings.Cut(text[1:], "}")
	inside, specifier, _ := strings.Cut(inside, ":")
	name, conversion, converts := strings.Cut(inside, "!")
	f.name = name
	f.hasName = name != ""

	wellFormed := text[0] == '{' && closed && !strings.ContainsAny(name, "{[.\"")
	knownConversion := !converts || conversion == "s" || conversion == "r"
	if !wellFormed || !knownConversion || !f.parseSpecifier(specifier) {
		panic(failf("the format is not supported at %s; use {}, {0}, {name}, {!r}, a width as in {:05d}, or {{ and }}",
			Quote(text)))
	}

	if converts {
		f.conversion = conversion[0]
	}
	return f, rest
}

// parseSpecifier parses [[fill]align][+][0][width][verb], and reports whether that is all of the text.
func (f *field) parseSpecifier(text string) bool {
	const alignments = "<>^"

	if len(text) >= 2 && strings.IndexByte(alignments, text[1]) >= 0 {
		f.fill = text[:1]
		text = text[1:]
	}
	f.align, text = cutOneOf(text, alignments)
	text, f.plus = strings.CutPrefix(text, "+")

	if f.fill == "" && strings.HasPrefix(text, "0") {
		f.fill = "0"
	}
	f.width, text = cutNumber(text)

	if text == "s" {
		f.conversion = 's'
		return true
	}
	f.verb, text = cutOneOf(text, "bdoxX")
	return text == ""
}
