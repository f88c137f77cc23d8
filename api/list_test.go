package api_test

import (
	"fmt"
	"go/types"
	"maps"
	"slices"
	"strings"
)

// A lister describes everything that a program outside the module can name, one line for each name, method and field.
type lister struct {
	lines   map[string]bool
	visited map[*types.TypeName]bool
}

// list returns the sorted lines for the importable packages of a module.
func (m *module) list() []string {
	l := lister{lines: map[string]bool{}}
	for _, reversed := range []bool{false, true} {
		l.visited = map[*types.TypeName]bool{}
		c := &checker{module: m, reversed: reversed, done: map[string]*types.Package{}}
		for path := range m.files {
			if !strings.Contains(path+"/", "/internal/") {
				pkg, _ := c.Import(path) // This cannot fail for a package of the module.
				l.addPackage(pkg)
			}
		}
	}
	return slices.Sorted(maps.Keys(l.lines))
}

func (l *lister) addPackage(pkg *types.Package) {
	for _, name := range pkg.Scope().Names() {
		obj := pkg.Scope().Lookup(name)
		if !obj.Exported() {
			continue
		}
		switch obj := obj.(type) {
		case *types.Const:
			l.add(pkg, "const "+name+" ", obj.Type())
		case *types.Var:
			l.add(pkg, "var "+name+" ", obj.Type())
		case *types.Func:
			l.add(pkg, "func "+name, obj.Type())
		case *types.TypeName:
			l.addType(obj)
		}
	}
}

// add adds a line that ends with the type t, and the lines for the types that t mentions.
func (l *lister) add(pkg *types.Package, prefix string, t types.Type) {
	text := typeString(pkg, t)
	if !strings.HasSuffix(prefix, " ") { // The signature follows the name of a function or method.
		text = strings.TrimPrefix(text, "func")
	}
	l.addLine(pkg, prefix+text)
	l.reach(t)
}

func (l *lister) addLine(pkg *types.Package, text string) {
	l.lines[fmt.Sprintf("pkg %s, %s", strings.TrimPrefix(pkg.Path(), modulePath+"/"), text)] = true
}

func typeString(from *types.Package, t types.Type) string {
	return types.TypeString(t, func(pkg *types.Package) string {
		if pkg == from {
			return ""
		}
		return pkg.Name()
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
		l.add(pkg, declared+"= ", alias.Rhs())
		return
	}
	switch t.Underlying().(type) {
	case *types.Struct:
		l.addLine(pkg, declared+"struct")
		l.addFields(obj, t, map[types.Type]bool{})
	case *types.Interface:
		l.addLine(pkg, declared+"interface")
	default:
		l.add(pkg, declared, t.Underlying())
	}
	onValue := types.NewMethodSet(t)
	for _, set := range []*types.MethodSet{onValue, types.NewMethodSet(types.NewPointer(t))} {
		for method := range set.Methods() {
			name, receiver := method.Obj().Name(), obj.Name()
			if onValue.Lookup(pkg, name) == nil {
				receiver = "*" + receiver
			}
			if method.Obj().Exported() {
				l.add(pkg, "method ("+receiver+") "+name, method.Type())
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
			l.add(outer.Pkg(), "field "+outer.Name()+"."+field.Name()+" ", field.Type())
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
