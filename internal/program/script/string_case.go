package script

import (
	"strings"
	"unicode/utf8"
)

func isDigit(r rune) bool        { return '0' <= r && r <= '9' }
func isLower(r rune) bool        { return 'a' <= r && r <= 'z' }
func isUpper(r rune) bool        { return 'A' <= r && r <= 'Z' }
func isLetter(r rune) bool       { return isLower(r) || isUpper(r) }
func isAlphanumeric(r rune) bool { return isLetter(r) || isDigit(r) }
func isASCII(r rune) bool        { return r < utf8.RuneSelf }

// consistsOf reports whether every character of text belongs to a class.
func consistsOf(text string, class func(rune) bool) bool {
	return trimLeft(text, class) == ""
}

// asciiReceiver returns the receiver of a method that needs to know letters or digits, and pays for examining it.
//
// Beyond ASCII, the right answer depends on the version of Unicode, and so would differ between replicas that were
// built with different versions of Go. Failing is better than giving an answer that the specification does not.
func asciiReceiver(t *Thread, args Args) string {
	text := args.text()
	t.Pay(len(text), 3*scanPrice)
	if !consistsOf(text, isASCII) {
		panic(args.failf("%s is not ASCII; check it with isascii() first", Quote(text)))
	}
	return text
}

func classMethod(class func(rune) bool) Body {
	return func(t *Thread, args Args) Value {
		text := asciiReceiver(t, args)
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

// A casing reports whether a letter that follows the given text should be a capital.
type casing func(before string) bool

func lowerCase(string) bool           { return false }
func upperCase(string) bool           { return true }
func sentenceCase(before string) bool { return before == "" }
func titleCase(before string) bool    { return before == "" || !isLetter(rune(before[len(before)-1])) }

func changeCase(text string, wantsCapital casing) string {
	const caseBit = 'a' - 'A'

	changed := []byte(text)
	for i, r := range text {
		if isLetter(r) && isUpper(r) != wantsCapital(text[:i]) {
			changed[i] ^= caseBit
		}
	}
	return string(changed)
}

func caseMethod(style casing) Body {
	return func(t *Thread, args Args) Value {
		return changeCase(asciiReceiver(t, args), style)
	}
}

func hasCaseMethod(style casing) Body {
	return func(t *Thread, args Args) Value {
		text := asciiReceiver(t, args)
		return strings.ContainsFunc(text, isLetter) && text == changeCase(text, style)
	}
}
