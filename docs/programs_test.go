//go:build !quick

package docs_test

import (
	"strings"
	"testing"
)

func TestThePagesShowTheRegistryOfTheExamples(t *testing.T) {
	registry := read(t, "../examples/programs/registry.star")
	for _, page := range []string{"../README.md", "programs.md"} {
		if !strings.Contains(read(t, page), registry+"```") {
			t.Errorf("%s does not show examples/programs/registry.star", page)
		}
	}
}
