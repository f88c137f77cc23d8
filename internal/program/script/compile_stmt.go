package script

import (
	"go.starlark.net/resolve"
	"go.starlark.net/syntax"
)

// A compiler turns each node of the syntax tree into a Go closure. It refuses every node that it does not know, so a
// newer parser cannot extend the language with one.
//
// After a problem, it carries on in order to find more. Nothing will run then, so a closure may be nil.
type compiler struct {
	modules  map[string]*Module
	idents   []*syntax.Ident // idents lists the names in the source, for suggesting spellings.
	globals  map[string]bool
	problems Problems
}

type (
	// An expr evaluates an expression.
	expr func(f *frame) Value
	// A stmt executes a statement.
	stmt func(f *frame) flow
	// A target assigns a value to the left side of an assignment.
	target func(f *frame, v Value)
)

// A flow says where execution goes after a statement.
type flow int

const (
	flowNext flow = iota
	flowBreak
	flowContinue
	flowReturn
)

func (c *compiler) file(file *syntax.File) *Code {
	module := file.Module.(*resolve.Module)
	c.globals = map[string]bool{}
	for _, binding := range module.Globals {
		c.globals[binding.First.Name] = true
	}

	return &Code{
		body:    c.block(file.Stmts),
		locals:  len(module.Locals),
		globals: transform(module.Globals, func(b *resolve.Binding) string { return b.First.Name }),
	}
}

func (c *compiler) block(nodes []syntax.Stmt) stmt {
	stmts := transform(nodes, c.stmt)
	lines := transform(nodes, func(node syntax.Stmt) int32 { return lineOf(node) })

	return func(f *frame) flow {
		for i, execute := range stmts {
			f.line = lines[i]
			f.Pay(1, stepPrice)
			if next := execute(f); next != flowNext {
				return next
			}
		}
		return flowNext
	}
}

var branchFlows = map[syntax.Token]flow{syntax.PASS: flowNext, syntax.BREAK: flowBreak, syntax.CONTINUE: flowContinue}

func (c *compiler) stmt(node syntax.Stmt) stmt {
	switch node := node.(type) {
	case *syntax.ExprStmt:
		return assign(func(*frame, Value) {}, c.expr(node.X))
	case *syntax.AssignStmt:
		if node.Op != syntax.EQ {
			return c.augmentedAssignment(node)
		}
		return assign(c.target(node.LHS), c.expr(node.RHS))
	case *syntax.DefStmt:
		return assign(c.target(node.Name), c.function(node.Function.(*resolve.Function)))
	case *syntax.IfStmt:
		return c.ifStmt(node)
	case *syntax.ForStmt:
		return c.forLoop(node.Vars, node.X, c.block(node.Body))
	case *syntax.WhileStmt:
		return c.whileLoop(node)
	case *syntax.ReturnStmt:
		result := c.expr(node.Result)
		return func(f *frame) flow {
			f.result = result(f)
			return flowReturn
		}
	case *syntax.BranchStmt:
		if next, ok := branchFlows[node.Token]; ok {
			return func(*frame) flow { return next }
		}
	case *syntax.LoadStmt:
		c.refuse(node, adviceImport)
		return nil
	}

	c.refuse(node, adviceUnknown)
	return nil
}

// ifStmt flattens a chain of elif clauses, so that its length does not add to the depth of Go's stack.
func (c *compiler) ifStmt(node *syntax.IfStmt) stmt {
	type branch struct {
		line      int32
		condition expr
		body      stmt
	}

	var branches []branch
	var last []syntax.Stmt
	for ; node != nil; node = elifOf(node) {
		condition := c.condition(node.Cond)
		branches = append(branches, branch{line: node.If.Line, condition: condition, body: c.block(node.True)})
		last = node.False
	}
	otherwise := c.block(last)

	return func(f *frame) flow {
		for _, b := range branches {
			f.line = b.line
			if truth(b.condition(f)) {
				return b.body(f)
			}
		}
		return otherwise(f)
	}
}

// elifOf returns the elif clause that continues an if statement, or nil.
func elifOf(node *syntax.IfStmt) *syntax.IfStmt {
	if len(node.False) == 1 {
		if next, ok := node.False[0].(*syntax.IfStmt); ok && next.If == node.ElsePos {
			return next
		}
	}
	return nil
}

func (c *compiler) forLoop(variables, over syntax.Expr, body stmt) stmt {
	set := c.target(variables)
	iterable := c.expr(over)

	return func(f *frame) flow {
		line := f.line
		for item := range f.iterate(iterable(f)) {
			set(f, item)
			switch body(f) {
			case flowBreak:
				return flowNext
			case flowReturn:
				return flowReturn
			}
			f.line = line
		}
		return flowNext
	}
}

func (c *compiler) whileLoop(node *syntax.WhileStmt) stmt {
	condition := c.condition(node.Cond)
	body := c.block(node.Body)

	return func(f *frame) flow {
		line := f.line
		for truth(condition(f)) {
			switch body(f) {
			case flowBreak:
				return flowNext
			case flowReturn:
				return flowReturn
			}
			f.line = line
		}
		return flowNext
	}
}

func assign(set target, value expr) stmt {
	return func(f *frame) flow {
		set(f, value(f))
		return flowNext
	}
}

// augmentedAssignment compiles a statement such as x[i] += y. It evaluates x and i only once, and before y.
func (c *compiler) augmentedAssignment(node *syntax.AssignStmt) stmt {
	apply := c.operator(augmentedOperators, node.Op, node.OpPos)
	right := c.expr(node.RHS)

	switch left := unparenthesised(node.LHS).(type) {
	case *syntax.Ident:
		c.checkAugmented(left)
		old := c.expr(left)
		return assign(c.target(left), func(f *frame) Value { return apply(f.Thread, old(f), right(f)) })
	case *syntax.IndexExpr:
		container := c.expr(left.X)
		index := c.expr(left.Y)
		return func(f *frame) flow {
			x := container(f)
			key := index(f)
			old := f.index(x, key)
			f.setIndex(x, key, apply(f.Thread, old, right(f)))
			return flowNext
		}
	}

	c.refuse(node, adviceTarget)
	return nil
}

func (c *compiler) target(node syntax.Expr) target {
	switch node := unparenthesised(node).(type) {
	case *syntax.Ident:
		binding := node.Binding.(*resolve.Binding)
		if binding.Scope == resolve.Global {
			return func(f *frame, v Value) { f.globals[binding.Index] = v }
		}
		return func(f *frame, v Value) { f.locals[binding.Index] = v }
	case *syntax.IndexExpr:
		container := c.expr(node.X)
		index := c.expr(node.Y)
		return func(f *frame, v Value) { f.setIndex(container(f), index(f), v) }
	case *syntax.TupleExpr:
		return c.compoundTarget(node.List)
	case *syntax.ListExpr:
		return c.compoundTarget(node.List)
	}

	c.refuse(node, adviceTarget)
	return nil
}

func (c *compiler) compoundTarget(nodes []syntax.Expr) target {
	targets := transform(nodes, c.target)
	return func(f *frame, v Value) {
		for i, item := range f.unpack(v, len(targets)) {
			targets[i](f, item)
		}
	}
}
