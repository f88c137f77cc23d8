package script

import (
	"maps"
	"slices"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

func (c *compiler) variable(node *syntax.Ident) expr {
	binding := node.Binding.(*resolve.Binding)
	switch binding.Scope {
	case resolve.Local, resolve.Cell:
		return func(f *frame) Value { return assigned(f.locals[binding.Index], node.Name) }
	case resolve.Global:
		return func(f *frame) Value { return assigned(f.globals[binding.Index], node.Name) }
	case resolve.Free:
		return func(f *frame) Value { return assigned(f.free(binding), node.Name) }
	}

	if value, ok := constants[node.Name]; ok {
		return constant(value)
	}
	if function, ok := builtins[node.Name]; ok {
		return constant(function)
	}
	c.refuseName(node)
	return nil
}

func assigned(v Value, name string) Value {
	if v == nil {
		panic(failf("the variable %s is used before it has a value", brief(name)))
	}
	return v
}

// predeclaredName returns the name that a node consists of, unless the program defines it. Otherwise, it returns "".
func predeclaredName(node syntax.Expr) string {
	ident, ok := node.(*syntax.Ident)
	if !ok || ident.Binding.(*resolve.Binding).Scope != resolve.Predeclared {
		return ""
	}
	return ident.Name
}

// moduleOf returns the module that is named before the dot, or nil.
func (c *compiler) moduleOf(node *syntax.DotExpr) *Module {
	return c.modules[predeclaredName(node.X)]
}

// dot compiles a member of a module, or a method that is not called at once.
func (c *compiler) dot(node *syntax.DotExpr) expr {
	if module := c.moduleOf(node); module != nil {
		member, ok := module.members[node.Name.Name]
		if !ok {
			c.refuseMember(module, node.Name)
		}
		return constant(member)
	}

	x := c.expr(node.X)
	candidates := c.methodSet(node)
	return func(f *frame) Value {
		receiver := x(f)
		f.Pay(3, stepPrice)
		bound := *candidates.of(receiver)
		bound.receiver = receiver
		return &bound
	}
}

// A methodSet holds the methods of all types that share a name.
type methodSet struct {
	name      string
	types     []string
	functions []*Function // functions has an element for each of types.
}

var typesWithMethods = slices.Sorted(maps.Keys(methods))

func (c *compiler) methodSet(node *syntax.DotExpr) *methodSet {
	set := &methodSet{name: node.Name.Name}
	for _, typeName := range typesWithMethods {
		if function, ok := methods[typeName][set.name]; ok {
			set.types = append(set.types, typeName)
			set.functions = append(set.functions, function)
		}
	}

	if len(set.functions) == 0 {
		c.refuseMethod(node)
	}
	return set
}

func (s *methodSet) of(receiver Value) *Function {
	i := slices.Index(s.types, TypeOf(receiver))
	if i < 0 {
		panic(failf("%s has no method %s", aType(receiver), s.name))
	}
	return s.functions[i]
}
