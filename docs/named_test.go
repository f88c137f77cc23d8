//go:build !quick

package docs_test

import (
	"os"
	"regexp"
	"testing"
)

// namedPlace matches a line of testdata/named.txt that is not a comment.
var namedPlace = regexp.MustCompile(`(?m)^[^#\n].*`)

// The tests of the commands check the present messages. This one covers those that can no longer be changed.
func TestEveryPlaceThatAReleaseNamesStillExists(t *testing.T) {
	places := namedPlace.FindAllString(read(t, "testdata/named.txt"), -1)
	if len(places) == 0 {
		t.Fatal("testdata/named.txt lists nothing")
	}

	for _, place := range places {
		if len(brokenLinks(os.DirFS("."), "README.md", "[place]("+place+")")) > 0 {
			t.Errorf("a released message names docs/%s, which is gone: restore it, with a sentence that leads on", place)
		}
	}
}
