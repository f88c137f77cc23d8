//go:build !quick

package docs_test

import (
	"strings"
	"testing"
)

func TestThePageOnProgramsShowsTheRegistryOfTheExamples(t *testing.T) {
	registry := read(t, "../examples/programs/registry.star")
	if !strings.Contains(read(t, "programs.md"), registry+"```") {
		t.Error("programs.md does not show examples/programs/registry.star")
	}
}
