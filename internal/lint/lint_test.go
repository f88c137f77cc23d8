// Package lint_test holds this repository's own rules, those that no linter knows: who
// may import whom, that the consensus core does not depend on map order or the scheduler,
// and that the docs name only what exists. check_test.go has the checks, and self_test.go
// shows that each of them can fail. Other rules are in .golangci.yml.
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

// root is the root of the repository. Tests go there themselves: what is opened before
// they run does not count for the go command's cache.
const root = "../.."

// shared are the packages that any other may import: the numbers that all parts of the protocol
// share, the rules for whom to believe and who gives way, and the types of requests, results and vouchers.
var shared = []string{"internal/agree", "internal/crowd", "internal/protocol", "internal/request", "internal/voucher"}

// mayImport says which packages of this module a package may import; x/... is
// x and all below it, and a key without dots goes before one with them.
// Imports run one way, from the two programs down to crypto. Only what speaks
// protobuf imports gen, and client and server meet in internal/proxy alone, and in the
// format of server/backup. Test files may import what they like.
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
	"client":                  {"internal/cli", "internal/pbft"}, // the first names of the two
	"server":                  {"internal/cli", "internal/pbftd"},
	"internal/cli":            {},
	"internal/proxy":          {"client/pbftclient", "config", "crypto", "gen/...", "server/consensus", "server/gateway", "server/message", "wire/..."}, // a client that answers like a replica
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
	"server/perfbudget":       {}, // tests only: they measure the others
	"server/logqueue":         {},
	"server/message":          {"crypto"},
	"server/replica":          {"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/rules", "internal/trust", "server/...", "wire/..."}, // gen: it fills in the admin service's answers
	"server/replica/...":      {"config", "crypto", "gen/...", "internal/identity", "internal/testport", "server/replica"},                                               // clusters for tests
	"server/sim":              {"crypto", "internal/rules", "internal/trust", "server/auth", "server/consensus", "server/driver", "server/execution", "server/message", "server/statemachine/...", "server/storage/..."},
	"server/sim/...":          {"server/sim"}, // programs that run it
	"server/statemachine":     {},
	"server/statemachine/...": {"server/statemachine"},
	"server/storage":          {"config", "crypto", "internal/testhook", "server/consensus", "server/message", "server/storage/..."},
	"server/storage/...":      {"crypto", "server/consensus", "server/message", "server/storage/file"},
	"server/transport":        {"config", "crypto", "gen/...", "internal/identity", "internal/membership", "internal/trust", "server/auth", "server/message", "wire/..."},
}

// importRow is a row of the table of packages in docs/architecture.md.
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

// deterministic are the packages where the same inputs must give the same
// effects, byte for byte.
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

// foreign are the names that documents may use although nothing here declares
// them, each with what it belongs to.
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

// tree is every Go file of this module.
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

// notOurs are the folders that the go command leaves out of ./... too.
func notOurs(dir string) bool {
	base := filepath.Base(dir)
	if base == "testdata" || base == "vendor" || strings.HasPrefix(base, ".") || strings.HasPrefix(base, "_") {
		return true
	}
	_, err := os.Stat(filepath.Join(dir, "go.mod"))
	return err == nil
}

// production are the files of a folder that a program is built from.
func production(sources []source, dir string) []source {
	return slices.DeleteFunc(slices.Clone(sources), func(s source) bool { return s.dir() != dir || s.test() })
}
