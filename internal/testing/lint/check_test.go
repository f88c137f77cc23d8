package lint_test

import (
	"bytes"
	"fmt"
	"go/ast"
	"go/importer"
	"go/token"
	"go/types"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const module = "github.com/pbft-go/pbft"

// source is a parsed Go file. Its path is slash-separated and relative to the root of the repository.
type source struct {
	path string
	fset *token.FileSet
	file *ast.File
}

func (s source) dir() string { return path.Dir(s.path) }
func (s source) test() bool  { return strings.HasSuffix(s.path, "_test.go") }

func (s source) lineOf(pos token.Pos) int { return s.fset.Position(pos).Line }

// problem formats a finding in the style of the go command: file and line, then the message.
func (s source) problem(pos token.Pos, format string, args ...any) string {
	return fmt.Sprintf("%s:%d: ", s.path, s.lineOf(pos)) + fmt.Sprintf(format, args...)
}

func (s source) imports() map[string]token.Pos {
	found := map[string]token.Pos{}
	for _, spec := range s.file.Imports {
		if p, err := strconv.Unquote(spec.Path.Value); err == nil {
			found[p] = spec.Pos()
		}
	}
	return found
}

// covers reports whether pattern matches pkg. The pattern x/... matches x and every package below it.
func covers(pattern, pkg string) bool {
	base, below := strings.CutSuffix(pattern, "/...")
	return pkg == base || below && strings.HasPrefix(pkg, base+"/")
}

// checkImports reports the packages that are in none of the folders, and the imports that run upwards.
func checkImports(sources []source, folders []string) (problems []string) {
	place := func(pkg string) int {
		holds := func(folder string) bool { return covers(folder+"/...", pkg) }
		return slices.IndexFunc(folders, func(entry string) bool { return slices.ContainsFunc(strings.Fields(entry), holds) })
	}

	for _, s := range sources {
		if supportsTests(s) || s.dir() == "." {
			continue
		}
		if place(s.dir()) < 0 {
			problems = append(problems, s.problem(s.file.Package,
				"package %s is in none of the folders of docs/internals/architecture.md", s.dir()))
			continue
		}
		for imported, pos := range s.imports() {
			if pkg, ours := strings.CutPrefix(imported, module+"/"); ours && place(pkg) < place(s.dir()) {
				problems = append(problems, s.problem(pos, "%s must not import %s, which is not below it", s.dir(), pkg))
			}
		}
	}
	return problems
}

// checkSequential reports go and select statements, whose behaviour depends on the scheduler.
func checkSequential(sources []source) (problems []string) {
	for _, s := range sources {
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n.(type) {
			case *ast.GoStmt:
				problems = append(problems, s.problem(n.Pos(), "a go statement: the host owns the goroutines, so return an "+
					"effect instead"))
			case *ast.SelectStmt:
				problems = append(problems, s.problem(n.Pos(),
					"a select chooses at random: the host owns the channels, so accept an input instead"))
			}
			return true
		})
	}
	return problems
}

// ordered lists the functions whose result does not depend on the order in which their iterator yields values.
var ordered = []string{"slices.Sorted", "slices.SortedFunc", "slices.SortedStableFunc"}

// checkMapOrder reports loops over a map, and calls of maps.All, maps.Keys and maps.Values whose result is not sorted
// straight away. A comment of the form "//maporder: reason" on the same line or the line above suppresses the report.
func checkMapOrder(sources []source, info *types.Info) (problems []string) {
	const cure = "depends on map order: range over sorted keys, or say why it does not matter with //maporder: reason"
	for _, s := range sources {
		excused := excusedLines(s)
		sorted := map[ast.Expr]bool{}
		flag := func(n ast.Node, what string) {
			if line := s.lineOf(n.Pos()); !excused[line] && !excused[line-1] {
				problems = append(problems, s.problem(n.Pos(), "%s %s", what, cure))
			}
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.RangeStmt:
				if mayBeMap(info.TypeOf(n.X)) {
					flag(n, "this loop")
				}
			case *ast.CallExpr:
				name := callee(info, n)
				if slices.Contains(ordered, name) {
					sorted[n.Args[0]] = true
				}
				if (name == "maps.All" || name == "maps.Keys" || name == "maps.Values") && !sorted[n] {
					flag(n, name)
				}
			}
			return true
		})
	}
	return problems
}

func excusedLines(s source) map[int]bool {
	lines := map[int]bool{}
	for _, group := range s.file.Comments {
		for _, c := range group.List {
			if reason, ok := strings.CutPrefix(c.Text, "//maporder:"); ok && strings.TrimSpace(reason) != "" {
				lines[s.lineOf(c.Pos())] = true
			}
		}
	}
	return lines
}

// mayBeMap reports whether t is a map, or a type parameter that could stand for one.
func mayBeMap(t types.Type) bool {
	if _, param := types.Unalias(t).(*types.TypeParam); param {
		return true
	}
	_, isMap := t.Underlying().(*types.Map)
	return isMap
}

