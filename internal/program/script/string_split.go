package script

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// isSpace reports whether r is white space in Unicode. The list is our own, so that it cannot change with Go's tables.
func isSpace(r rune) bool {
	switch r {
	case '\t', '\n', '\v', '\f', '\r', ' ', 0x85, 0xa0, 0x1680, 0x2028, 0x2029, 0x202f, 0x205f, 0x3000:
		return true
	}
	return 0x2000 <= r && r <= 0x200a
}

func isNotSpace(r rune) bool {
	return !isSpace(r)
}

// trimLeft removes the leading characters that match. Some callers pay inside matches, so the number of its calls must
// not be left to Go's library.
func trimLeft(text string, matches func(rune) bool) string {
	for i, r := range text {
		if !matches(r) {
			return text[i:]
		}
	}
	return ""
}

func trimRight(text string, matches func(rune) bool) string {
	for text != "" {
		r, size := utf8.DecodeLastRuneInString(text)
		if !matches(r) {
			break
		}
		text = text[:len(text)-size]
	}
	return text
}

func trimBoth(text string, matches func(rune) bool) string {
	return trimRight(trimLeft(text, matches), matches)
}

func stripMethod(trim func(text string, matches func(rune) bool) string) Body {
	return func(t *Thread, args Args) Value {
		hasChars := args.present(0)
		chars := args.stringOr(0, "")

		return trim(args.text(), func(r rune) bool {
			t.Pay(1, 4*scanPrice+len(chars)*copyPrice)
			if hasChars {
				return strings.ContainsRune(chars, r)
			}
			return isSpace(r)
		})
	}
}

func separatorArgument(args Args) string {
	separator := args.String(0)
	if separator == "" {
		panic(args.failf("the separator cannot be empty"))
	}
	return separator
}

func stringSplit(t *Thread, args Args) Value {
	text := args.text()
	limit := limitArgument(args, 1)
	if args.Given(0) {
		return t.stringList(t.split(text, separatorArgument(args), limit))
	}

	t.Pay(len(text), scanPrice)
	words := t.newList(nil)
	for text = trimLeft(text, isSpace); text != ""; {
		rest := ""
		if len(words.items) < limit {
			rest = trimLeft(text, isNotSpace)
		}
		words.append(t, text[:len(text)-len(rest)])
		text = trimLeft(rest, isSpace)
	}
	return words
}

func stringRsplit(t *Thread, args Args) Value {
	text := args.text()
	limit := limitArgument(args, 1)
	if args.Given(0) {
		return t.stringList(t.splitRightmost(text, separatorArgument(args), limit))
	}

	t.Pay(len(text), scanPrice)
	words := t.newList(nil)
	for text = trimRight(text, isSpace); text != ""; {
		rest := ""
		if len(words.items) < limit {
			rest = trimRight(text, isNotSpace)
		}
		words.append(t, text[len(rest):])
		text = trimRight(rest, isSpace)
	}

	slices.Reverse(words.items)
	return words
}

// split splits text at no more than limit separators.
func (t *Thread) split(text, separator string, limit int) []string {
	count := 1 + min(limit, t.occurrences(text, separator))
	t.Pay(count, stepPrice)
	return strings.SplitN(text, separator, count)
}

// splitRightmost keeps the last of the splits that split would make. Searching backwards would find others if the
// separators overlap.
func (t *Thread) splitRightmost(text, separator string, limit int) []string {
	parts := t.split(text, separator, len(text))
	surplus := max(len(parts)-1-limit, 0)
	parts[surplus] = t.join(parts[:surplus+1], separator)
	return parts[surplus:]
}

func (t *Thread) stringList(parts []string) *list {
	t.Pay(len(parts), stepPrice)
	return t.newList(transform(parts, func(part string) Value { return part }))
}

func stringSplitLines(t *Thread, args Args) Value {
	keepEnds := args.present(0) && args.Bool(0)
	t.Pay(len(args.text()), scanPrice)

	breaks := "\n"
	if t.has(lineEndsSince) {
		breaks = "\r\n"
	}

	lines := t.newList(nil)
	for text := args.text(); text != ""; {
		line, rest := cutLine(text, breaks)
		if keepEnds {
			line = text[:len(text)-len(rest)]
		}
		lines.append(t, line)
		text = rest
	}
	return lines
}

// cutLine splits a text at the first of the given bytes. If that begins a CRLF, it drops both bytes.
func cutLine(text, breaks string) (line, rest string) {
	switch i := strings.IndexAny(text, breaks); {
	case i < 0:
		return text, ""
	case strings.HasPrefix(text[i:], "\r\n"):
		return text[:i], text[i+2:]
	default:
		return text[:i], text[i+1:]
	}
}

func stringPartition(t *Thread, args Args) Value {
	text := args.text()
	separator := separatorArgument(args)

	t.payForSearch(text, separator)
	before, after, found := strings.Cut(text, separator)
	if !found {
		return t.Tuple(text, "", "")
	}
	return t.Tuple(before, separator, after)
}

func stringRpartition(t *Thread, args Args) Value {
	text := args.text()
	separator := separatorArgument(args)

	t.payForSearch(text, separator)
	i := strings.LastIndex(text, separator)
	if i < 0 {
		return t.Tuple("", "", text)
	}
	return t.Tuple(text[:i], separator, text[i+len(separator):])
}
