//go:build !quick

package api_test

import (
	"bytes"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"
)

const modulePath = "github.com/pbft-go/pbft"

func inModule(pkg string) bool { return strings.HasPrefix(pkg+"/", modulePath+"/") }

// A module holds the declarations in all of a module's files other than tests, whatever their build constraints are.
type module struct {
	fset    *token.FileSet
	files   map[string][]*ast.File // files is indexed by import path.
	foreign types.Importer         // foreign imports the packages of other modules.
}

func load(t *testing.T, root fs.FS) *module {
	t.Helper()
	m := &module{fset: token.NewFileSet(), files: map[string][]*ast.File{}}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case d.IsDir():
			_, err := fs.Stat(root, path.Join(name, "go.mod"))
			if err == nil || d.Name() == "testdata" || strings.ContainsAny(d.Name()[:1], "._") {
				return fs.SkipDir
			}
		case strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go"):
			return m.parse(root, name)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	m.foreign = m.foreignImporter(t)
	return m
}

func (m *module) parse(root fs.FS, name string) error {
	text, err := fs.ReadFile(root, name)
	if err != nil {
		return err
	}
	file, err := parser.ParseFile(m.fset, name, text, parser.SkipObjectResolution)
	if err != nil {
		return err
	}
	ast.Inspect(file, func(n ast.Node) bool {
		if f, ok := n.(*ast.FuncType); ok {
			dropNames(f.Params)
			dropNames(f.Results)
		}
		_, isBody := n.(*ast.BlockStmt)
		return !isBody
	})
	pkg := path.Join(modulePath, path.Dir(name))
	if file.Name.Name != "main" {
		m.files[pkg] = append(m.files[pkg], file)
	}
	return nil
}

// dropNames removes the names of parameters, which can change without affecting a caller.
func dropNames(params *ast.FieldList) {
	if params == nil {
		return
	}
	var unnamed []*ast.Field
	for _, field := range params.List {
		for range max(len(field.Names), 1) {
			unnamed = append(unnamed, &ast.Field{Type: field.Type})
		}
	}
	params.List = unnamed
}

// foreignImporter reads the module's dependencies from the build cache, which is much faster than parsing them.
func (m *module) foreignImporter(t *testing.T) types.Importer {
	exports := map[string]string{"errors": ""} // Without any package, go list would describe this directory.
	for _, files := range m.files {
		for _, file := range files {
			for _, spec := range file.Imports {
				if pkg := strings.Trim(spec.Path.Value, `"`); !inModule(pkg) {
					exports[pkg] = ""
				}
			}
		}
	}
	// With -e, go list tolerates the packages that exist only on other platforms.
	// The tag keeps it from compiling the database's C library, and changes no declaration that the module uses.
	args := []string{"list", "-tags", "pebblegozstd", "-e", "-export", "-f", "{{.ImportPath}} {{.Export}}"}
	args = slices.AppendSeq(args, maps.Keys(exports))
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), "go", args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v\n%s", err, &stderr)
	}
	for line := range strings.Lines(string(out)) {
		pkg, file, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[pkg] = file
	}
	return importer.ForCompiler(m.fset, "gc", func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) })
}

// A checker type-checks the files for all platforms and build tags together. If two files declare the same name, the
// first one wins, so the module is checked once in each order.
type checker struct {
	*module
	reversed bool
	done     map[string]*types.Package
}

// Import implements types.Importer.
func (c *checker) Import(path string) (*types.Package, error) {
	if !inModule(path) {
		return c.foreign.Import(path)
	}
	if c.done[path] == nil {
		files := slices.Clone(c.files[path])
		if c.reversed {
			slices.Reverse(files)
		}
		// Duplicate declarations are expected here, and the compiler reports any real error.
		config := types.Config{Importer: c, IgnoreFuncBodies: true, Error: func(error) {}}
		c.done[path], _ = config.Check(path, c.fset, files, nil)
	}
	return c.done[path], nil
}
