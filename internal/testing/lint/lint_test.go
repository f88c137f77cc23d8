// Package lint_test enforces the rules of this repository that no linter covers: which packages may import which, that
// the consensus core depends on neither map order nor the scheduler, and that the docs name only things that exist. The
// checks are in check_test.go, and self_test.go shows that each of them can fail. statements_test.go does both for the
// rule that a statement does one thing, and tiers_test.go for the rule that CI runs every test. All other rules are in
// .golangci.yml.
package lint_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// root is the root of the repository. Each test changes to it by itself, because the go command's test cache does not
// track files that are opened before the tests run.
const root = "../../.."

// deterministic lists the packages in which the same inputs must produce the same effects, byte for byte.
var deterministic = []string{
	"internal/protocol/message", "internal/protocol/replies", "server/internal/consensus",
	"server/internal/consensus/flow", "server/internal/cputime",
}

// concurrent is the only file in those packages that may wait. .golangci.yml keeps the core from using it.
const concurrent = "server/internal/cputime/scheduler.go"

func TestTheCoreIsDeterministic(t *testing.T) {
	t.Chdir(root)
	for _, dir := range deterministic {
		files := production(tree(t), dir)
		if len(files) == 0 {
			t.Errorf("%s has no Go files, so this test checks nothing: correct the list named deterministic", dir)
			continue
		}
		report(t, checkMapOrder(files, typesOf(t, files)))
		report(t, checkSequential(slices.DeleteFunc(files, func(s source) bool { return s.path == concurrent })))
	}
}

// foreign lists the names that documents may use even though nothing in the repository declares them. Each value says
// what the name refers to.
var foreign = map[string]string{
	"admin.pem":              "a file that pbftd init creates",
	"cluster.crt":            "a file that pbftd init creates",
	"replica.pem":            "a file that pbftd describe creates",
	"run.log":                "a file that the lifecycle test writes",
	"Mutex.IsOwner":          "a method in etcd's client",
	"AsyncClient":            "a class of the Python library",
	"pbft.caller":            "a function that programs call",
	"pbft.check_space":       "a function that programs call",
	"pbft.administrator":     "a function that programs call",
	"pbft.organisation":      "a function that programs call",
	"pbft.parse_decimal":     "a function that programs call",
	"pbft.organisation_id":   "a function that programs call",
	"pbft.organisation_name": "a function that programs call",
	"pbft.format_decimal":    "a function that programs call",
	"pbft.timers":            "a function that programs call",
	"pbft.request_id":        "a function that programs call",
	"pbft.set_timer":         "a function that programs call",
	"json.decode":            "a function that programs call",
	"json.encode":            "a function that programs call",
	"pbft.seed":              "a function that programs call",
	"pbft.time_us":           "a function that programs call",
	"ACCEPTED":               "a JSON string",
	"misc.network_timeout":   "a nested key of pbft.yaml",
}

func TestDocumentsNameWhatExists(t *testing.T) {
	t.Chdir(root)
	root := os.DirFS(".")
	names, err := namesOf(tree(t), root)
	if err != nil {
		t.Fatal(err)
	}
	files, err := filepath.Glob("docs/*.md")
	if err != nil {
		t.Fatal(err)
	}
	nested, _ := filepath.Glob("docs/*/*.md")
	all := ""
	for _, file := range append(append(files, nested...), "README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Error(err)
			continue
		}
		report(t, checkDocument(file, string(text), root, names))
		all += string(text)
	}
	for name := range foreign {
		if !strings.Contains(all, "`"+name+"`") && !strings.Contains(all, "`"+name+"()`") {
			t.Errorf("no document mentions %s: remove it from the list named foreign", name)
		}
	}
}

func report(t *testing.T, problems []string) {
	t.Helper()
	for _, p := range problems {
		t.Error(p)
	}
}

// tree returns all Go files of this module, parsed.
func tree(t *testing.T) []source {
	t.Helper()
	sources, err := parseTree()
	if err != nil {
		t.Fatal(err)
	}
	return sources
}

var parseTree = sync.OnceValues(func() ([]source, error) { return parseBelow(".", notOurs) })

// parseBelow parses the Go files in and below top, except in the directories for which skip returns true.
func parseBelow(top string, skip func(dir string) bool) ([]source, error) {
	var sources []source
	fset := token.NewFileSet()
	err := filepath.WalkDir(top, func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != top && skip(name) {
				return filepath.SkipDir
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(fset, name, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		sources = append(sources, source{path: filepath.ToSlash(name), fset: fset, file: file})
		return nil
	})
	return sources, err
}

// notOurs reports whether dir is one of the directories that the go command also leaves out of ./... patterns.
func notOurs(dir string) bool {
	if ignored(dir) {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// ignored reports whether the go command ignores dir because of its name.
func ignored(dir string) bool {
	base := filepath.Base(dir)
	return base == "testdata" || base == "vendor" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_")
}

// production returns the files in dir that are not tests.
func production(sources []source, dir string) []source {
	return slices.DeleteFunc(slices.Clone(sources), func(s source) bool { return s.dir() != dir || s.test() })
}

// fileMaps lists, for each large package, the file whose comment tells a reader which file holds which subject.
var fileMaps = []string{
	"client/pbftclient/client.go", "server/internal/consensus/doc.go", "server/internal/execution/doc.go",
	"server/internal/gateway/doc.go", "server/replica/replica.go",
}

func TestEveryFileIsInTheMapOfItsPackage(t *testing.T) {
	t.Chdir(root)
	for _, file := range fileMaps {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		paths, err := filepath.Glob(filepath.Join(filepath.Dir(file), "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		report(t, checkFileMap(file, string(text), paths))
	}
}
