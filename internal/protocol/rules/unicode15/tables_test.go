package unicode15

import (
	"strconv"
	"testing"
	"unicode"
)

// TestTheTablesAreThoseOfUnicode15 compares the tables with Go's, as long as Go uses the same version of Unicode.
func TestTheTablesAreThoseOfUnicode15(t *testing.T) {
	if unicode.Version != "15.0.0" {
		t.Skipf("this release of Go has Unicode %s", unicode.Version)
	}
	for r := range rune(unicode.MaxRune + 1) {
		if printable.Has(r) != strconv.IsPrint(r) ||
			whiteSpace.Has(r) != unicode.IsSpace(r) ||
			SpaceSeparators.Has(r) != unicode.Is(unicode.Zs, r) ||
			FormatCharacters.Has(r) != unicode.Is(unicode.Cf, r) ||
			QuotationMarks.Has(r) != unicode.In(r, unicode.Pi, unicode.Pf) ||
			Dashes.Has(r) != unicode.Is(unicode.Pd, r) {
			t.Fatalf("a table differs from Go's at %U", r)
		}
	}
}
