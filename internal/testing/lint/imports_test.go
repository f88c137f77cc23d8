package lint_test

import (
	"maps"
	"os"
	"regexp"
	"slices"
	"testing"
)

// A layer is a folder in internal, together with the importable packages that belong beside it.
type layer struct {
	name string
	// level orders the layers. A package may import packages of its own layer, and of any layer with a lower level.
	level int
	// public lists the layer's packages outside internal. The pattern x/... matches x and everything below it, and the
	// longest pattern that matches a package decides.
	public []string
}

// layers lists the layers from the bottom up. Test files may import anything.
var layers = []layer{
	{"base", 0, []string{".", "crypto/...", "docs", "gen/...", "wire/..."}},
	{"protocol", 1, []string{"config", "internal/protocol/message", "server/statemachine/..."}},
	{"cluster", 2, nil},
	{"history", 3, []string{"wire"}},
	{"etcd", 4, nil},
	{"program", 4, nil},
	{"client", 5, []string{"client/..."}},
	{"replica", 5, []string{"server/..."}},
	{"frontend", 6, nil},
	{"cmd", 7, []string{"client", "cmd/...", "examples/...", "server", "server/pbftd"}},
	{"testing", 8, []string{"server/internal/testing/perfbudget", "server/replica/replicatest", "server/internal/sim/..."}},
}

// crossings lists the imports that are allowed although the layers forbid them.
var crossings = map[string]string{
	"client/pbftbackup": "server/backup", // Clients write the files that replicas are restored from.
}

func TestImportsRunDownwards(t *testing.T) {
	t.Chdir(root)
	report(t, checkImports(tree(t), layers, crossings))
}

// packageRow matches a row in the tables of packages in architecture.md.
var packageRow = regexp.MustCompile("(?m)^\\| `([^`]+)` \\| .+ \\|$")

func TestTheArchitectureDescribesEveryPackage(t *testing.T) {
	t.Chdir(root)
	text, err := os.ReadFile("docs/internals/architecture.md")
	if err != nil {
		t.Fatal(err)
	}
	rows := packageRow.FindAllStringSubmatch(string(text), -1)
	packages := map[string]bool{}
	for _, s := range tree(t) {
		if !s.test() {
			packages[s.dir()] = true
		}
	}
	for _, pkg := range slices.Sorted(maps.Keys(packages)) {
		if !slices.ContainsFunc(rows, func(row []string) bool { return covers(row[1], pkg) }) {
			t.Errorf("docs/internals/architecture.md does not describe package %s", pkg)
		}
	}
}
