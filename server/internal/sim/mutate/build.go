package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// mutationVariable is the environment variable that selects a mutation by its id.
const mutationVariable = "PBFT_MUTATION"

// selectorSource is added to every package that has a mutated function.
const selectorSource = `package %s

import "os"

var activeMutation = os.Getenv(%q)
`

// simulatorPackage is the directory of the simulator, whose tests catch a mutation unless it names other ones.
const simulatorPackage = "server/internal/sim"

// testPackage returns the directory of the tests that catch the mutation.
func (m mutation) testPackage() string { return cmp.Or(m.pkg, simulatorPackage) }

// buildTests builds the tests of a package in a new directory under dir, with all the mutations that they catch. Other
// mutations are left out, so that the packages which they would change come from the build cache.
func buildTests(dir, pkg string) (runner, error) {
	own := slices.DeleteFunc(slices.Clone(mutations), func(m mutation) bool { return m.testPackage() != pkg })
	sources, err := mutatedSources(own)
	if err != nil {
		return nil, err
	}
	dir, err = os.MkdirTemp(dir, "")
	if err != nil {
		return nil, err
	}
	overlay, err := writeOverlay(dir, sources)
	if err != nil {
		return nil, err
	}

	binary := filepath.Join(dir, "mutated.test")
	build := exec.Command("go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", binary, "./"+pkg)
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("the mutated tests of %s do not build: %w\n%s", pkg, err, out)
	}

	// Only the first failure counts. The timeout turns a mutation that hangs into one that is not caught.
	flags := []string{"-test.failfast", "-test.timeout=30m"}
	if pkg == simulatorPackage {
		flags = append(flags, "-violations=1")
	}
	return func(id string, args ...string) (string, bool) {
		cmd := exec.Command(binary, slices.Concat(flags, args)...)
		cmd.Dir = pkg
		cmd.Env = append(os.Environ(), mutationVariable+"="+id)
		out, err := cmd.CombinedOutput()
		if err != nil {
			return fmt.Sprintf("%s%v\n", out, err), false
		}
		return string(out), true
	}, nil
}

// writeOverlay writes the sources into dir, and returns the name of the file that lists them for go build.
func writeOverlay(dir string, sources map[string]string) (string, error) {
	replace := make(map[string]string)
	for name, text := range sources {
		original, err := filepath.Abs(name)
		if err != nil {
			return "", err
		}
		replace[original] = filepath.Join(dir, strings.ReplaceAll(name, string(filepath.Separator), "_"))
		if err := os.WriteFile(replace[original], []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	list, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return "", err
	}
	name := filepath.Join(dir, "overlay.json")
	return name, os.WriteFile(name, list, 0o600)
}

// mutatedSources returns, by file name, the sources that contain all the given mutations.
func mutatedSources(all []mutation) (map[string]string, error) {
	files := make(map[string]*sourceFile)
	for _, m := range all {
		byFile := make(map[string][]patch)
		for _, p := range m.patches {
			byFile[p.file] = append(byFile[p.file], p)
		}
		for name, patches := range byFile {
			if files[name] == nil {
				text, err := os.ReadFile(name)
				if err != nil {
					return nil, fmt.Errorf("%s: %w", m.id, err)
				}
				if files[name], err = parseSource(name, string(text)); err != nil {
					return nil, err
				}
			}
			if err := files[name].addMutation(m.id, patches); err != nil {
				return nil, fmt.Errorf("%s: %s: %w", m.id, name, err)
			}
		}
	}
	sources := make(map[string]string)
	for name, f := range files {
		sources[name] = f.render()
		sources[filepath.Join(filepath.Dir(name), "mutation_selector.go")] =
			fmt.Sprintf(selectorSource, f.syntax.Name, mutationVariable)
	}
	return sources, nil
}

// A sourceFile is a Go file together with the mutated versions of its functions.
type sourceFile struct {
	text   string
	fset   *token.FileSet
	syntax *ast.File

	// branches holds the statements to insert at the start of each mutated function, keyed by the position after
	// its opening brace. Each statement runs one mutated body and returns.
	branches map[token.Pos]string
}

func parseSource(name, text string) (*sourceFile, error) {
	f := &sourceFile{text: text, fset: token.NewFileSet(), branches: make(map[token.Pos]string)}
	var err error
	f.syntax, err = parser.ParseFile(f.fset, name, text, parser.SkipObjectResolution)
	return f, err
}

func (f *sourceFile) offset(p token.Pos) int { return f.fset.Position(p).Offset }

func (f *sourceFile) textOf(n ast.Node) string { return f.text[f.offset(n.Pos()):f.offset(n.End())] }

// addMutation adds a branch for the mutation to every function that its patches change.
func (f *sourceFile) addMutation(id string, patches []patch) error {
	bodies := make(map[*ast.FuncDecl]string)
	for _, p := range patches {
		if n := strings.Count(f.text, p.old); n != 1 {
			return fmt.Errorf("the text to replace must occur once, found it %d times: %q", n, p.old)
		}
		fn := f.functionWith(p.old)
		if fn == nil {
			return fmt.Errorf("the text to replace must lie within the body of one function: %q", p.old)
		}
		if bodies[fn] == "" {
			bodies[fn] = f.textOf(fn.Body)
		}
		patched := strings.Replace(bodies[fn], p.old, p.new, 1)
		if patched == bodies[fn] {
			return errors.New("a patch changes nothing, or overlaps an earlier one")
		}
		bodies[fn] = patched
	}
	for fn, body := range bodies {
		// A function literal gives the body its own labels, results and deferred calls.
		call := fmt.Sprintf("func() %s(); return", body)
		if results := fn.Type.Results; results != nil {
			call = fmt.Sprintf("return func() %s %s()", f.textOf(results), body)
		}
		f.branches[fn.Body.Lbrace+1] += fmt.Sprintf("if activeMutation == %q { %s }; ", id, call)
	}
	return nil
}

// functionWith returns the function whose body contains text, or nil if there is none.
func (f *sourceFile) functionWith(text string) *ast.FuncDecl {
	for _, decl := range f.syntax.Decls {
		if fn, ok := decl.(*ast.FuncDecl); ok && fn.Body != nil && strings.Contains(f.textOf(fn.Body), text) {
			return fn
		}
	}
	return nil
}

// render returns the text of the file with the branches inserted. Line directives keep the
// original code at its positions in stack traces.
func (f *sourceFile) render() string {
	var b strings.Builder
	done := 0
	for _, pos := range slices.Sorted(maps.Keys(f.branches)) {
		p := f.fset.Position(pos)
		fmt.Fprintf(&b, "%s%s/*line :%d:%d*/", f.text[done:p.Offset], f.branches[pos], p.Line, p.Column)
		done = p.Offset
	}
	return b.String() + f.text[done:]
}
