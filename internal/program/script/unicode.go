package script

import (
	"sort"
	"unicode/utf8"
)

// A runeTable is a set of characters, or a mapping between them. We keep our own, because those of package unicode
// change with Go's releases, and replicas would then disagree.
//
// Each element is a run of evenly spaced characters: the first, the last, the step between them, and what a mapping
// adds to them. The runs are in order, and do not overlap.
type runeTable [][4]rune

func (table runeTable) find(r rune) (offset rune, found bool) {
	const (
		first = iota
		last
		step
		added
	)

	// No table has more than two runs within ASCII, so the commonest characters need hardly any search.
	if isASCII(r) {
		table = table[:2]
	}

	i := sort.Search(len(table), func(i int) bool { return table[i][last] >= r })
	if i == len(table) {
		return 0, false
	}

	run := &table[i]
	if r < run[first] || (run[step] > 1 && (r-run[first])%run[step] != 0) {
		return 0, false
	}
	return run[added], true
}

func (table runeTable) has(r rune) bool {
	_, found := table.find(r)
	return found
}

func (table runeTable) convert(r rune) rune {
	offset, _ := table.find(r)
	return r + offset
}

func isASCII(r rune) bool        { return r < utf8.RuneSelf }
func isASCIIDigit(r rune) bool   { return '0' <= r && r <= '9' }
func isAlphanumeric(r rune) bool { return allLetters.has(r) || decimalDigits.has(r) }
func isCased(r rune) bool        { return lowerLetters.has(r) || upperLetters.has(r) || titleLetters.has(r) }

// isTitle reports whether a cased letter has the form that begins a word. For most letters, that is the capital.
func isTitle(r rune) bool { return !lowerLetters.has(r) && !titleMapping.has(r) }
