package lint_test

import (
	"go/doc"
	"slices"
	"strings"
	"testing"
)

// Go's reference lists every importable package with its first sentence, and a reader must see there which to ignore.
func TestEveryImportablePackageIsInTheOverviewOrSaysThatItIsADetail(t *testing.T) {
	t.Chdir(root)
	recommended, _, _ := strings.Cut(readFile(t, "doc.go"), "# Everything else")

	for _, s := range tree(t) {
		isInternal := slices.Contains(strings.Split(s.dir(), "/"), "internal")
		if s.file.Doc == nil || s.test() || isInternal || s.dir() == "." || s.file.Name.Name == "main" {
			continue
		}

		summary := new(doc.Package).Synopsis(s.file.Doc.Text())
		isDetail := strings.Contains(summary, "is an implementation detail")
		isRecommended := strings.Contains(recommended, "["+module+"/"+s.dir()+"]")
		if isDetail == isRecommended {
			t.Errorf("%s: either doc.go must recommend the package, or its summary must call it an implementation detail: %s",
				s.path, summary)
		}
	}
}
