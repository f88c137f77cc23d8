//go:build !quick

package api_test

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// A generator writes a program that uses a module as another module would. The program cannot name an internal type, so
// it gets a value of that type from an importable name, and takes the value apart until it reaches types of other
// modules. Wherever the same type appears again, it checks that the two values still fit together.
type generator struct {
	body    strings.Builder
	imports map[string]string // imports maps the path of a package to its name in the program.
	helpers map[string]bool   // helpers holds the declarations of generic functions.
	first   map[string]string // first maps a type to the first variable that has it.
	count   int               // count is the number of variables so far.
}

// writeProgram returns a program that uses every name in the module's importable packages, except for generic ones.
func (m *module) writeProgram() string {
	g := &generator{imports: map[string]string{}, first: map[string]string{}, helpers: map[string]bool{
		"func same[T any](*T, *T) bool { return true }":                        true,
		"func entry[M ~map[K]V, K comparable, V any](M) (k K, v V) { return }": true,
	}}
	c := &checker{module: m, done: map[string]*types.Package{}}
	for _, path := range slices.Sorted(maps.Keys(m.files)) {
		if isInternal(path) {
			continue
		}
		pkg, _ := c.Import(path) // This cannot fail for a package of the module.
		for _, name := range pkg.Scope().Names() {
			if obj := pkg.Scope().Lookup(name); obj.Exported() && !isGeneric(obj.Type()) {
				g.useName(obj)
			}
		}
	}
	program := []string{"package program"}
	for _, path := range slices.Sorted(maps.Keys(g.imports)) {
		program = append(program, fmt.Sprintf("import %s %q", g.imports[path], path))
	}
	return strings.Join(slices.Concat(program, slices.Sorted(maps.Keys(g.helpers)), []string{g.body.String()}), "\n")
}

func isGeneric(t types.Type) bool {
	generic, ok := t.(interface{ TypeParams() *types.TypeParamList })
	return ok && generic.TypeParams().Len() > 0
}

// qualify imports a package, and returns its name in the program.
func (g *generator) qualify(pkg *types.Package) string {
	if g.imports[pkg.Path()] == "" {
		g.imports[pkg.Path()] = fmt.Sprint(pkg.Name(), "_", len(g.imports))
	}
	return g.imports[pkg.Path()]
}

func (g *generator) useName(obj types.Object) {
	name := g.qualify(obj.Pkg()) + "." + obj.Name()
	_, isType := obj.(*types.TypeName)
	basic, isBasic := obj.Type().(*types.Basic)
	switch {
	case isType:
		g.use("*new("+name+")", obj.Type())
	case isBasic && basic.Info()&types.IsUntyped != 0:
		fmt.Fprintf(&g.body, "const _ = %s\n", name)
	default:
		g.use(name, obj.Type())
	}
}

// use assigns an expression to one variable for each of its values, which have the given types, and uses the variables.
func (g *generator) use(expression string, values ...types.Type) {
	names := make([]string, len(values))
	for i := range names {
		g.count++
		names[i] = fmt.Sprint("v", g.count)
	}
	fmt.Fprintf(&g.body, "var %s = %s\n", strings.Join(names, ", "), expression)
	for i, v := range names {
		t := types.Unalias(values[i])
		switch key := types.TypeString(t, nil); {
		case isForeign(t):
			fmt.Fprintf(&g.body, "var _ *%s = &%s // %s\n", types.TypeString(t, g.qualify), v, expression)
		case g.first[key] != "":
			fmt.Fprintf(&g.body, "var _ = same(&%s, &%s) // %s\n", g.first[key], v, expression)
		default:
			g.first[key] = v
			g.useParts(v, t)
			g.useMethods(v, t)
		}
	}
}

// isForeign reports whether a type can be written without mentioning the module.
func isForeign(t types.Type) bool { return !strings.Contains(types.TypeString(t, nil), modulePath) }

// useParts uses the fields, elements, parameters or results of the variable v, which has the type t.
func (g *generator) useParts(v string, t types.Type) {
	switch u := t.Underlying().(type) {
	case *types.Struct:
		for field := range u.Fields() {
			if field.Exported() {
				g.use(v+"."+field.Name(), field.Type())
			}
		}
	case *types.Basic:
		fmt.Fprintf(&g.body, "var _ = (*%s)(&%s)\n", u, v)
	case *types.Pointer:
		g.use("*"+v, u.Elem())
	case *types.Array:
		fmt.Fprintf(&g.body, "var _ [%d]bool = [len(%s)]bool{}\n", u.Len(), v)
		g.use(v+"[:][0]", u.Elem())
	case *types.Slice:
		g.use(v+"[0]", u.Elem())
	case *types.Map:
		g.use("entry("+v+")", u.Key(), u.Elem())
	case *types.Chan:
		if u.Dir() != types.SendOnly {
			g.use("<-"+v, u.Elem())
		}
	case *types.Signature:
		g.useSignature(v, u)
	}
}

func (g *generator) useMethods(v string, t types.Type) {
	if !types.IsInterface(t) {
		t = types.NewPointer(t)
	}
	for method := range types.NewMethodSet(t).Methods() {
		if method.Obj().Exported() {
			g.use(v+"."+method.Obj().Name(), method.Type())
		}
	}
}

// useSignature uses the parameters and the results of the function v. It gets them from a generic helper that accepts
// only functions of the same shape.
func (g *generator) useSignature(v string, s *types.Signature) {
	var values []types.Type
	var names []string
	for i, value := range slices.AppendSeq(slices.Collect(s.Params().Variables()), s.Results().Variables()) {
		values, names = append(values, value.Type()), append(names, fmt.Sprint("T", i))
	}
	if len(values) == 0 {
		fmt.Fprintf(&g.body, "var _ func() = %s\n", v)
		return
	}
	n := s.Params().Len()
	helper := fmt.Sprintf("split%d_%d", n, s.Results().Len())
	params, returned := slices.Clone(names[:n]), slices.Clone(names)
	if s.Variadic() {
		helper += "variadic"
		params[n-1], returned[n-1] = "..."+names[n-1], "[]"+names[n-1]
	}
	list := func(items []string) string { return strings.Join(items, ", ") }
	g.helpers[fmt.Sprintf("func %s[%s any](func(%s) (%s)) (%s) { panic(0) }",
		helper, list(names), list(params), list(names[n:]), list(returned))] = true
	g.use(helper+"("+v+")", values...)
}