// callee returns the name of the called function as package.Name, or "" if the call is not to a function of an imported
// package.
func callee(info *types.Info, call *ast.CallExpr) string {
	fun := ast.Unparen(call.Fun)
	if generic, ok := fun.(*ast.IndexExpr); ok {
		fun = generic.X
	}
	selector, ok := fun.(*ast.SelectorExpr)
	if !ok {
		return ""
	}
	f, ok := info.Uses[selector.Sel].(*types.Func)
	if !ok || f.Pkg() == nil || f.Signature().Recv() != nil {
		return ""
	}
	return f.Pkg().Path() + "." + f.Name()
}

// typesOf type-checks the files of one package against the compiled packages that they import.
func typesOf(t *testing.T, files []source) *types.Info {
	t.Helper()
	fset, asts := files[0].fset, []*ast.File{}
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}
	for _, s := range files {
		asts = append(asts, s.file)
		for imported := range s.imports() {
			args = append(args, imported)
		}
	}
	var failed bytes.Buffer
	cmd := exec.Command("go", args...)
	cmd.Stderr = &failed
	list, err := cmd.Output()
	if err != nil {
		t.Fatalf("the imports of %s do not compile: %v\n%s", files[0].dir(), err, failed.Bytes())
	}
	exports := map[string]string{}
	for line := range strings.Lines(string(list)) {
		pkg, export, _ := strings.Cut(strings.TrimSpace(line), " ")
		exports[pkg] = export
	}
	lookup := func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
	conf := types.Config{Importer: importer.ForCompiler(fset, "gc", lookup)}
	info := &types.Info{
		Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{},
	}
	if _, err := conf.Check(files[0].dir(), fset, asts, info); err != nil {
		t.Fatal(err)
	}
	return info
}

var (
	fenced   = regexp.MustCompile("(?ms)^ *```.*?^ *```")
	backtick = regexp.MustCompile("`([^`\n]+)`")
)

// checkDocument reports words in backticks, outside code blocks, that name something that does not exist. It checks:
//
//   - Paths in the repository, which it recognises by a top-level directory followed by a slash. A path may contain a
//     *, may end in /..., :LINE or :SYMBOL, and may continue with a symbol, as in server/replica.Options.Index.
//   - Words that stand alone in their backticks and look like a file (timer.go, timer.go:quickRepair) or a declaration
//     (f(), Type.Member, package.Name or Name).
//
// names is the set of names that do exist; see namesOf.
func checkDocument(name, text string, root fs.FS, names map[string]bool) (problems []string) {
	blank := func(block string) string { return strings.Repeat("\n", strings.Count(block, "\n")) }
	text = fenced.ReplaceAllStringFunc(text, blank)
	for _, at := range backtick.FindAllStringSubmatchIndex(text, -1) {
		words := strings.Fields(text[at[2]:at[3]])
		for _, word := range words {
			if !leadsSomewhere(word, root, names) || len(words) == 1 && !isDeclared(word, names) {
				line := 1 + strings.Count(text[:at[0]], "\n")
				problems = append(problems, fmt.Sprintf("%s:%d: %s does not exist: refer to its replacement", name, line, word))
			}
		}
	}
	return problems
}

var lineNumber = regexp.MustCompile(`:\d+$`)

// bare strips a word of a leading ./, trailing punctuation and a line number.
func bare(word string) string {
	w := strings.TrimRight(strings.TrimPrefix(word, "./"), ".,;:()")
	return strings.TrimSuffix(lineNumber.ReplaceAllString(w, ""), "/")
}

func leadsSomewhere(word string, root fs.FS, names map[string]bool) bool {
	p := bare(word)
	top, _, slash := strings.Cut(p, "/")
	if !slash || names[p] {
		return true
	}
	if info, err := fs.Stat(root, top); err != nil || !info.IsDir() {
		return true // It is not a path in this repository.
	}
	found, err := fs.Glob(root, p)
	return err == nil && len(found) > 0
}

var (
	// claims matches words that look as if they were declared somewhere: a file with an optional symbol, a call, a member
	// of a package or type, a method of a service, or a capitalised name.
	claims = regexp.MustCompile(`^([\w-][\w.-]*\.(go|proto|md|ya?ml|mod|sum|svg|json|txt)(:[\w.]+)?|[\w.]+\(\)|` +
		`[A-Za-z_]\w*(\.[A-Za-z_]\w*)+(/[A-Z]\w*)?|[A-Z]\w*/[A-Z]\w*|[A-Z]\w+)$`)
	// label matches the labels of the protocol's rules and invariants, such as S11, R4, I15, B18 and S17b.
	label = regexp.MustCompile(`^[A-Z]\d+[a-z]?$`)
)

func isDeclared(word string, names map[string]bool) bool {
	_, known := foreign[bare(word)]
	return known || names[bare(word)] || label.MatchString(word) || !claims.MatchString(word)
}

