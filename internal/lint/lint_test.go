// Package lint_test enforces the rules of this repository that no linter covers: which packages may import which, that
// the consensus core depends on neither map order nor the scheduler, and that the docs name only things that exist. The
// checks are in check_test.go, and self_test.go shows that each of them can fail. All other rules are in .golangci.yml.
package lint_test

import (
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
)

// root is the root of the repository. Each test changes to it by itself, because the go command's test cache does not
// track files that are opened before the tests run.
const root = "../.."

// shared lists the packages that any package may import. They hold the protocol's common limits, the rules for when to
// believe replicas and for who gives way at a shared limit, and the types of requests, results and vouchers.
var shared = []string{"internal/agree", "internal/crowd", "internal/protocol", "internal/request", "internal/voucher"}

// mayImport lists, for each package, the packages of this module that it may import. The pattern x/... matches x and
// everything below it, and an exact key takes precedence over a pattern.
//
// Imports run one way, from the two programs down to crypto. Only packages that speak protobuf import gen. Client and
// server code meet only in internal/proxy and in the file format of server/backup. Test files may import anything.
var mayImport = map[string][]string{
	"internal/protocol":       {},
	"internal/request":        {"crypto", "internal/zip215"},
	"internal/rules":          {"crypto"},
	"internal/longtest":       {},
	"internal/testhook":       {},
	"internal/trust":          {"crypto", "server/message"},
	"internal/membership":     {"config", "crypto", "gen/...", "internal/cli", "internal/identity", "internal/rules", "internal/trust", "server/message"},
	"internal/testdisk":       {"internal/longtest", "internal/testhook"},
	"internal/history":        {"crypto", "gen/..."},
	"internal/agree":          {},
	"internal/crowd":          {},
	"internal/zip215":         {},
	"internal/testport":       {"internal/testhook"},
	"internal/voucher":        {"crypto", "crypto/sha256pair"},
	"config":                  {"crypto", "internal/rules"},
	"crypto":                  {"crypto/sha256pair"},
	"crypto/sha256pair":       {},
	"docs":                    {},
	"gen/...":                 {},
	"wire/...":                {"crypto", "gen/...", "internal/testhook", "wire/..."},
	"cmd/pbft":                {"internal/cli", "internal/pbft"},
	"cmd/pbftd":               {"internal/cli", "internal/pbftd"},
	"client":                  {"internal/cli", "internal/pbft"}, // client and server are the programs' original names.
	"server":                  {"internal/cli", "internal/pbftd"},
	"internal/cli":            {},
	"internal/proxy":          {"client/pbftclient", "config", "crypto", "gen/...", "server/consensus", "server/gateway", "server/message", "wire/..."}, // The proxy is a client that answers like a replica.
	"internal/founding":       {"config", "crypto", "internal/identity", "internal/rules"},
	"internal/identity":       {"crypto", "internal/cli"},
	"internal/pbft":           {"client/pbftclient", "config", "crypto", "gen/...", "internal/cli", "internal/history", "internal/identity", "internal/membership", "internal/proxy", "internal/rules", "internal/trust", "server/backup", "server/message", "wire/..."},
	"internal/pbftd":          {"config", "crypto", "internal/cli", "internal/founding", "internal/identity", "internal/membership", "internal/rules", "internal/trust", "server/backup", "server/logqueue", "server/replica", "server/statemachine/..."},
	"client/pbftclient":       {"config", "crypto", "gen/...", "internal/cli", "internal/history", "internal/identity", "internal/membership", "internal/rules", "internal/trust", "wire/..."},
	"server/auth":             {"crypto"},
	"server/backup":           {"config", "crypto", "internal/membership", "internal/trust", "server/execution", "server/message"},
	"server/consensus":        {"crypto", "server/message"},
	"server/driver":           {"crypto", "server/consensus", "server/execution", "server/message"},
	"server/execution":        {"crypto", "internal/rules", "server/consensus", "server/execution/...", "server/message", "server/statemachine"},
	"server/execution/merkle": {"crypto"},
	"server/gateway":          {"config", "crypto", "docs", "gen/...", "internal/identity", "server/auth", "server/consensus", "server/execution", "server/message", "wire/..."},
	"server/perfbudget":       {}, // It has only tests, which measure other packages.
	"server/logqueue":         {},
	"server/message":          {"crypto"},
	"server/replica":          {"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/rules", "internal/trust", "server/...", "wire/..."}, // It needs gen to fill in the admin service's answers.
	"server/replica/...":      {"config", "crypto", "gen/...", "internal/identity", "internal/testport", "server/replica"},                                               // These are clusters for tests.
	"server/sim":              {"crypto", "internal/rules", "internal/trust", "server/auth", "server/consensus", "server/driver", "server/execution", "server/message", "server/statemachine/...", "server/storage/..."},
	"server/sim/...":          {"server/sim"}, // These programs run the simulator.
	"server/statemachine":     {},
	"server/statemachine/...": {"server/statemachine"},
	"server/storage":          {"config", "crypto", "internal/testhook", "server/consensus", "server/message", "server/storage/..."},
	"server/storage/...":      {"crypto", "server/consensus", "server/message", "server/storage/file"},
	"server/transport":        {"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/trust", "server/auth", "server/message", "wire/..."},
}

