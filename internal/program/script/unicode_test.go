package script

import (
	"testing"
	"unicode"
)

func TestTheTablesAreThoseOfUnicode15(t *testing.T) {
	if unicode.Version != "15.0.0" {
		t.Skipf("this release of Go has Unicode %s", unicode.Version)
	}

	for r := range rune(unicode.MaxRune + 1) {
		if allLetters.has(r) != unicode.IsLetter(r) ||
			lowerLetters.has(r) != unicode.IsLower(r) ||
			upperLetters.has(r) != unicode.IsUpper(r) ||
			titleLetters.has(r) != unicode.IsTitle(r) ||
			decimalDigits.has(r) != unicode.IsDigit(r) ||
			lowerMapping.convert(r) != unicode.ToLower(r) ||
			upperMapping.convert(r) != unicode.ToUpper(r) ||
			titleMapping.convert(r) != unicode.ToTitle(r) {
			t.Fatalf("a table differs from Go's at %U", r)
		}
	}
}