// namesOf returns every name that a document may use. A declaration may be qualified by its directory
// (server/internal/consensus.Replica.Step), by its package (consensus.Replica.Step) or by its file (replica.go:Step,
// server/internal/consensus/replica.go:Replica.Step), or it may stand alone (Replica.Step, Step). The set also holds
// the names in the proto files and the base names of all files.
func namesOf(sources []source, root fs.FS) (map[string]bool, error) {
	names := map[string]bool{}
	for _, s := range sources {
		if ast.IsGenerated(s.file) {
			continue // Generated code would make almost every word a name. addWire covers the proto files instead.
		}
		for _, d := range declarations(s) {
			last := d[strings.LastIndex(d, ".")+1:]
			names[s.dir()+"."+d], names[strings.TrimSuffix(s.file.Name.Name, "_test")+"."+d] = true, true
			for _, short := range []string{d, last} {
				names[short], names[s.path+":"+short], names[path.Base(s.path)+":"+short] = true, true, true
			}
		}
	}
	return names, fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && path.Base(name) == ".git":
			return fs.SkipDir
		case d.IsDir():
			return nil
		}
		names[path.Base(name)] = true
		if path.Ext(name) == ".proto" {
			return addWire(names, root, name)
		}
		return nil
	})
}

var (
	protoPackage = regexp.MustCompile(`(?m)^package ([\w.]+);`)
	protoBlock   = regexp.MustCompile(`(?ms)^(?:message|enum|service) (\w+) \{(.*?)^\}`)
	protoMember  = regexp.MustCompile(`(?m)^ *(?:rpc (\w+)|(?:[\w.]+ )*(\w+) = \d+)`)
)

// addWire adds the messages, enums and services of a proto file to names, both with and without their package, and also
// their members, as in Status.probe and ClientService/Submit. An enum value may be shortened to its last words, so OK
// stands for REPLY_STATUS_OK.
func addWire(names map[string]bool, root fs.FS, file string) error {
	text, err := fs.ReadFile(root, file)
	if err != nil {
		return err
	}
	pkg := ""
	if m := protoPackage.FindSubmatch(text); m != nil {
		pkg = string(m[1]) + "."
		names[string(m[1])] = true
	}
	for _, block := range protoBlock.FindAllSubmatch(text, -1) {
		b := string(block[1])
		names[b], names[pkg+b] = true, true
		for _, m := range protoMember.FindAllSubmatch(block[2], -1) {
			member, between := string(m[1])+string(m[2]), "."
			if len(m[1]) > 0 {
				between = "/"
			}
			names[member], names[b+"."+member], names[b+between+member], names[pkg+b+between+member] = true, true, true, true
			if member == strings.ToUpper(member) {
				for i := range strings.Count(member, "_") {
					names[strings.SplitN(member, "_", i+2)[i+1]] = true
				}
			}
		}
	}
	return nil
}

// declarations returns the names that a file declares, such as Quorum and Replica. Methods, fields and interface
// methods are qualified by their type, as in Replica.Step.
func declarations(s source) (found []string) {
	add := func(names ...string) { found = append(found, strings.Join(names, ".")) }
	for _, decl := range s.file.Decls {
		switch decl := decl.(type) {
		case *ast.FuncDecl:
			if decl.Recv == nil {
				add(decl.Name.Name)
			} else {
				add(receiver(decl.Recv.List[0].Type), decl.Name.Name)
			}
		case *ast.GenDecl:
			addSpecs(decl.Specs, add)
		}
	}
	return found
}

func addSpecs(specs []ast.Spec, add func(names ...string)) {
	for _, spec := range specs {
		switch spec := spec.(type) {
		case *ast.ValueSpec:
			for _, name := range spec.Names {
				add(name.Name)
			}
		case *ast.TypeSpec:
			add(spec.Name.Name)
			for _, member := range members(spec.Type) {
				for _, name := range member.Names {
					add(spec.Name.Name, name.Name)
				}
			}
		}
	}
}

func members(t ast.Expr) []*ast.Field {
	switch t := t.(type) {
	case *ast.StructType:
		return t.Fields.List
	case *ast.InterfaceType:
		return t.Methods.List
	}
	return nil
}

func receiver(t ast.Expr) string {
	switch t := t.(type) {
	case *ast.StarExpr:
		return receiver(t.X)
	case *ast.IndexExpr:
		return receiver(t.X)
	case *ast.IndexListExpr:
		return receiver(t.X)
	case *ast.Ident:
		return t.Name
	}
	return ""
}

// mappedFile matches a file name or a pattern such as api_*.go in a comment.
var mappedFile = regexp.MustCompile(`\b[a-z][a-z0-9_*]*\.go\b`)

// checkFileMap reports the files among paths that the text of the file mapFile does not mention, by name or by pattern.
func checkFileMap(mapFile, text string, paths []string) (problems []string) {
	patterns := append(mappedFile.FindAllString(text, -1), path.Base(mapFile), "doc.go", "*_test.go")
	for _, file := range paths {
		if !slices.ContainsFunc(patterns, func(pattern string) bool {
			ok, _ := path.Match(pattern, path.Base(file))
			return ok
		}) {
			problems = append(problems, file+": give the file one of the prefixes in "+mapFile+", or list it there")
		}
	}
	return problems
}
