//go:build !quick

package api_test

import (
	"go/types"
	"slices"
	"strings"
)

// A lister describes everything that a program outside the module can name, one line for each name, method and field.
type lister struct {
	lines   map[line]bool
	visited map[*types.TypeName]bool
}

// A line describes a declaration, or one of its methods or fields.
type line struct {
	of   declaration
	text string // text refers to an internal type as in internal/protocol/request.Grant.
}

// list returns the sorted lines for the importable packages of a module. An internal type that has moved is listed in
// the package in which the released lines have it.
func (m *module) list(released []string) []string {
	l := lister{lines: map[line]bool{}}
	for _, reversed := range []bool{false, true} {
		l.visited = map[*types.TypeName]bool{}
		c := &checker{module: m, reversed: reversed, done: map[string]*types.Package{}}
		for path := range m.files {
			if !isInternal(path) {
				pkg, _ := c.Import(path) // This cannot fail for a package of the module.
				l.addPackage(pkg)
			}
		}
	}
	moved := findMoves(released, l.lines)
	var lines []string
	for line := range l.lines {
		if text, ok := moved.format(line); ok {
			lines = append(lines, text)
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

func (l *lister) addPackage(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		obj := pkg.Scope().Lookup(name)
		if !obj.Exported() {
			continue
		}
		switch obj := obj.(type) {
		case *types.Const:
			l.add(obj, "const "+name+" ", obj.Type())
		case *types.Var:
			l.add(obj, "var "+name+" ", obj.Type())
		case *types.Func:
			l.add(obj, "func "+name, obj.Type())
		case *types.TypeName:
			l.addType(obj)
		}
	}
}

// add adds a line that ends with the type t, and the lines for the types that t mentions.
func (l *lister) add(obj types.Object, prefix string, t types.Type) {
	text := typeString(obj.Pkg(), t)
	if !strings.HasSuffix(prefix, " ") { // The signature follows the name of a function or method.
		text = strings.TrimPrefix(text, "func")
	}
	l.addLine(obj, prefix+text)
	l.reach(t)
}

func (l *lister) addLine(obj types.Object, text string) {
	l.lines[line{declaration{listedPath(obj.Pkg()), obj.Name()}, text}] = true
}

func typeString(from *types.Package, t types.Type) string {
	return types.TypeString(t, func(pkg *types.Package) string {
		switch {
		case isInternal(pkg.Path()):
			return listedPath(pkg)
		case pkg == from:
			return ""
		default:
			return pkg.Name()
		}
	})
}

// addType describes a type of this module. That may be an unexported or internal type, since a program that is handed
// a value can use its fields and methods without naming the type.
func (l *lister) addType(obj *types.TypeName) {
	pkg, t := obj.Pkg(), obj.Type()
	if l.visited[obj] || pkg == nil || !inModule(pkg.Path()) {
		return
	}
	l.visited[obj] = true
	declared := "type " + typeString(pkg, t) + " "
	if alias, ok := t.(*types.Alias); ok {
		l.add(obj, declared+"= ", alias.Rhs())
		return
	}
	switch t.Underlying().(type) {
	case *types.Struct:
		l.addLine(obj, declared+"struct")
		l.addFields(obj, t, map[types.Type]bool{})
	case *types.Interface:
		l.addLine(obj, declared+"interface")
	default:
		l.add(obj, declared, t.Underlying())
	}
	onValue := types.NewMethodSet(t)
	for _, set := range []*types.MethodSet{onValue, types.NewMethodSet(types.NewPointer(t))} {
		for method := range set.Methods() {
			name, receiver := method.Obj().Name(), obj.Name()
			if onValue.Lookup(pkg, name) == nil {
				receiver = "*" + receiver
			}
			if method.Obj().Exported() {
				l.add(obj, "method ("+receiver+") "+name, method.Type())
			}
		}
	}
}

// addFields adds the fields that outer gets from t, which is outer's own type or one that it embeds.
func (l *lister) addFields(outer *types.TypeName, t types.Type, seen map[types.Type]bool) {
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	s, ok := t.Underlying().(*types.Struct)
	if !ok || seen[s] {
		return
	}
	seen[s] = true
	for field := range s.Fields() {
		selected, _, _ := types.LookupFieldOrMethod(outer.Type(), true, outer.Pkg(), field.Name())
		if field.Exported() && selected == field {
			l.add(outer, "field "+outer.Name()+"."+field.Name()+" ", field.Type())
		}
		if field.Embedded() {
			l.addFields(outer, field.Type(), seen)
		}
	}
}

// reach describes the named types that t is made of.
func (l *lister) reach(t types.Type) {
	switch t := t.(type) {
	case interface {
		Obj() *types.TypeName
		TypeArgs() *types.TypeList
	}: // a named type or an alias
		l.addType(t.Obj())
		for arg := range t.TypeArgs().Types() {
			l.reach(arg)
		}
	case *types.Map:
		l.reach(t.Key())
		l.reach(t.Elem())
	case interface{ Elem() types.Type }:
		l.reach(t.Elem())
	case *types.Signature:
		for _, v := range slices.AppendSeq(slices.Collect(t.Params().Variables()), t.Results().Variables()) {
			l.reach(v.Type())
		}
	case *types.Struct:
		for field := range t.Fields() {
			if field.Exported() || field.Embedded() {
				l.reach(field.Type())
			}
		}
	case *types.Interface:
		for method := range t.Methods() {
			l.reach(method.Type())
		}
	}
}
