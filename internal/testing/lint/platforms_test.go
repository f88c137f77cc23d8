package lint_test

import (
	"go/ast"
	"go/build"
	"io"
	"path"
	"slices"
	"strings"
	"testing"
)

func TestNoTestVanishesSilentlyOnMacOS(t *testing.T) {
	t.Chdir(root)
	report(t, checkSkips(tree(t)))
}

// checkSkips finds the tests that a file's name or build constraint leaves out on macOS, unless their package has a
// test that takes their place there.
func checkSkips(sources []source) (problems []string) {
	var vanishing []source
	replaced := map[string]bool{}
	for _, s := range sources {
		if !s.test() || !slices.ContainsFunc(s.file.Decls, isTest) {
			continue
		}

		switch linux, mac := s.buildsOn("linux"), s.buildsOn("darwin"); {
		case linux && !mac:
			vanishing = append(vanishing, s)
		case mac && !linux:
			replaced[s.dir()] = true
		}
	}

	for _, s := range vanishing {
		if !replaced[s.dir()] {
			problems = append(problems, s.problem(s.file.Package,
				"these tests vanish on macOS: add a file for the other systems, with a test that skips and says why"))
		}
	}
	return problems
}

func isTest(decl ast.Decl) bool {
	f, ok := decl.(*ast.FuncDecl)
	return ok && strings.HasPrefix(f.Name.Name, "Test")
}

// buildsOn reports whether the go command compiles the file for an operating system.
func (s source) buildsOn(system string) bool {
	header := "package p"
	if comments := s.file.Comments; len(comments) > 0 {
		header = comments[0].List[0].Text + "\n\n" + header // A build constraint is the first comment.
	}

	target := build.Context{GOOS: system, GOARCH: "amd64", OpenFile: func(string) (io.ReadCloser, error) {
		return io.NopCloser(strings.NewReader(header)), nil
	}}
	matches, _ := target.MatchFile(s.dir(), path.Base(s.path)) // The compiler reports a malformed constraint.
	return matches
}

func TestCheckSkips(t *testing.T) {
	const test = "package p\nfunc TestX(t *testing.T) {}"
	want(t, checkSkips(slices.Concat(
		snippet(t, "named/a_linux_test.go", test),
		snippet(t, "named/b_test.go", test),
		snippet(t, "tagged/a_test.go", "//go:build linux\n\n"+test),
		snippet(t, "helper/a_linux_test.go", "package p\nfunc helper() {}"),
		snippet(t, "replaced/a_linux_test.go", test),
		snippet(t, "replaced/a_other_test.go", "//go:build !linux\n\n"+test),
	)), "named/a_linux_test.go", "tagged/a_test.go")
}
