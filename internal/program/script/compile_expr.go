package script

import (
	"math"
	"slices"

	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// expr compiles an expression, which pays one step before it is evaluated. An absent expression gives None.
func (c *compiler) expr(node syntax.Expr) expr {
	evaluate := c.unpaidExpr(unparenthesised(node))
	return func(f *frame) Value {
		f.Pay(1, stepPrice)
		return evaluate(f)
	}
}

func (c *compiler) unpaidExpr(node syntax.Expr) expr {
	switch node := node.(type) {
	case nil:
		return constant(None)
	case *syntax.Literal:
		return c.literal(node)
	case *syntax.Ident:
		return c.variable(node)
	case *syntax.DotExpr:
		return c.dot(node)
	case *syntax.CallExpr:
		return c.call(node)
	case *syntax.LambdaExpr:
		return c.function(node.Function.(*resolve.Function))
	case *syntax.UnaryExpr:
		return c.unary(node)
	case *syntax.BinaryExpr:
		return c.binary(node)
	case *syntax.CondExpr:
		return c.conditional(node)
	case *syntax.Comprehension:
		return c.comprehension(node)
	case *syntax.DictExpr:
		return c.dict(node)
	case *syntax.ListExpr:
		items := transform(node.List, c.expr)
		return func(f *frame) Value { return f.newList(f.evaluate(items, 0)) }
	case *syntax.TupleExpr:
		items := transform(node.List, c.expr)
		return func(f *frame) Value { return tuple(f.evaluate(items, 0)) }
	case *syntax.IndexExpr:
		x := c.expr(node.X)
		key := c.expr(node.Y)
		return func(f *frame) Value { return f.index(x(f), key(f)) }
	case *syntax.SliceExpr:
		x := c.expr(node.X)
		from := c.expr(node.Lo)
		to := c.expr(node.Hi)
		step := c.expr(node.Step)
		return func(f *frame) Value { return f.slice(x(f), from(f), to(f), step(f)) }
	}

	c.refuse(node, adviceUnknown)
	return nil
}

func constant(v Value) expr {
	return func(*frame) Value { return v }
}

func unparenthesised(node syntax.Expr) syntax.Expr {
	for {
		parens, ok := node.(*syntax.ParenExpr)
		if !ok {
			return node
		}
		node = parens.X
	}
}

// evaluate evaluates expressions from left to right, into a new slice with at least the given capacity.
func (f *frame) evaluate(exprs []expr, capacity int) []Value {
	capacity = max(capacity, len(exprs))
	f.Pay(capacity, stepPrice/2)

	values := make([]Value, len(exprs), capacity)
	for i, x := range exprs {
		values[i] = x(f)
	}
	return values
}

func (c *compiler) literal(node *syntax.Literal) expr {
	switch node.Token {
	case syntax.STRING:
	case syntax.INT:
		if _, fits := node.Value.(int64); !fits {
			c.refuse(node, "an integer has 64 bits, so it cannot exceed 9223372036854775807")
		}
	case syntax.FLOAT:
		c.refuse(node, adviceFloat)
	case syntax.BYTES:
		c.refuse(node, adviceBytes)
	default:
		c.refuse(node, adviceUnknown)
	}
	return constant(node.Value)
}

func stringLiteral(node syntax.Expr) (text string, ok bool) {
	if literal, isLiteral := unparenthesised(node).(*syntax.Literal); isLiteral {
		text, ok = literal.Value.(string)
	}
	return text, ok
}

func (c *compiler) unary(node *syntax.UnaryExpr) expr {
	// The least integer fits only together with its sign.
	if literal, ok := node.X.(*syntax.Literal); ok && node.Op == syntax.MINUS && literal.Raw == "9223372036854775808" {
		return constant(int64(math.MinInt64))
	}

	if node.Op == syntax.NOT {
		c.checkCalled(node.X)
	}

	apply, ok := unaryOperators[node.Op]
	if !ok {
		c.refuse(node, adviceUnknown)
	}
	x := c.expr(node.X)
	return func(f *frame) Value { return apply(x(f)) }
}

func (c *compiler) binary(node *syntax.BinaryExpr) expr {
	x := c.expr(node.X)
	y := c.expr(node.Y)

	switch node.Op {
	case syntax.AND, syntax.OR:
		c.checkCalled(node.X)
		decisive := node.Op == syntax.OR
		return func(f *frame) Value {
			if left := x(f); truth(left) == decisive {
				return left
			}
			return y(f)
		}
	case syntax.PERCENT:
		c.checkFormat(node.X, percentNotation)
	case syntax.EQL, syntax.NEQ, syntax.IN, syntax.NOT_IN:
		c.checkTypeTest(node.X, node.Y)
		c.checkTypeTest(node.Y, node.X)
		fallthrough
	case syntax.LT, syntax.LE, syntax.GT, syntax.GE:
		c.checkCalled(node.X)
		c.checkCalled(node.Y)
	}

	apply := c.operator(binaryOperators, node.Op, node.OpPos)
	return func(f *frame) Value { return apply(f.Thread, x(f), y(f)) }
}

func (c *compiler) operator(table map[syntax.Token]operator, token syntax.Token, at syntax.Position) operator {
	switch {
	case token == syntax.SLASH || token == syntax.SLASH_EQ:
		c.report(at.Line, adviceDivision)
	case table[token] == nil:
		c.report(at.Line, adviceUnknown)
	}
	return table[token]
}

// checkFormat refuses a literal format with a field that is not supported.
func (c *compiler) checkFormat(node syntax.Expr, n notation) {
	format, ok := stringLiteral(node)
	if !ok {
		return
	}

	// The fields are parsed but not used, because a width could make their text huge.
	parseOnly := n
	parseOnly.cutField = func(text string) (field, string) {
		_, rest := n.cutField(text)
		return field{}, rest
	}
	c.try(lineOf(node), func(t *Thread) {
		t.expand(format, parseOnly, func(field) Value { return "" })
	})
}

// condition compiles an expression whose truth is tested.
func (c *compiler) condition(node syntax.Expr) expr {
	c.checkCalled(node)
	return c.expr(node)
}

func (c *compiler) conditional(node *syntax.CondExpr) expr {
	condition := c.condition(node.Cond)
	ifTrue := c.expr(node.True)
	ifFalse := c.expr(node.False)

	return func(f *frame) Value {
		if truth(condition(f)) {
			return ifTrue(f)
		}
		return ifFalse(f)
	}
}

func (c *compiler) dict(node *syntax.DictExpr) expr {
	var keys, values []expr
	for _, item := range node.List {
		pair := item.(*syntax.DictEntry)
		keys = append(keys, c.expr(pair.Key))
		values = append(values, c.expr(pair.Value))
	}

	return func(f *frame) Value {
		d := f.newDict()
		for i := range keys {
			key := keys[i](f)
			if existed := d.set(f.Thread, key, values[i](f)); existed {
				panic(failf("the key %s is repeated in the dict", f.describe(key)))
			}
		}
		return d
	}
}

// comprehension compiles the clauses as nested statements, of which the innermost adds to frame.collected.
func (c *compiler) comprehension(node *syntax.Comprehension) expr {
	body := c.collector(node.Body)
	for _, clause := range slices.Backward(node.Clauses) {
		body = c.clause(clause, body)
	}

	return func(f *frame) Value {
		var result Value
		if node.Curly {
			result = f.newDict()
		} else {
			result = f.newList(nil)
		}

		enclosing := f.collected
		f.collected = result
		body(f)
		f.collected = enclosing
		return result
	}
}

func (c *compiler) collector(node syntax.Expr) stmt {
	pair, ok := node.(*syntax.DictEntry)
	if !ok {
		add := func(f *frame, item Value) { f.collected.(*list).append(f.Thread, item) }
		return assign(add, c.expr(node))
	}

	key := c.expr(pair.Key)
	value := c.expr(pair.Value)
	return func(f *frame) flow {
		f.collected.(*dict).set(f.Thread, key(f), value(f))
		return flowNext
	}
}

func (c *compiler) clause(node syntax.Node, body stmt) stmt {
	if loop, ok := node.(*syntax.ForClause); ok {
		return c.forLoop(loop.Vars, loop.X, body)
	}

	condition := c.condition(node.(*syntax.IfClause).Cond)
	return func(f *frame) flow {
		if truth(condition(f)) {
			return body(f)
		}
		return flowNext
	}
}
