package rules

import (
	"regexp"
	"strconv"
	"testing"
	"unicode"

	"github.com/pbft-go/pbft/internal/protocol"
	"github.com/pbft-go/pbft/internal/request"
)

// TestTheYAMLLibraryIsTheReleasedOne pins the version of the library, on which the refusals in multiline.go depend.
func TestTheYAMLLibraryIsTheReleasedOne(t *testing.T) {
	mentions := regexp.MustCompile(`gopkg\.in/yaml\.v3.*`).FindAllString(readFile(t, "../../go.mod"), -1)
	if len(mentions) != 1 || mentions[0] != "gopkg.in/yaml.v3 v3.0.1" {
		t.Errorf("go.mod has %q, but the results of old logs depend on gopkg.in/yaml.v3 v3.0.1", mentions)
	}
}

// TestTheTablesAreThoseOfUnicode15 compares the tables with Go's, as long as Go uses the same version of Unicode.
func TestTheTablesAreThoseOfUnicode15(t *testing.T) {
	if unicode.Version != "15.0.0" {
		t.Skipf("this release of Go has Unicode %s", unicode.Version)
	}
	for r := range rune(unicode.MaxRune + 1) {
		if printable.has(r) != strconv.IsPrint(r) ||
			whiteSpace.has(r) != unicode.IsSpace(r) ||
			spaceSeparators.has(r) != unicode.Is(unicode.Zs, r) ||
			formatCharacters.has(r) != unicode.Is(unicode.Cf, r) ||
			quotationMarks.has(r) != unicode.In(r, unicode.Pi, unicode.Pf) ||
			dashes.has(r) != unicode.Is(unicode.Pd, r) {
			t.Fatalf("a table differs from Go's at %U", r)
		}
	}
}

// TestTheLimitsAreThoseOfTheProtocol fails if one of the protocol's limits that appear in the settings changes. Such
// a change needs a new version of the rules.
func TestTheLimitsAreThoseOfTheProtocol(t *testing.T) {
	frozen := [...]int{maxReplicas, freshDigests, maxGroup, maxGroupBytes}
	current := [...]int{protocol.MaxReplicas, protocol.M, request.MaxGroup, request.MaxGroupBytes}
	if frozen != current {
		t.Errorf("the rules assume the limits %v, but the protocol has %v", frozen, current)
	}
}
