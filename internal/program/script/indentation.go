package script

import (
	"strings"

	"go.starlark.net/syntax"
)

// The parser assumes tabs of eight columns, and ignores the indentation of a line that follows a backslash. Either can
// make a statement seem to be outside a block in which it runs. This file compares the tree with the source's lines.

const adviceIndentation = "the indentation is ambiguous, so this line may run in another block than it seems to; " +
	"indent with spaces alone, and put no backslash before a statement"

// Ambiguities returns the lines whose indentation could mislead a reader, even in a language that accepts them. It
// finds none in a source that does not parse.
func Ambiguities(source string) Problems {
	var parser, checker compiler
	parser.try(1, func(*Thread) {
		if file := parser.parse(source); file != nil {
			checker.checkIndentation(source, file)
		}
	})
	return checker.problems.sorted()
}

// An indentChecker requires the lines of a block to begin with the very same characters, which extend those of the
// block around it. The nesting then looks the same whatever the width of a tab.
type indentChecker struct {
	*compiler
	indents []string // indents holds the white space with which each line begins.
}

func (c *compiler) checkIndentation(source string, file *syntax.File) {
	checker := indentChecker{compiler: c}
	for line := range strings.Lines(strings.TrimPrefix(source, "\ufeff")) {
		width := len(line) - len(strings.TrimLeft(line, " \t"))
		checker.indents = append(checker.indents, line[:width])
	}

	for _, node := range file.Stmts {
		checker.statement(node, "")
	}
}

// indentAt returns the indentation of a position's line, and reports whether the position comes right after it.
func (c *indentChecker) indentAt(at syntax.Position) (indent string, leads bool) {
	indent = c.indents[at.Line-1]
	return indent, int(at.Col) == len(indent)+1
}

// expect checks the indentation of a statement or keyword, unless that follows a colon or a semicolon on its line.
func (c *indentChecker) expect(at syntax.Position, want string) {
	if indent, leads := c.indentAt(at); leads && indent != want {
		c.report(at.Line, adviceIndentation)
	}
}

func (c *indentChecker) statement(node syntax.Stmt, indent string) {
	c.expect(syntax.Start(node), indent)

	switch node := node.(type) {
	case *syntax.DefStmt:
		c.body(node.Body, indent)
	case *syntax.ForStmt:
		c.body(node.Body, indent)
	case *syntax.WhileStmt:
		c.body(node.Body, indent)
	case *syntax.IfStmt:
		for ; node != nil; node = elifOf(node) {
			c.body(node.True, indent)
			if len(node.False) > 0 {
				c.expect(node.ElsePos, indent)
			}
			if elifOf(node) == nil {
				c.body(node.False, indent)
			}
		}
	}
}

// body checks a block whose heading has the indentation outer.
func (c *indentChecker) body(nodes []syntax.Stmt, outer string) {
	for i, first := range nodes {
		indent, leads := c.indentAt(syntax.Start(first))
		if !leads {
			continue
		}

		if indent == outer || !strings.HasPrefix(indent, outer) {
			c.refuse(first, adviceIndentation)
		}
		for _, node := range nodes[i:] {
			c.statement(node, indent)
		}
		return
	}
}
