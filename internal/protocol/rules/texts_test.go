package rules

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	vectorFiles = "../../../server/replica/testdata/results/*.txt"
	goldenTexts = "testdata/texts.txt"

	// The kv application defines its own texts, because it is written the way a user's application would be.
	kvSource = "../../../server/statemachine/kv/kv.go"
)

// literals returns the string literals of a Go file, except for its imports.
func literals(t *testing.T, name string) (all []string) {
	t.Helper()
	file, err := parser.ParseFile(token.NewFileSet(), name, nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if literal, ok := n.(*ast.BasicLit); ok && literal.Kind == token.STRING {
			s, _ := strconv.Unquote(literal.Value) // The parser has checked it.
			all = append(all, s)
		}
		_, isImport := n.(*ast.ImportSpec)
		return !isImport
	})
	if len(all) == 0 {
		t.Fatalf("%s has no texts, so this test checks nothing", name)
	}
	return all
}

func frozenTexts(t *testing.T) []string {
	t.Helper()
	return slices.Concat(literals(t, "texts.go"), literals(t, "v0/texts.go"), literals(t, kvSource))
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// vectorResults returns the results of the golden vectors, which server/replica executes.
func vectorResults(t *testing.T) (results []string) {
	t.Helper()
	files, err := filepath.Glob(vectorFiles)
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		for line := range strings.SplitSeq(readFile(t, name), "\n") {
			if quoted, ok := strings.CutPrefix(line, "\t"); ok {
				result, err := strconv.Unquote(quoted)
				if err != nil {
					t.Fatalf("%s: %s: %v", name, quoted, err)
				}
				results = append(results, result)
			}
		}
	}
	return results
}

func TestEveryTextHasAVector(t *testing.T) {
	verbs := strings.NewReplacer("%d", `\d+`, "%q", `".*"`, "%s", ".+", "%c", ".", "%04X", "[0-9A-F]{4,}")
	results := vectorResults(t)
	for _, text := range frozenTexts(t) {
		pattern := regexp.MustCompile(verbs.Replace(regexp.QuoteMeta(text)))
		if !slices.ContainsFunc(results, pattern.MatchString) {
			t.Errorf("no golden vector has a result with the text %q", text)
		}
	}
}

// TestLaterTextsAreUnchanged pins texts from version 2 onwards, which TestEveryTextHasAVector does not cover.
func TestLaterTextsAreUnchanged(t *testing.T) {
	var got strings.Builder
	for _, text := range []Text{
		Retired, RetiredButKept, TooManyRegrants, NotALeaver, NamesTooEarly, NoOrganisation, Rejected,
		AlreadyRejected, AlreadyApproved, badOwners, badOwner, lookAlikes, KeyDisowned, NameOfOthers, KeyBarred,
	} {
		got.WriteString(string(text) + "\n")
	}
	if want := readFile(t, goldenTexts); got.String() != want {
		t.Errorf("the texts are replicated state, and must match %s: got\n%s\nwant\n%s", goldenTexts, &got, want)
	}
}
