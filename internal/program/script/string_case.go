package script

import "strings"

// consistsOf reports whether every character of text belongs to a class.
func consistsOf(text string, class func(rune) bool) bool {
	return trimLeft(text, class) == ""
}

// classifiedReceiver returns the receiver of a method that needs Unicode's tables, and pays for searching them.
func classifiedReceiver(t *Thread, args Args) string {
	text := args.text()
	t.Pay(len(text), 3*scanPrice)
	if !consistsOf(text, isASCII) {
		t.Pay(len(text), stepPrice)
	}
	return text
}

func classMethod(class func(rune) bool) Body {
	return func(t *Thread, args Args) Value {
		text := classifiedReceiver(t, args)
		return text != "" && consistsOf(text, class)
	}
}

func stringIsSpace(t *Thread, args Args) Value {
	t.Pay(len(args.text()), scanPrice)
	return args.text() != "" && consistsOf(args.text(), isSpace)
}

func stringIsASCII(t *Thread, args Args) Value {
	t.Pay(len(args.text()), scanPrice)
	return consistsOf(args.text(), isASCII)
}

// A casing returns the mapping for the character that follows previous, which is startOfText for the first.
type casing func(previous rune) runeTable

const startOfText = -1

func lowerCase(rune) runeTable { return lowerMapping }
func upperCase(rune) runeTable { return upperMapping }

func sentenceCase(previous rune) runeTable {
	if previous == startOfText {
		return titleMapping
	}
	return lowerMapping
}

func titleCase(previous rune) runeTable {
	if isCased(previous) {
		return lowerMapping
	}
	return titleMapping
}

// changeCase maps each character to one other. As in starlark-go, a byte that is not UTF-8 becomes U+FFFD.
func changeCase(text string, mappingAfter casing) string {
	var changed strings.Builder
	changed.Grow(len(text))

	previous := rune(startOfText)
	for _, r := range text {
		changed.WriteRune(mappingAfter(previous).convert(r))
		previous = r
	}
	return changed.String()
}

func caseMethod(style casing) Body {
	return func(t *Thread, args Args) Value {
		return changeCase(classifiedReceiver(t, args), style)
	}
}

// hasCaseMethod returns a method that requires at least one cased letter. Those that begin a word must belong to the
// class initial, and the others to the class inner.
func hasCaseMethod(initial, inner func(rune) bool) Body {
	return func(t *Thread, args Args) Value {
		found := false
		expected := initial
		for _, r := range classifiedReceiver(t, args) {
			switch {
			case !isCased(r):
				expected = initial
			case expected(r):
				found = true
				expected = inner
			default:
				return false
			}
		}
		return found
	}
}
