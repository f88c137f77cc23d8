package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"
)

// sample is a small module. Each line is a package, beginning with its directory.
const sample = `
server/message: package message; type Grant struct { Name string }; func (Grant) Valid() bool; func Unlisted()
gen/pbft/v1: package pbftv1; type KVClient interface { Get() }
server/statemachine: package statemachine; type State interface { Put([]byte) }; type Shut interface { shut() }
server/execution: package execution; type Store struct{}; func (*Store) Put(k []byte); func (*Store) Root(); ` +
	`func NewStore() *Store; func Other()
config: package config; import m "MODULE/server/message"; type Grant = m.Grant; const Newest = 9; ` +
	`type inner struct { Port int }; type Config struct { inner; Size [4]byte }; ` +
	`func Load(path string) (*Config, []m.Grant); func Keep[T any](T) {}
`

// sources is an importer that type-checks the packages of a sample.
type sources struct {
	text    map[string]string
	checked map[string]*types.Package
}

func (s sources) Import(path string) (*types.Package, error) {
	if p := s.checked[path]; p != nil {
		return p, nil
	}

	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, s.text[path], 0)
	if err != nil {
		return nil, err
	}
	config := types.Config{Importer: s, IgnoreFuncBodies: true}
	s.checked[path], err = config.Check(path, files, []*ast.File{file}, nil)
	return s.checked[path], err
}

func listSample(t *testing.T, text string) listing {
	t.Helper()
	s := sources{text: map[string]string{}, checked: map[string]*types.Package{}}
	var paths []string
	for line := range strings.Lines(strings.TrimSpace(text)) {
		dir, source, _ := strings.Cut(line, ": ")
		s.text[module+"/"+dir] = strings.ReplaceAll(source, "MODULE", module)
		if isTaught(dir) {
			paths = append(paths, module+"/"+dir)
		}
	}

	l, err := listPackages(s, paths)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func isTaught(dir string) bool {
	return slices.Contains(taught, dir) || slices.Contains(taught, dir+"/...")
}

func namesOf(found []breakage) string {
	return join(slices.Values(found), func(b breakage) string { return b.name })
}

func TestAChangeToGoIsABreakOnlyIfAProgramWouldNotice(t *testing.T) {
	released := listSample(t, sample)
	for _, c := range []struct{ from, to, want string }{
		{"func Load", "func load", "config.Load"},
		{"path string", "path []byte", "config.Load"},
		{"path string", "path ...string", "config.Load"},
		{"[T any]", "[T comparable]", "config.Keep"},
		{"[4]byte", "[5]byte", "config.Config.Size"},
		{"Port int", "port int", "config.Config.Port"},
		{"Port int", "Port int; hook func()", "config.Config"},
		{"Name string", "name string", "config.Grant.Name"},
		{"(Grant) Valid", "(*Grant) Valid", "config.Grant.Valid"},
		{"Newest = 9", `Newest = "9"`, "config.Newest"},
		{"Put([]byte) }", "Put([]byte); Root() }", "statemachine.State"},
		{"Put(k []byte)", "Put(k string)", "execution.NewStore"},
		{"func NewStore", "func newStore", "execution.NewStore"},
		{"{ Get() }", "{}", "pbftv1.KVClient.Get"},

		{"path string", "file string", ""},
		{"[4]byte", "[4]uint8", ""},
		{"Size [4]byte", "More bool; Size [4]byte", ""},
		{"Newest = 9", "Newest = 10", ""},
		{"[]m.Grant", "[]Grant", ""},
		{"server/message", "internal/message", ""},
		{"func Unlisted", "func unlisted", ""},
		{"func Other", "func other", ""},
		{"Root()", "root()", ""},
		{"shut() }", "shut(); More() }", ""},
		{"{ Get() }", "{ Get(); Put() }; type NewClient interface { Get() }", ""},
	} {
		t.Run(fmt.Sprint(c.from, " becomes ", c.to), func(t *testing.T) {
			if !strings.Contains(sample, c.from) {
				t.Fatal("the sample lacks that text")
			}
			current := listSample(t, strings.ReplaceAll(sample, c.from, c.to))
			if found := compare(inGo, released, current); namesOf(found) != c.want {
				t.Errorf("got the breaks %v, want %q", found, c.want)
			}
		})
	}
}

func TestEveryPackageThatTheManualPromisesIsCompared(t *testing.T) {
	manual, err := os.ReadFile("../../docs/upgrade.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(manual), "## What stays compatible\n")
	section, _, _ = strings.Cut(section, "\n#")

	promised := 0
	for _, match := range backticked.FindAllStringSubmatch(section, -1) {
		files, _ := os.ReadDir("../../" + match[1]) // Most other words name no directory.
		if !slices.ContainsFunc(files, func(f os.DirEntry) bool { return strings.HasSuffix(f.Name(), ".go") }) {
			continue
		}
		promised++
		if !isTaught(match[1]) {
			t.Errorf("docs/upgrade.md promises to keep %s compatible; add it to the list in golang.go", match[1])
		}
	}
	if promised == 0 {
		t.Error(`docs/upgrade.md names no package under "What stays compatible"`)
	}
}
