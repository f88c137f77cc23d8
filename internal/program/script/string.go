package script

import (
	"math"
	"strings"
)

var stringMethods = declare(Functions{
	"count(sub, start?, end?, /)":         stringCount,
	"find(sub, start?, end?, /)":          findMethod(strings.Index),
	"rfind(sub, start?, end?, /)":         findMethod(strings.LastIndex),
	"index(sub, start?, end?, /)":         indexMethod(strings.Index),
	"rindex(sub, start?, end?, /)":        indexMethod(strings.LastIndex),
	"startswith(prefix, start?, end?, /)": hasAffixMethod(strings.HasPrefix),
	"endswith(suffix, start?, end?, /)":   hasAffixMethod(strings.HasSuffix),
	"removeprefix(prefix, /)":             removeAffixMethod(strings.TrimPrefix),
	"removesuffix(suffix, /)":             removeAffixMethod(strings.TrimSuffix),
	"replace(old, new, count?, /)":        stringReplace,

	"format(*args, **kwargs)": stringFormat,
	"join(iterable, /)":       stringJoin,
	"ljust(width, fill?, /)":  justifyMethod(alignLeft),
	"rjust(width, fill?, /)":  justifyMethod(alignRight),
	"zfill(width, /)":         stringZfill,

	"split(sep?, maxsplit?)":   stringSplit,
	"rsplit(sep?, maxsplit?)":  stringRsplit,
	"splitlines(keepends?, /)": stringSplitLines,
	"partition(sep, /)":        stringPartition,
	"rpartition(sep, /)":       stringRpartition,
	"strip(chars?, /)":         stripMethod(trimBoth),
	"lstrip(chars?, /)":        stripMethod(trimLeft),
	"rstrip(chars?, /)":        stripMethod(trimRight),

	"lower()":      caseMethod(lowerCase),
	"upper()":      caseMethod(upperCase),
	"title()":      caseMethod(titleCase),
	"capitalize()": caseMethod(sentenceCase),
	"islower()":    hasCaseMethod(lowerLetters.has, lowerLetters.has),
	"isupper()":    hasCaseMethod(upperLetters.has, upperLetters.has),
	"istitle()":    hasCaseMethod(isTitle, lowerLetters.has),
	"isalnum()":    classMethod(isAlphanumeric),
	"isalpha()":    classMethod(allLetters.has),
	"isdigit()":    classMethod(decimalDigits.has),
	"isspace()":    stringIsSpace,
	"isascii()":    stringIsASCII,

	"elems()":          viewMethod(stringView{}),
	"elem_ords()":      viewMethod(stringView{numeric: true}),
	"codepoints()":     viewMethod(stringView{codePoints: true}),
	"codepoint_ords()": viewMethod(stringView{codePoints: true, numeric: true}),
})

// payForSearch pays for the worst case, in which most of part is compared at every position of text.
func (t *Thread) payForSearch(text, part string) {
	positions := max(len(text)-len(part)+1, 0)
	t.Pay(len(text), scanPrice)
	t.Pay(positions, len(part)/16)
}

// window returns the part of the receiver that the arguments start and end select, and its offset.
func window(args Args) (text string, offset int) {
	start, end := span(args.Value(1), args.Value(2), len(args.text()))
	return args.text()[start:end], start
}

// occurrences counts the matches of part that do not overlap.
func (t *Thread) occurrences(text, part string) int {
	t.payForSearch(text, part)
	return strings.Count(text, part)
}

func stringCount(t *Thread, args Args) Value {
	text, _ := window(args)
	return int64(t.occurrences(text, args.String(0)))
}

func findMethod(search func(text, part string) int) Body {
	return func(t *Thread, args Args) Value {
		part := args.String(0)
		text, offset := window(args)

		t.payForSearch(text, part)
		i := search(text, part)
		if i < 0 {
			return int64(-1)
		}
		return int64(offset + i)
	}
}

func indexMethod(search func(text, part string) int) Body {
	find := findMethod(search)
	return func(t *Thread, args Args) Value {
		i := find(t, args)
		if i == int64(-1) {
			panic(args.failf("%s was not found", Quote(args.String(0))))
		}
		return i
	}
}

func hasAffixMethod(has func(text, affix string) bool) Body {
	return func(t *Thread, args Args) Value {
		text, _ := window(args)
		choices, ok := args.Value(0).(tuple)
		if !ok {
			choices = tuple{args.Value(0)}
		}

		for _, choice := range choices {
			affix, ok := choice.(string)
			if !ok {
				panic(args.failf("expected a string or a tuple of strings, but found %s", aType(choice)))
			}

			t.Pay(1, stepPrice+len(affix)*copyPrice)
			if has(text, affix) {
				return true
			}
		}
		return false
	}
}

func removeAffixMethod(remove func(text, affix string) string) Body {
	return func(t *Thread, args Args) Value {
		affix := args.String(0)
		t.Pay(len(affix), copyPrice)
		return remove(args.text(), affix)
	}
}

func stringReplace(t *Thread, args Args) Value {
	text := args.text()
	old := args.String(0)
	replacement := args.String(1)
	count := min(limitArgument(args, 2), t.occurrences(text, old))

	t.payForSearch(text, old)
	t.Pay(count, stepPrice+len(replacement)*copyPrice)
	return strings.Replace(text, old, replacement, count)
}

// limitArgument returns an optional limit on a count. One that is absent or negative is too high to be reached.
func limitArgument(args Args, i int) int {
	limit := args.intOr(i, -1)
	if limit < 0 {
		limit = math.MaxInt64
	}
	return boundedCount(limit)
}

func stringJoin(t *Thread, args Args) Value {
	parts := transform(t.collect(args.Value(0)), func(item Value) string {
		part, ok := item.(string)
		if !ok {
			panic(args.failf("each element must be a string, not %s", aType(item)))
		}
		return part
	})
	return t.join(parts, args.text())
}

func (t *Thread) join(parts []string, separator string) string {
	for _, part := range parts {
		t.Pay(len(part)+len(separator), copyPrice)
	}
	return strings.Join(parts, separator)
}

func justifyMethod(align byte) Body {
	return func(t *Thread, args Args) Value {
		fill := args.stringOr(1, " ")
		if len(fill) != 1 {
			panic(args.failf("fill must be a single byte, not %s", Quote(fill)))
		}
		return t.pad(args.text(), padding{width: boundedCount(args.Int(0)), fill: fill, align: align})
	}
}

func stringZfill(t *Thread, args Args) Value {
	return t.pad(args.text(), padding{width: boundedCount(args.Int(0)), fill: "0", align: alignAfterSign})
}

// The alignments are named by their symbols in Python's formats.
const (
	alignLeft      = '<'
	alignRight     = '>'
	alignCentre    = '^'
	alignAfterSign = '='
)

// A padding says how to widen a text to a number of bytes.
type padding struct {
	width int
	fill  string
	align byte
}

func (t *Thread) pad(text string, p padding) string {
	if len(text) >= p.width {
		return text
	}

	t.Pay(p.width, 2*copyPrice)
	filler := strings.Repeat(p.fill, p.width-len(text))

	switch p.align {
	case alignLeft:
		return text + filler
	case alignCentre:
		half := len(filler) / 2
		return filler[:half] + text + filler[half:]
	case alignAfterSign:
		if strings.HasPrefix(text, "-") || strings.HasPrefix(text, "+") {
			return text[:1] + filler + text[1:]
		}
	}
	return filler + text
}
