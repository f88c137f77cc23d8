package script

import (
	"errors"
	"slices"
	"unicode/utf8"
)

var constants = map[string]Value{"None": None, "True": true, "False": false}

var builtins = declare(Functions{
	"abs(x, /)":                              builtinAbs,
	"all(iterable, /)":                       builtinAll,
	"any(iterable, /)":                       builtinAny,
	"bool(x?, /)":                            builtinBool,
	"chr(code, /)":                           builtinChr,
	"dict(pairs?, /, **kwargs)":              builtinDict,
	"divmod(x, divisor, /)":                  builtinDivmod,
	"enumerate(iterable, /, start?)":         builtinEnumerate,
	"fail(*args, sep?)":                      builtinFail,
	"int(x, /, base?, *, default?)":          builtinInt,
	"len(x, /)":                              builtinLen,
	"list(iterable?, /)":                     builtinList,
	"max(*args, key?, default?)":             firstInOrder(descending),
	"min(*args, key?, default?)":             firstInOrder(ascending),
	"muldiv(x, y, divisor, /)":               builtinMuldiv,
	"ord(character, /)":                      builtinOrd,
	"pow(base, exponent, /)":                 builtinPow,
	"print(*args, sep?)":                     builtinPrint,
	"range(bound, stop?, step?, /)":          builtinRange,
	"repr(x, /)":                             builtinRepr,
	"reversed(iterable, /)":                  builtinReversed,
	"sorted(iterable, /, *, key?, reverse?)": builtinSorted,
	"str(x, /)":                              builtinStr,
	"sum(iterable, /, start?)":               builtinSum,
	"tuple(iterable?, /)":                    builtinTuple,
	"type(x, /)":                             builtinType,
	"zip(*iterables)":                        builtinZip,
})

// methods holds the methods of each type, by name.
var methods = map[string]map[string]*Function{
	"string": stringMethods,
	"list":   listMethods,
	"tuple":  tupleMethods,
	"dict":   dictMethods,
}

func builtinAll(t *Thread, args Args) Value {
	for item := range t.iterate(args.Value(0)) {
		if !truth(item) {
			return false
		}
	}
	return true
}

func builtinAny(t *Thread, args Args) Value {
	for item := range t.iterate(args.Value(0)) {
		if truth(item) {
			return true
		}
	}
	return false
}

func builtinBool(_ *Thread, args Args) Value {
	return truth(args.valueOr(0, false))
}

func builtinChr(_ *Thread, args Args) Value {
	return character(args.Int(0))
}

func character(code int64) string {
	if code < 0 || code > utf8.MaxRune || !utf8.ValidRune(rune(code)) {
		panic(failf("%d is not the code of a Unicode character", code))
	}
	return string(rune(code))
}

func builtinEnumerate(t *Thread, args Args) Value {
	start := args.intOr(1, 0)

	items := t.collect(args.Value(0))
	for i, item := range items {
		items[i] = t.Tuple(addInts(start, int64(i)), item)
	}
	return t.newList(items)
}

func builtinFail(t *Thread, args Args) Value {
	message := t.message(args)
	if message == "" {
		message = "the program called fail"
	}
	panic(&failure{cause: errors.New(message)})
}

func builtinPrint(t *Thread, args Args) Value {
	t.Pay(8, stepPrice)
	message := t.message(args)

	if t.options.Print != nil {
		t.inHost = true
		t.options.Print(message)
		t.inHost = false
	}
	return None
}

// message joins the arguments of fail or print.
func (t *Thread) message(args Args) string {
	return t.join(transform(args.surplus(), t.str), args.stringOr(0, " "))
}

func builtinLen(_ *Thread, args Args) Value {
	return length(args.Value(0))
}

func builtinList(t *Thread, args Args) Value {
	return t.newList(t.collect(args.valueOr(0, tuple(nil))))
}

func builtinOrd(_ *Thread, args Args) Value {
	text := args.String(0)
	if len(text) == 1 && !utf8.ValidString(text) {
		panic(args.failf("the byte %s is not a character; use codepoints(), or elem_ords() for bytes", Quote(text)))
	}
	return codeOf(text)
}

func codeOf(text string) int64 {
	code, size := utf8.DecodeRuneInString(text)
	if text == "" || size != len(text) {
		panic(failf("%s is not a single character", Quote(text)))
	}
	return int64(code)
}

func builtinRepr(t *Thread, args Args) Value {
	return t.repr(args.Value(0))
}

func builtinReversed(t *Thread, args Args) Value {
	items := t.collect(args.Value(0))
	slices.Reverse(items)
	return t.newList(items)
}

func builtinStr(t *Thread, args Args) Value {
	return t.str(args.Value(0))
}

func builtinSum(t *Thread, args Args) Value {
	total := args.intOr(1, 0)
	for item := range t.iterate(args.Value(0)) {
		n, ok := item.(int64)
		if !ok {
			panic(args.failf("each element must be an int, not %s", aType(item)))
		}
		total = addInts(total, n)
	}
	return total
}

func builtinTuple(t *Thread, args Args) Value {
	return tuple(t.collect(args.valueOr(0, tuple(nil))))
}

func builtinType(_ *Thread, args Args) Value {
	return TypeOf(args.Value(0))
}

func builtinZip(t *Thread, args Args) Value {
	cursors := transform(args.surplus(), t.openCursor)

	rows := t.newList(nil)
	for len(cursors) > 0 {
		t.Pay(len(cursors), stepPrice)
		row := make(tuple, len(cursors))
		for i := range cursors {
			row[i] = cursors[i].next(t)
		}
		if slices.Contains(row, nil) {
			break
		}
		rows.append(t, row)
	}

	for _, c := range cursors {
		c.close(t)
	}
	return rows
}
