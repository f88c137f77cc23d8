package script

import (
	"fmt"
	"strings"

	"go.starlark.net/syntax"
)

// Outline returns a text for comparing the top-level statement that contains a line with other statements. Comments,
// layout and the spelling of literals do not affect it. It is empty if there is no such statement.
func Outline(source string, line int) string {
	var text strings.Builder
	describe := func(node syntax.Node) bool {
		var detail any
		switch node := node.(type) {
		case *syntax.Ident:
			detail = node.Name
		case *syntax.Literal:
			detail = node.Value
		case *syntax.UnaryExpr:
			detail = node.Op
		case *syntax.BinaryExpr:
			detail = node.Op
		case *syntax.AssignStmt:
			detail = node.Op
		case *syntax.BranchStmt:
			detail = node.Token
		}
		fmt.Fprintf(&text, "%T %q\n", node, fmt.Sprint(detail))
		return true
	}

	c := &compiler{}
	c.try(1, func(*Thread) {
		file := c.parse(source)
		if file == nil {
			return
		}
		for _, statement := range file.Stmts {
			if first, last := statement.Span(); int(first.Line) <= line && line <= int(last.Line) {
				syntax.Walk(statement, describe)
			}
		}
	})
	return text.String()
}