// importRow matches a row in the table of packages in docs/architecture.md.
var importRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| .+ \\| (.+) \\|$")

func TestTheArchitectureShowsTheImports(t *testing.T) {
	t.Chdir(root)
	text, err := os.ReadFile("docs/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	shown := map[string]string{}
	for _, row := range importRow.FindAllStringSubmatch(string(text), -1) {
		shown[row[1]] = row[2]
	}
	for pkg, allowed := range mayImport {
		want := "-"
		if len(allowed) > 0 {
			want = "`" + strings.Join(allowed, "`, `") + "`"
		}
		if shown[pkg] != want {
			t.Errorf("docs/architecture.md: %s may import %q, the table says %q", pkg, want, shown[pkg])
		}
		delete(shown, pkg)
	}
	for pkg := range shown {
		t.Errorf("docs/architecture.md: package %s is not in the table mayImport", pkg)
	}
}

// deterministic lists the packages in which the same inputs must produce the same effects, byte for byte.
var deterministic = []string{"server/consensus", "server/message"}

func TestImportsRunOneWay(t *testing.T) {
	t.Chdir(root)
	report(t, checkImports(tree(t), mayImport))
}

func TestTheCoreIsDeterministic(t *testing.T) {
	t.Chdir(root)
	for _, dir := range deterministic {
		files := production(tree(t), dir)
		if len(files) == 0 {
			t.Errorf("%s has no Go file, so this test checks nothing: mend the list deterministic", dir)
			continue
		}
		report(t, checkSequential(files))
		report(t, checkMapOrder(files, typesOf(t, files)))
	}
}

// foreign lists the names that documents may use even though nothing in the repository declares them. Each value says
// what the name refers to.
var foreign = map[string]string{
	"admin.pem":            "a file that pbftd init makes",
	"alice.pem":            "a user's",
	"cluster.crt":          "a file that pbftd init makes",
	"replica.pem":          "a file that pbftd describe makes",
	"run.log":              "a file that the lifecycle test writes",
	"loader.log":           "a file that the lifecycle test writes",
	"ACCEPTED":             "a text in JSON",
	"misc.network_timeout": "a key of pbft.yaml in another one",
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
	all := ""
	for _, file := range append(files, "README.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Error(err)
			continue
		}
		report(t, checkDocument(file, string(text), root, names))
		all += string(text)
	}
	for name := range foreign {
		if !strings.Contains(all, "`"+name+"`") {
			t.Errorf("no document names %s: take it out of the list foreign", name)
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

var parseTree = sync.OnceValues(func() ([]source, error) {
	var sources []source
	fset := token.NewFileSet()
	err := filepath.WalkDir(".", func(name string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() {
			if name != "." && notOurs(name) {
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
})

// notOurs reports whether dir is one of the directories that the go command also leaves out of ./... patterns.
func notOurs(dir string) bool {
	base := filepath.Base(dir)
	if base == "testdata" || base == "vendor" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// production returns the files in dir that are not tests.
func production(sources []source, dir string) []source {
	return slices.DeleteFunc(slices.Clone(sources), func(s source) bool { return s.dir() != dir || s.test() })
}
