package script

import (
	"fmt"
	"slices"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// These checks decide which sources are valid, so they are frozen, although their messages are not.

// checkTypeTest refuses tests such as type(x) == int and type(x) == "str". They are valid Starlark, but never true.
func (c *compiler) checkTypeTest(subject, expected syntax.Expr) {
	call, ok := subject.(*syntax.CallExpr)
	if !ok || predeclaredName(call.Fn) != "type" {
		return
	}

	choices := []syntax.Expr{expected}
	switch expected := unparenthesised(expected).(type) {
	case *syntax.TupleExpr:
		choices = expected.List
	case *syntax.ListExpr:
		choices = expected.List
	}

	for _, choice := range choices {
		if text, _ := stringLiteral(choice); text == "str" || builtins[predeclaredName(choice)] != nil {
			c.refuse(choice, adviceType)
		}
	}
}

// checkCalled refuses a method or a module's function as the subject of a test. Without its brackets, a check such as
// pbft.caller != "anna" would give the same answer for everybody.
func (c *compiler) checkCalled(subject syntax.Expr) {
	switch node := unparenthesised(subject).(type) {
	case *syntax.BinaryExpr:
		// The left operand is always tested, so it is checked when the operator is compiled.
		if node.Op == syntax.AND || node.Op == syntax.OR {
			c.checkCalled(node.Y)
		}
	case *syntax.DotExpr:
		name := node.Name.Name
		known := slices.ContainsFunc(typesWithMethods, func(typeName string) bool { return methods[typeName][name] != nil })
		if module := c.moduleOf(node); module != nil {
			known = module.members[name] != nil
			name = module.name + "." + name
		}

		// An unknown name is refused elsewhere, with better advice.
		if known {
			c.refuse(node.Name, fmt.Sprintf("%s is tested without being called; write %s(), with any arguments", name, name))
		}
	}
}

// checkAugmented refuses N += 1 for a global N. In a function, that declares a local variable, which has no value yet.
func (c *compiler) checkAugmented(variable *syntax.Ident) {
	binding := variable.Binding.(*resolve.Binding)
	if binding.Scope != resolve.Global && binding.First == variable && c.globals[variable.Name] {
		c.refuse(variable, adviceGlobal)
	}
}
