package lint_test

import (
	"fmt"
	"go/ast"
	"go/types"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The steps test and suites of .ci/run divide the packages of the main module between them, the steps samples and slow
// find the slow tests, and the steps tools and etcd test the listed modules. These checks find what would escape them.

func TestEveryTestRunsInSomeTier(t *testing.T) {
	t.Chdir(root)
	sources, err := parseBelow(".", ignored)
	if err != nil {
		t.Fatal(err)
	}

	tested := append(arrayIn(t, readFile(t, ".ci/run"), "modules"), ".")
	report(t, checkTiers(sources, func(dir string) bool { return slices.Contains(tested, moduleOf(dir)) }))
}

func TestTheWorkflowsRunEveryStepOnce(t *testing.T) {
	t.Chdir(root)
	script := readFile(t, ".ci/run")
	gate := arrayIn(t, script, "gate")
	report(t, checkWorkflow(readFile(t, ".github/workflows/ci.yml"), gate))

	// The gate has run on every change, so the night repeats only those of its steps that do more in the full tier.
	nightly := arrayIn(t, script, "separate")
	for _, step := range slices.Concat(gate, arrayIn(t, script, "beyond")) {
		if !slices.Contains(gate, step) || strings.Contains(functionIn(t, script, step), "$full") {
			nightly = append(nightly, "all "+step)
		}
	}
	report(t, checkWorkflow(readFile(t, ".github/workflows/nightly.yml"), nightly))
}

func TestTheGateRunsTheTestCommandOfTheREADME(t *testing.T) {
	t.Chdir(root)
	command := regexp.MustCompile(`(?m)^go test .*\n`).FindString(readFile(t, "README.md"))
	if command == "" {
		t.Fatal("README.md has no test command")
	}

	for _, name := range []string{".ci/run", "Makefile"} {
		if !strings.Contains(readFile(t, name), command) {
			t.Errorf("%s does not run the README's command: %s", name, command)
		}
	}
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// arrayIn returns the elements of an array that a shell script declares on one line.
func arrayIn(t *testing.T, script, name string) []string {
	t.Helper()
	match := regexp.MustCompile(`(?m)^` + name + `=\((.+)\)$`).FindStringSubmatch(script)
	if match == nil {
		t.Fatalf("the script has no array %s", name)
	}
	return strings.Fields(match[1])
}

// functionIn returns the text of a function that a shell script declares.
func functionIn(t *testing.T, script, name string) string {
	t.Helper()
	text := regexp.MustCompile(`(?ms)^` + name + `\(\) \{.*?^\}`).FindString(script)
	if text == "" {
		t.Fatalf("the script has no function %s", name)
	}
	return text
}

// moduleOf returns the directory of the module that a directory belongs to.
func moduleOf(dir string) string {
	for ; dir != "."; dir = path.Dir(dir) {
		if _, err := os.Stat(path.Join(dir, "go.mod")); err == nil {
			break
		}
	}
	return dir
}

// checkWorkflow compares the steps that a workflow runs with those that it should run once each. A step of the full
// tier is written as "all NAME".
func checkWorkflow(workflow string, wanted []string) (problems []string) {
	missing := slices.Clone(wanted)
	for line := range strings.Lines(workflow) {
		line, _, _ = strings.Cut(line, "#")
		_, arguments, _ := strings.Cut(line, "bash .ci/run ")
		arguments, full := strings.CutPrefix(arguments, "all ")

		for step := range strings.FieldsSeq(arguments) {
			if full {
				step = "all " + step
			}
			if i := slices.Index(missing, step); i >= 0 {
				missing = slices.Delete(missing, i, i+1)
			} else {
				problems = append(problems, fmt.Sprintf("the workflow repeats the work of bash .ci/run %s", step))
			}
		}
	}

	for _, step := range missing {
		problems = append(problems, fmt.Sprintf("no job of the workflow runs bash .ci/run %s", step))
	}
	return problems
}

// checkTiers finds the tests that no step would run. tested reports whether some step tests a directory's module.
func checkTiers(sources []source, tested func(dir string) bool) (problems []string) {
	suites := map[string]bool{}
	for _, s := range sources {
		if s.test() && s.leftOutOfQuick() {
			suites[s.dir()] = true
		}
	}

	for _, s := range sources {
		if !s.test() {
			continue
		}

		problem := ""
		switch hasTests := slices.ContainsFunc(s.file.Decls, isTest); {
		case !tested(s.dir()):
			problem = "no step tests this module: add it to the modules in .ci/run"
		case suites[s.dir()] && !s.leftOutOfQuick():
			problem = `this package is a suite: begin the file with "//go:build !quick" and a blank line`
		case hasTests && !s.buildsOn("linux") && !s.buildsOn("darwin"):
			problem = "no step sets the build tags that these tests need"
		}
		if problem != "" {
			problems = append(problems, s.problem(s.file.Package, "%s", problem))
		}
		problems = append(problems, checkSlowTests(s)...)
	}
	return problems
}

// leftOutOfQuick reports whether the file has the build constraint that the step suites looks for.
func (s source) leftOutOfQuick() bool {
	if len(s.file.Comments) == 0 {
		return false
	}
	first := s.file.Comments[0].List[0].Text
	return strings.HasPrefix(first, "//go:build ") && strings.Contains(first, "!quick")
}

// checkSlowTests finds the calls of longtest.Slow that skip a test which no step would then select.
func checkSlowTests(s source) (problems []string) {
	for _, decl := range s.file.Decls {
		ast.Inspect(decl, func(n ast.Node) bool {
			call, ok := n.(*ast.CallExpr)
			if !ok || types.ExprString(call.Fun) != "longtest.Slow" {
				return true
			}

			switch {
			case strings.HasPrefix(s.path, "tools/"):
				problems = append(problems, s.problem(call.Pos(), "no step selects the slow tests of the tools"))
			case !isTest(decl) || s.lineOf(call.Pos()) != s.lineOf(decl.Pos())+1:
				problems = append(problems, s.problem(call.Pos(), "longtest.Slow must be the first line of a test"))
			}
			return true
		})
	}
	return problems
}

func TestCheckTiers(t *testing.T) {
	const (
		test  = "package p\nfunc TestX(t *testing.T) {}"
		slow  = "package p\nfunc TestX(t *testing.T) {\n\tlongtest.Slow(t)\n}"
		suite = "//go:build !quick\n\n"
	)
	want(t, checkTiers(slices.Concat(
		snippet(t, "quick/a_test.go", test),
		snippet(t, "quick/b_test.go", slow),
		snippet(t, "quick/mac_test.go", "//go:build !linux\n\n"+test),
		snippet(t, "quick/tagged_test.go", "//go:build liar\n\n"+test),
		snippet(t, "quick/late_test.go", strings.Replace(slow, "\t", "\tt.Parallel()\n\t", 1)),
		snippet(t, "quick/helper_test.go", strings.Replace(slow, "TestX", "helper", 1)),
		snippet(t, "suite/a_test.go", suite+test),
		snippet(t, "suite/b.go", "package p"),
		snippet(t, "suite/forgotten_test.go", test),
		snippet(t, "tools/slow_test.go", slow),
		snippet(t, "unlisted/a_test.go", test),
	), func(dir string) bool { return dir != "unlisted" }),
		"quick/tagged_test.go", "quick/late_test.go", "quick/helper_test.go", "suite/forgotten_test.go",
		"tools/slow_test.go", "unlisted/a_test.go")
}

func TestCheckWorkflow(t *testing.T) {
	const workflow = "- bash .ci/run all lint tidy\n- bash .ci/run race\n" +
		"# - bash .ci/run all fuzz\n- bash .ci/run all tidy\n"
	want(t, checkWorkflow(workflow, []string{"all lint", "all tidy", "all race", "all fuzz"}),
		"repeats the work of bash .ci/run race", "repeats the work of bash .ci/run all tidy",
		"runs bash .ci/run all race", "runs bash .ci/run all fuzz")
}
