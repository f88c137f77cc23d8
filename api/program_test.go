//go:build !quick

package api_test

import (
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/types"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/pbft-go/pbft/internal/testing/longtest"
)

func TestAProgramForTheLatestReleaseStillCompiles(t *testing.T) {
	longtest.Slow(t)
	release := load(t, latestRelease(t))
	program := release.writeProgram()
	if problems := release.compile(t, program); problems != "" {
		t.Fatalf("the program does not even compile against the release:\n%s", problems)
	}
	if problems := load(t, os.DirFS("..")).compile(t, program); problems != "" {
		t.Errorf("a program for the latest release no longer compiles:\n%s", problems)
	}
}

// latestRelease returns the files of the last release in the manual's table.
func latestRelease(t *testing.T) fs.FS {
	t.Helper()
	row := regexp.MustCompile("^\\| [0-9.]+ \\| `([0-9a-f]+)` ")
	var commit string
	for _, line := range readLines(t, "../docs/upgrade.md") {
		if match := row.FindStringSubmatch(line); match != nil {
			commit = match[1]
		}
	}
	if commit == "" {
		t.Fatal("docs/upgrade.md has no table of releases")
	}
	if exec.CommandContext(t.Context(), "git", "cat-file", "-e", commit+"^{commit}").Run() != nil {
		longtest.Unable(t, "this clone lacks commit %s; fetch the whole history to test against that release", commit)
	}
	archive, err := exec.CommandContext(t.Context(), "git", "-C", "..", "archive", "--format=zip", "-0", commit).Output()
	if err != nil {
		t.Fatal(err)
	}
	files, err := zip.NewReader(bytes.NewReader(archive), int64(len(archive)))
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// compile type-checks a program that imports the module. It returns the errors, each with the line that caused it.
func (m *module) compile(t *testing.T, program string) string {
	t.Helper()
	file, err := parser.ParseFile(m.fset, "program.go", program, parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(program, "\n")
	var problems strings.Builder
	config := types.Config{
		Importer: &checker{module: m, done: map[string]*types.Package{}},
		Error: func(err error) {
			problem, _ := errors.AsType[types.Error](err) // The type checker reports no other errors.
			fmt.Fprintf(&problems, "%s\n\t%s\n", lines[m.fset.Position(problem.Pos).Line-1], problem.Msg)
		},
	}
	_, _ = config.Check("example.com/program", m.fset, []*ast.File{file}, nil) // The errors are collected above.
	return problems.String()
}

func TestTheProgramNoticesWhatAUserWould(t *testing.T) {
	const (
		public = `package p; import (a "PATH"; b "PATH"); func Get() map[int][]*a.T; func Put(string, ...b.T)`
		inner  = `type T struct { Field ID }; type ID [4]byte; func (*T) Method(func(ID)) error`
	)
	build := func(path string, changes ...string) *module {
		r := strings.NewReplacer(append(changes, "PATH", modulePath+"/internal/"+path)...)
		return load(t, fstest.MapFS{
			"p/p.go":                     {Data: []byte(r.Replace(public))},
			"internal/" + path + "/x.go": {Data: []byte(r.Replace("package x; " + inner))},
			"internal/copy/x.go":         {Data: []byte("package x; " + inner)},
		})
	}
	program := build("x").writeProgram()
	if problems := build("layer/renamed").compile(t, program); problems != "" {
		t.Errorf("moving an internal package breaks the program:\n%s", problems)
	}
	for name, change := range map[string][]string{
		"a function is gone":          {"Get", "get"},
		"a field is gone":             {"Field", "field"},
		"a method has another result": {"error", "bool"},
		"an array has another length": {"[4]", "[5]"},
		"one type becomes two":        {`b "PATH"`, `b "` + modulePath + `/internal/copy"`},
	} {
		if build("x", change...).compile(t, program) == "" {
			t.Errorf("the program still compiles although %s:\n%s", name, program)
		}
	}
}
