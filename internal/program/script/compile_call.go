package script

import (
	"slices"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// function compiles a def or lambda into the expression that creates the function.
func (c *compiler) function(node *resolve.Function) expr {
	s := &signature{name: brief(node.Name), hasArgs: node.HasVarargs, hasKwargs: node.HasKwargs, slots: len(node.Locals)}

	var defaults []expr
	for _, param := range node.Params {
		switch param := param.(type) {
		case *syntax.Ident:
			s.params = append(s.params, parameter{name: param.Name})
			defaults = append(defaults, constant(nil))
		case *syntax.BinaryExpr:
			s.params = append(s.params, parameter{name: param.X.(*syntax.Ident).Name, optional: true})
			defaults = append(defaults, c.expr(param.Y))
		case *syntax.UnaryExpr: // The resolver has summarised the parameters with stars.
		default:
			c.refuse(param, adviceUnknown)
		}
	}
	s.positional = len(s.params) - node.NumKwonlyParams

	compiled := &definition{line: node.Pos.Line, body: c.block(node.Body), captured: node.FreeVars}
	return func(f *frame) Value {
		f.Pay(4, stepPrice)
		return &Function{signature: s, definition: compiled, defaults: f.evaluate(defaults, 0), outer: f}
	}
}

// A callSite holds the compiled arguments of a call. The resolver ensures that they were written in this order.
type callSite struct {
	line       int32
	positional []expr
	names      []string
	named      []expr // named has an element for each of names.
	args       expr   // args is the operand of *, or nil.
	kwargs     expr   // kwargs is the operand of **, or nil.
}

func (c *compiler) call(node *syntax.CallExpr) expr {
	site := c.callSite(node)

	known := builtins[predeclaredName(node.Fn)]
	if dot, ok := node.Fn.(*syntax.DotExpr); ok {
		module := c.moduleOf(dot)
		if module == nil {
			return c.methodCall(dot, site)
		}
		known = module.members[dot.Name.Name]
	}
	if known != nil {
		c.checkArguments(site, known)
	}

	callee := c.expr(node.Fn)
	return func(f *frame) Value {
		value := callee(f)
		function, ok := value.(*Function)
		if !ok {
			panic(failf("%s cannot be called", aType(value)))
		}
		return site.call(f, function, nil)
	}
}

func (c *compiler) methodCall(node *syntax.DotExpr, site *callSite) expr {
	x := c.expr(node.X)
	candidates := c.methodSet(node)
	if len(candidates.functions) == 1 {
		c.checkArguments(site, candidates.functions[0])
	}
	if candidates.name == "format" {
		c.checkFormat(node.X, braceNotation)
	}

	return func(f *frame) Value {
		receiver := x(f)
		return site.call(f, candidates.of(receiver), receiver)
	}
}

func (c *compiler) callSite(node *syntax.CallExpr) *callSite {
	site := &callSite{line: node.Lparen.Line}
	for _, arg := range node.Args {
		pair, isBinary := arg.(*syntax.BinaryExpr)
		starred, isUnary := arg.(*syntax.UnaryExpr)

		switch {
		case isBinary && pair.Op == syntax.EQ:
			site.names = append(site.names, pair.X.(*syntax.Ident).Name)
			site.named = append(site.named, c.expr(pair.Y))
		case isUnary && starred.Op == syntax.STAR:
			site.args = c.expr(starred.X)
		case isUnary && starred.Op == syntax.STARSTAR:
			site.kwargs = c.expr(starred.X)
		default:
			site.positional = append(site.positional, c.expr(arg))
		}
	}
	return site
}

// checkArguments refuses a call whose arguments cannot match the function's parameters, whatever their values are.
func (c *compiler) checkArguments(site *callSite, function *Function) {
	if site.args != nil || site.kwargs != nil {
		return
	}

	args := slices.Repeat([]Value{None}, len(site.positional))
	named := transform(site.names, func(name string) namedArg { return namedArg{name: name, value: None} })
	c.try(site.line, func(t *Thread) { t.bind(function.signature, args, named) })
}

// call evaluates the arguments and makes the call.
func (s *callSite) call(f *frame, function *Function, receiver Value) Value {
	// With room for all of the slots, the same slice can hold the callee's variables.
	args := f.evaluate(s.positional, function.slots)

	var named []namedArg
	for i, name := range s.names {
		f.Pay(1, appendPrice)
		named = append(named, namedArg{name: name, value: s.named[i](f)})
	}

	// Both operands are evaluated before either is spread, which matters if the second changes the first.
	var moreArgs Value
	if s.args != nil {
		moreArgs = s.args(f)
	}
	if s.kwargs != nil {
		named = f.spreadNamed(named, s.kwargs(f))
	}
	if moreArgs != nil {
		args = append(args, f.collect(moreArgs)...)
	}

	// In a statement of several lines, the trace names the line of the call.
	statementLine := f.line
	f.line = s.line
	result := f.call(function, receiver, args, named)
	f.line = statementLine
	return result
}

// spreadNamed appends the entries of the operand of ** to named.
func (t *Thread) spreadNamed(named []namedArg, operand Value) []namedArg {
	d, ok := operand.(*dict)
	if !ok {
		panic(failf("the argument after ** must be a dict, not %s", aType(operand)))
	}

	for key, value := range d.all(t) {
		name, ok := key.(string)
		if !ok {
			panic(failf("the name of an argument must be a string, not %s", aType(key)))
		}
		t.Pay(2, appendPrice)
		named = append(named, namedArg{name: name, value: value})
	}
	return named
}
