package config

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// testdata/released.yaml is the effective configuration, with every key, that the first release printed for its
// sample file. It must still be valid and mean the same.
func TestTheFirstReleasesKeysMeanTheSame(t *testing.T) {
	old, err := os.ReadFile("testdata/released.yaml")
	if err != nil {
		t.Fatal(err)
	}
	c, err := Parse("released.yaml", old)
	if err != nil {
		t.Fatal(err)
	}
	now, err := c.YAML()
	if err != nil {
		t.Fatal(err)
	}
	lines := map[string]bool{}
	for line := range strings.Lines(regexp.MustCompile(` +#.*`).ReplaceAllString(string(now), "")) {
		lines[line] = true
	}
	for line := range strings.Lines(string(old)) {
		if !lines[line] {
			t.Errorf("%q no longer takes effect:\n%s", line, now)
		}
	}
}
